import { vi } from "vitest";
import type { OpenRestoring } from "../../src/cli/restore/options.ts";
import { runProgram } from "../../src/cli/run.ts";
import { BackupRestorer } from "../../src/cluster/backup/restore/restorer.ts";
import { startNode } from "../../src/node/node.ts";
import { VERSION } from "../../src/package.ts";
import { keySourceOf } from "../../src/runtime/config/config.ts";
import { makeRealEnv } from "../../src/runtime/env/real/env.ts";
import { makeLog } from "../../src/runtime/logging/log.ts";
import type { Ended } from "./command.ts";
import { credentialsFor } from "./secured.ts";

/** The same as in src/main.ts. */
const openRestoring: OpenRestoring = async (values) => {
  const log = makeLog({ level: "error", format: "json" }, { write: (line) => process.stderr.write(line) });
  return new BackupRestorer(makeRealEnv({ log, keySource: keySourceOf(values) }), startNode);
};

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};

export const PARTS = {
  version: VERSION,
  main: "",
  runNode: notHere,
  waitFor: notHere,
  recover: notHere,
  openRestoring,
};

/** Runs `starling restore --bucket` or `--offer` in the test's process, which loads the code of a node only once. It replaces the
 *  environment and the standard streams meanwhile, so calls must not overlap. */
export async function restoreInProcess(env: Readonly<Record<string, string>>, args: readonly string[]): Promise<Ended> {
  const [stdout, stderr] = [capture(process.stdout), capture(process.stderr)];
  for (const [name, value] of Object.entries({ ...credentialsFor(env.STARLING_NODE), ...env })) vi.stubEnv(name, value);
  try {
    const code = await runProgram([process.execPath, "starling", "restore", ...args], PARTS);
    return { code, stdout: stdout.text(), stderr: stderr.text() };
  } finally {
    vi.unstubAllEnvs();
    stdout.stop();
    stderr.stop();
  }
}

function capture(stream: NodeJS.WriteStream): { text(): string; stop(): void } {
  const chunks: Buffer[] = [];
  const spy = vi.spyOn(stream, "write").mockImplementation((chunk: string | Uint8Array, ...more: unknown[]) => {
    chunks.push(Buffer.from(chunk));
    more.find((one) => typeof one === "function")?.();
    return true;
  });
  return { text: () => Buffer.concat(chunks).toString(), stop: () => spy.mockRestore() };
}

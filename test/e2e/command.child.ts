import { type MessagePort, workerData } from "node:worker_threads";
import { runProgram } from "../../src/cli/run.ts";
import { VERSION } from "../../src/package.ts";
import type { Ended } from "./command.ts";

/** A thread that runs command lines, one after the other, as main.ts does: what each prints is sent back. */
const { port, answers } = workerData as { port: MessagePort; answers: Int32Array };

export interface Order {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly args: readonly string[];
}

let printed = { stdout: [] as Buffer[], stderr: [] as Buffer[] };

for (const name of ["stdout", "stderr"] as const)
  process[name].write = (chunk: string | Uint8Array, ...more: unknown[]) => {
    printed[name].push(Buffer.from(chunk));
    const written = more.find((one) => typeof one === "function");
    if (written) written();
    return true;
  };

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};

async function run({ env, args }: Order): Promise<Ended> {
  for (const name of Object.keys(process.env)) delete process.env[name];
  Object.assign(process.env, env);
  printed = { stdout: [], stderr: [] };
  const parts = {
    version: VERSION,
    main: "",
    runNode: notHere,
    waitFor: notHere,
    recover: notHere,
    openRestoring: notHere,
  };
  const code = await runProgram([process.execPath, "starling", ...args], parts);
  return { code, stdout: Buffer.concat(printed.stdout).toString(), stderr: Buffer.concat(printed.stderr).toString() };
}

let turn = Promise.resolve();
port.on("message", (order: Order) => {
  turn = turn.then(async () => {
    port.postMessage(await run(order));
    Atomics.add(answers, 0, 1);
    Atomics.notify(answers, 0);
  });
});

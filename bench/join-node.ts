import { fileURLToPath } from "node:url";
import type { RunNode } from "../src/cli/node/node-command.ts";
import { runProgram } from "../src/cli/run.ts";
import { startNode } from "../src/node/node.ts";
import { VERSION } from "../src/package.ts";
import { SNAPSHOT_SIZES } from "../src/replica/sync/snapshot-reader.ts";
import { makeRealEnv } from "../src/runtime/env/real/env.ts";
import { makeLog } from "../src/runtime/logging/log.ts";

// `starling` as join.ts runs it: copies come in pieces that are BENCH_SCALE times smaller than usual.

const runNode: RunNode = async (config) => {
  const smaller = (bytes: number): number => Math.ceil(bytes / Number(process.env.BENCH_SCALE ?? 1));
  const copySizes = {
    partBytes: smaller(SNAPSHOT_SIZES.partBytes),
    answerBytes: smaller(SNAPSHOT_SIZES.answerBytes),
    stepBytes: smaller(SNAPSHOT_SIZES.stepBytes),
  };
  const log = makeLog(config.log, { write: (line) => process.stdout.write(line) });
  const node = await startNode(config, makeRealEnv({ log }), { version: VERSION, tuning: { copySizes } });
  const stopped = new Promise((resolve) => process.once("SIGTERM", resolve));
  await Promise.race([stopped, node.failed]);
  await node.stop();
};

const unused = async (): Promise<never> => {
  throw new Error("the bench doesn't ask for that");
};
const main = fileURLToPath(import.meta.url);
process.exitCode = await runProgram(process.argv, {
  version: VERSION,
  main,
  runNode,
  waitFor: unused,
  recover: unused,
  openRestoring: unused,
});

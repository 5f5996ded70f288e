import { expect } from "vitest";
import { type Cell, foldIn } from "../../../crdt/index.ts";
import type { RunNode } from "../../../src/cli/node/node-command.ts";
import { runProgram } from "../../../src/cli/run.ts";
import { type RunningNode, startNode } from "../../../src/node/node.ts";
import { makeRealEnv } from "../../../src/runtime/env/real/env.ts";
import { makeLog } from "../../../src/runtime/logging/log.ts";
import { KEPT } from "../../core/metadata/kinds-and-events/cells.ts";
import { ANSWER_MS, until } from "../cluster.ts";
import { PARTS } from "../restore-command.ts";
import { type Kind, PLAIN } from "./kind.ts";
import { ESCROW } from "./records.ts";
import { joined, type Site } from "./site.ts";

// The rows of counters in which many runs of a node have counted.

/** Runs the node in the test's process during `work`. There, counters fold at once and not after 30 days, which no setting allows. */
async function restartedInProcess(site: Site, work: (node: RunningNode) => Promise<void>): Promise<void> {
  const runNode: RunNode = async (config) => {
    const log = makeLog({ level: "error", format: "json" }, { write: (line) => process.stderr.write(line) });
    const tuning = { folding: { lagMs: 0, leastSums: 2, laterRuns: () => 1 } };
    const node = await startNode(config, makeRealEnv({ log, keySource: config.keySource }), { tuning });
    try {
      await until("the node is ready", () => site.cluster.isReady(site.node), ANSWER_MS);
      await work(node);
    } finally {
      await node.stop();
    }
  };
  await site.stop();
  expect(await runProgram([process.execPath, "starling", "node", ...site.node.flags], { ...PARTS, runNode })).toBe(0);
  await site.start();
}

const send = (site: Site, key: string, op: object) => site.ask(`POST /v1/ops/${PLAIN}/${key}`, { ops: [op] });

/** No route shows whether a counter has shrunk, so this looks at its cells. */
function untilStored({ replica }: RunningNode, key: string, isWanted: (cell: Cell) => boolean): Promise<void> {
  const hasCell = async (): Promise<boolean> =>
    [...(await replica.read({ bucket: PLAIN, key })).row.cells.values()].some(isWanted);
  return until(`${key} has shrunk`, hasCell, ANSWER_MS);
}

const FOLDED: Kind = {
  name: "a folded counter",
  cells: KEPT,
  bucket: PLAIN,
  isUnreleased: true,
  plant: (site) =>
    restartedInProcess(site, async (node) => {
      await send(site, "visits", { op: "increment", by: 40 });
      for (let run = 0; run < 3; run++) {
        node.replica.actorRetirement.beginAnother();
        await send(site, "visits", { op: "increment" });
      }
      await untilStored(node, "visits", ({ content }) => foldIn(content) !== undefined);
    }),
  observe: async (site) => {
    const folded = await site.json(`GET /v1/kv/${PLAIN}/visits`);
    await send(site, "visits", { op: "increment" });
    return { folded, incremented: await site.json(`GET /v1/kv/${PLAIN}/visits`) };
  },
  planted: { folded: 43, incremented: 44 },
  isObservedOnce: true,
};

const MERGED: Kind = {
  name: "what can still be taken from merged shares",
  cells: ESCROW.cells,
  bucket: PLAIN,
  isUnreleased: true,
  // A restarted node begins another share only while a member is down.
  plant: async (site) => {
    await (await joined(site, "eu4")).stop();
    await send(site, "tickets", { op: "bound", value: 4, min: 0 });
    await restartedInProcess(site, async (node) => {
      await send(site, "tickets", { op: "increment", by: 3 });
      await site.remove("eu4");
      await untilStored(node, "tickets", ({ content }) => "merged" in content);
    });
  },
  observe: async (site) => ({
    eight: (await send(site, "tickets", { op: "take", by: 8 })).status,
    seven: (await send(site, "tickets", { op: "take", by: 7 })).status,
  }),
  planted: { eight: 409, seven: 200 },
  isObservedOnce: true,
};

export const PAST_RUNS: readonly Kind[] = [FOLDED, MERGED];

import { expect, it } from "vitest";
import type { Config } from "../../../src/runtime/config/types.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, heldAt, nodesIn, sendJson, setHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { get, ops, put } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";
import { shardOf } from "./records-kit.ts";

// A request that two holders took counts once, also at a holder that later gets its receipts by a sync.

const NODES = {
  nodes: nodesIn({ eu: 1, us: 1, ap: 1, sa: 1 }),
  config: (usual: Config): Config => ({ ...usual, replication: { ...usual.replication, historyMs: 2_000 } }),
};
const HOLDERS = ["eu1", "us1"];

async function homes(c: SimCluster): Promise<void> {
  await founded(c);
  await setHome(c, "first", { buckets: ["b"], regions: { eu: 1, us: 1 }, shards: 1 });
  await setHome(c, "other", { buckets: [], regions: { eu: 1, us: 1 }, shards: 1 });
}

async function duringCut(c: SimCluster, run: () => Promise<unknown>): Promise<void> {
  await c.kernel.sleep(5_000);
  c.cutRegion("eu");
  await run();
  c.heal();
  await c.kernel.sleep(30_000);
}

async function atBoth(c: SimCluster, key: string, op: object, name = key): Promise<void> {
  for (const node of HOLDERS) expect((await ops(c, node, key, [op], "", { "idempotency-key": name })).status).toBe(200);
}

/** Without the log, the new holder needs a copy of the rows and their receipts. */
async function handOver(c: SimCluster): Promise<void> {
  await c.kernel.sleep(30_000);
  const holders = c.names.flatMap((node) => heldAt(c, node, shardOf(c, "k", "b")) ?? []);
  for (const { replica } of holders) await replica.syncNow();
  for (const { replica } of holders) await replica.cutLog();
  await setHome(c, "first", { regions: { sa: 1 } });
}

const by = (amount: number) => ({ op: "increment", by: amount });

it("counters keep their values and revisions when their bucket moves away and back, gets a new holder, and moves again", () =>
  inCluster(
    1,
    async (c) => {
      await homes(c);
      for (const key of ["minus", "busy", "reset"]) for (const node of HOLDERS) await ops(c, node, key, [by(100)]);
      await ops(c, "eu1", "stock", [{ op: "bound", value: 100, min: 0 }]);
      await duringCut(c, async () => {
        for (const key of ["only", "busy", "reset"]) await atBoth(c, key, by(7));
        await atBoth(c, "busy", by(-2), "second");
        await atBoth(c, "minus", by(-7));
        await atBoth(c, "stock", { op: "take", by: 7 });
      });
      await ops(c, "eu1", "reset", [{ op: "reset" }]);
      for (const key of ["busy", "reset"]) for (const node of HOLDERS) await ops(c, node, key, [by(1_000)]);
      await c.kernel.sleep(5_000);
      const wanted = { only: 7, minus: 193, busy: 2_205, reset: 2_000, stock: 93 };
      const read = async (): Promise<object> => {
        const seen = Object.keys(wanted).map(async (key) => {
          const response = await c.request("eu1", { method: "GET", path: `/v1/kv/b/${key}` });
          return [key, [Number(await response.text()), response.headers.get("etag")?.split("-")[1]]];
        });
        return Object.fromEntries(await Promise.all(seen));
      };
      const before = await read();
      expect(Object.values(before).map(([value]) => value)).toEqual(Object.values(wanted));
      for (const home of ["other", "first"]) await moved(c, "eu1", home);
      expect(await read()).toEqual(before);
      expect(await c.getJson("eu1", "/v1/explain/b/busy")).toMatchObject({ dots: [{ value: wanted.busy }] });
      await duringCut(c, () => atBoth(c, "stock", by(1), "after the moves"));
      await handOver(c);
      const after = { ...before, stock: [94, expect.any(String)] };
      expect(await read()).toEqual(after);
      await moved(c, "eu1", "other");
      expect(await read()).toEqual(after);
    },
    NODES,
  ));

it("a counter that an undo brings back keeps its value at a new holder", () =>
  inCluster(
    1,
    async (c) => {
      await homes(c);
      await setHome(c, "first", { regions: { eu: 1, us: 1, ap: 1 } });
      c.cutRegion("ap");
      await put(c, "ap1", "k", "text");
      await c.kernel.sleep(1_000);
      await duringCut(c, () => atBoth(c, "k", by(7)));
      const { conflict, dots } = (await c.getJson("eu1", "/v1/explain/b/k")) as {
        conflict: string;
        dots: { dot: string; type: string }[];
      };
      const choose = dots.find(({ type }) => type === "register")?.dot;
      const path = `/v1/conflicts/${conflict}`;
      expect((await sendJson(c, "eu1", "POST", `${path}/resolve`, { choose })).status).toBe(200);
      expect((await sendJson(c, "eu1", "POST", `${path}/undo`, {})).status).toBe(200);
      expect(await get(c, "eu1", "k")).toBe(7);
      await handOver(c);
      expect(await get(c, "sa1", "k")).toBe(7);
    },
    NODES,
  ));

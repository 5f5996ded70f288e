import { expect, it } from "vitest";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, nodesIn, runningAt, setHome } from "../../sim/homes.ts";
import { moved, setApart, storedIn } from "../../sim/moves.ts";
import { del, get, ops, put } from "../../sim/scenarios/kit.ts";
import { inCluster, startOne } from "../control-plane/clusters.ts";

// Records that a member wrote where their bucket doesn't live.

const NODES = { nodes: nodesIn({ eu: 2, us: 1 }) };
const increment = (by: number) => [{ op: "increment", by }];

async function valuesAt(c: SimCluster, key: string): Promise<string[]> {
  const { placement } = runningAt(c, "eu1");
  const read = await placement.shards
    .find(placement.shardOf({ bucket: "b", key }).number)
    ?.replica.read({ bucket: "b", key });
  const cells = [...(read?.row.cells.values() ?? [])];
  return cells
    .flatMap(({ content }) => (content.kind === "register" ? new TextDecoder().decode(content.bytes) : []))
    .sort();
}

it("writes of a member that was cut off when the home was made go beside what the home has, and count once", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      setApart(c, "us1");
      await c.kernel.sleep(10_000);
      const settings = {
        buckets: ["b"],
        regions: [{ region: "eu", copies: 2 }],
        shards: 1,
        outside: "send-on" as const,
        together: null,
      };
      const said = { by: "tester", reason: null, ifVersion: null };
      await runningAt(c, "eu1").plane.propose(
        { kind: "set-home", home: "eu", settings, holders: [["eu1", "eu2"]], ...said },
        20_000,
      );
      await c.kernel.sleep(5_000);
      for (const [node, by] of [
        ["us1", 1],
        ["eu1", 10],
      ] as const) {
        await put(c, node, "both", by);
        await ops(c, node, "count", increment(by));
        await ops(c, node, "count", increment(100), "", { "idempotency-key": "at both" });
      }
      await ops(c, "us1", "count", increment(1_000), "", { "idempotency-key": "repeated later" });
      await put(c, "us1", "short", 1, "?ttl=40s");
      c.heal();
      await c.kernel.sleep(25_000);
      expect(await storedIn(c)).toEqual(["eu1:eu", "eu2:eu"]);
      await ops(c, "us1", "count", increment(1_000), "", { "idempotency-key": "repeated later" });
      expect([await valuesAt(c, "both"), await get(c, "us1", "count"), await get(c, "us1", "short")]).toEqual([
        ["1", "10"],
        1_111,
        1,
      ]);
      await c.kernel.sleep(20_000);
      expect(await get(c, "us1", "short")).toBe(404);
    },
    NODES,
  ));

it("a disk that went back to before a move brings its new writes, and none of the old records", () =>
  inCluster(
    2,
    async (c) => {
      await founded(c);
      await setHome(c, "eu", { buckets: [], regions: { eu: 2 }, shards: 2 });
      for (const key of ["replaced", "deleted", "both"]) await put(c, "us1", key, 1, "?w=all");
      await ops(c, "us1", "count", increment(5), "?w=all");
      const image = c.wholeImage("us1");
      await moved(c, "us1", "eu");
      for (const key of ["replaced", "both"]) await put(c, "eu1", key, 2);
      await del(c, "eu1", "deleted");
      await ops(c, "eu1", "count", increment(10));
      c.crash("us1");
      c.restoreWhole("us1", image);
      setApart(c, "us1");
      await startOne(c, "us1");
      await c.kernel.sleep(20_000);
      expect((await put(c, "us1", "both", 3)).status).toBe(204);
      await ops(c, "us1", "count", increment(100));
      c.heal();
      await c.kernel.sleep(25_000);
      expect(await storedIn(c)).toEqual(["eu1:eu", "eu2:eu"]);
      const values = await Promise.all(["replaced", "deleted", "both"].map((key) => valuesAt(c, key)));
      expect([values, await get(c, "us1", "count")]).toEqual([[["2"], [], ["2", "3"]], 115]);
    },
    NODES,
  ));

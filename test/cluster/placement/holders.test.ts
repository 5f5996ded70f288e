import { describe, expect, it } from "vitest";
import { allShards, type Shard } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import {
  foldersAt,
  founded,
  heldAt,
  holdersNow,
  newestState,
  nodesIn,
  setHome,
  settled,
  takeSteps,
} from "../../sim/homes.ts";
import { get, put } from "../../sim/scenarios/kit.ts";
import { inCluster, startOne } from "../control-plane/clusters.ts";

// One holder comes or goes. The steps are taken by hand here; the steward has tests of its own.

interface Scene {
  readonly c: SimCluster;
  readonly shard: Shard;
  readonly holds: readonly [string, string, string];
  /** A node of the home's region that holds nothing. */
  readonly spare: string;
}

function withShard(seed: number, run: (scene: Scene) => Promise<void>): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: 3 }, shards: 1 });
    const shard = present(allShards(newestState(c))[0], "the home has one");
    const holds = holdersNow(c, shard).holds as [string, string, string];
    const spare = present(
      c.names.find((name) => name.startsWith("eu") && !holds.includes(name)),
      "there are four",
    );
    await put(c, "us1", "old", "old", "?w=all");
    await run({ c, shard, holds, spare });
  };
  return inCluster(seed, inHome, { nodes: nodesIn({ us: 1, eu: 4 }) });
}

describe("a holder that is replaced", () => {
  it("fails no request at any node, loses no write, and leaves no folder", () =>
    withShard(1, async ({ c, shard, holds: [old], spare }) => {
      let [written, isOver] = [0, false];
      const writer = async (node: string): Promise<void> => {
        while (!isOver) {
          expect((await put(c, node, `k${written++}`, 1)).status).toBe(204);
          await c.kernel.sleep(50);
        }
      };
      const writers = Promise.all(c.names.map(writer));
      await takeSteps(c, { step: "come", shard: shard.number, node: spare, instead: old });
      await c.until(() => foldersAt(c, old).length === 0, 60_000, "the old folder is gone");
      isOver = true;
      await writers;
      await settled(c);
      expect(holdersNow(c, shard).holds).toContain(spare);
      expect(await heldAt(c, spare, shard)?.replica.buckets()).toEqual([{ bucket: "b", rows: written + 1 }]);
    }));

  it("is followed only by a node that has what more than half of the holders have", () =>
    withShard(2, async ({ c, shard, holds: [a, b], spare }) => {
      for (const node of [a, b]) c.kernel.cut(spare, node);
      await takeSteps(c, { step: "come", shard: shard.number, node: spare, instead: a });
      await c.kernel.sleep(40_000);
      expect(holdersNow(c, shard).change).toMatchObject({ kind: "coming" });
      c.heal();
      await settled(c);
    }));

  it("stays until each other holder has all that it has", () =>
    withShard(3, async ({ c, shard, holds: [a, b] }) => {
      c.crash(b);
      await put(c, a, "late", 1);
      await takeSteps(c, { step: "go", shard: shard.number, node: a });
      await c.kernel.sleep(30_000);
      expect(holdersNow(c, shard).change).toMatchObject({ kind: "going" });
      await startOne(c, b);
      await settled(c);
    }));
});

it("a copy that is cancelled leaves the table as it was, and no folder", () =>
  withShard(4, async ({ c, shard, holds, spare }) => {
    for (const node of holds.slice(1)) c.kernel.cut(spare, node);
    await takeSteps(c, { step: "come", shard: shard.number, node: spare, instead: holds[0] });
    await c.kernel.sleep(5_000);
    expect(foldersAt(c, spare)).toEqual([shard.name]);
    await takeSteps(c, { step: "cancel", shard: shard.number, node: spare });
    c.heal();
    await settled(c);
    expect([holdersNow(c, shard), foldersAt(c, spare)]).toEqual([{ holds }, []]);
  }));

it("a holder that was given up comes back with a write that only it has, and hands it over before it erases its folder", () =>
  withShard(5, async ({ c, shard, holds: [a, ...others] }) => {
    for (const node of others) c.kernel.cut(a, node);
    expect((await put(c, a, "only-here", "kept")).status).toBe(204);
    c.crash(a);
    c.heal();
    await takeSteps(c, { step: "give-up", shard: shard.number, node: a });
    await startOne(c, a);
    await c.until(() => foldersAt(c, a).length === 0, 60_000, "its folder is gone");
    for (const node of others) expect(await get(c, node, "only-here")).toBe("kept");
  }));

it("a holder whose disk was emptied never says that a record is missing", () =>
  withShard(6, async ({ c, shard, holds: [a, ...others] }) => {
    c.crash(a);
    c.wipe(a);
    for (const node of others) c.kernel.cut(a, node);
    await startOne(c, a);
    await c.kernel.sleep(40_000);
    // Its own copy is still empty, so the read takes a detour to another holder.
    expect([foldersAt(c, a), await get(c, a, "old")]).toEqual([[shard.name], "old"]);
    for (const node of c.names) if (node !== a) c.kernel.cut(a, node);
    expect(await get(c, a, "old")).toBe(503);
    c.heal();
    await settled(c);
    expect(await get(c, a, "old")).toBe("old");
  }));

it("the cluster refuses a holder outside the home's regions, and a second change of one shard", () =>
  withShard(7, async ({ c, shard, holds: [a, b], spare }) => {
    const come = (node: string) => ({ step: "come", shard: shard.number, node, instead: a }) as const;
    await expect(takeSteps(c, come("us1"))).rejects.toThrow("not a region of home eu");
    await expect(takeSteps(c, come(spare), { step: "go", shard: shard.number, node: b })).rejects.toThrow("one change");
    expect(holdersNow(c, shard).change).toBeUndefined();
  }));

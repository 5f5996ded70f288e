import { createHash } from "node:crypto";
import { expect, it } from "vitest";
import { allShards, type Shard, shardIn } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import {
  founded,
  heldAt,
  holdersNow,
  newestState,
  nodesIn,
  runningAt,
  sendJson,
  setHome,
  takeSteps,
} from "../../sim/homes.ts";
import { beginMove, changeMove, movesEnded, phaseOf, setApart, shownMove } from "../../sim/moves.ts";
import { get, ops, put, said } from "../../sim/scenarios/kit.ts";
import { inCluster, startOne } from "../control-plane/clusters.ts";

// The first four rules of a switch (docs/internals/placement.md, Bucket migration). Each test fails if its rule is left out (test/mutants).

const sha256 = (bytes: Uint8Array): Uint8Array => createHash("sha256").update(bytes).digest();
const SAID = { by: "tester", reason: null, ifVersion: null };

function withHome(seed: number, run: (c: SimCluster) => Promise<void>): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: [], regions: { eu: 3 }, shards: 2 });
    await run(c);
  };
  return inCluster(seed, inHome, { nodes: nodesIn({ us: 1, eu: 3 }) });
}

/** Counts at a node until `isOver`, and reads its own count after each write. Returns the longest wait of a write, in ms. */
async function count(c: SimCluster, node: string, restMs: number, isOver: () => boolean): Promise<number> {
  let longestMs = 0;
  for (let sum = 1; !isOver(); sum++) {
    const startedMs = c.kernel.nowMs;
    const write = () => ops(c, node, node, [{ op: "increment", by: 1 }], "", { "idempotency-key": `${node}-${sum}` });
    while ((await write()).status !== 200) await c.kernel.sleep(100);
    longestMs = Math.max(longestMs, c.kernel.nowMs - startedMs);
    expect(await get(c, node, node)).toBe(sum);
    await c.kernel.sleep(restMs);
  }
  return longestMs;
}

it("rule 1: no member writes in the old home once the last round has begun", () =>
  withHome(1, async (c) => {
    let isOver = false;
    const writers = Promise.all(c.names.map((node) => count(c, node, 10, () => isOver)));
    const ended = beginMove(c, "us1", "eu").then(() => c.until(() => phaseOf(c) === undefined, 60_000, "the end"));
    await Promise.race([writers, ended]);
    isOver = true;
    await writers;
  }));

it("rule 2: the switch waits for a write that only a holder has which the mover doesn't read", () =>
  inCluster(
    2,
    async (c) => {
      await founded(c);
      await setHome(c, "us", { buckets: ["b"], regions: { us: 2 }, shards: 1 });
      await setHome(c, "eu", { buckets: [], regions: { eu: 1 }, shards: 1 });
      c.kernel.cut("us1", "us2");
      for (const node of ["us1", "us2"]) await put(c, node, node, 1);
      await c.kernel.sleep(10_000);
      await beginMove(c, "eu1", "eu");
      await c.kernel.sleep(15_000);
      expect([phaseOf(c), (await shownMove(c, "eu1")).waitsFor]).toEqual([
        "copying",
        expect.stringContaining("lacks writes"),
      ]);
      c.heal();
      await movesEnded(c);
      expect([await get(c, "eu1", "us1"), await get(c, "eu1", "us2")]).toEqual([1, 1]);
    },
    { nodes: nodesIn({ us: 2, eu: 1 }) },
  ));

interface Apart {
  readonly c: SimCluster;
  readonly coordinator: string;
  /** Its two holders can't reach each other, and both can reach the coordinator. The first one is the mover. */
  readonly shard: Shard;
  readonly holders: readonly string[];
  /** A key of that shard, which the mover has carried with the value "old". */
  readonly key: string;
}

function withHoldersApart(seed: number, run: (scene: Apart) => Promise<void>): Promise<void> {
  const inMove = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 2 }, shards: 4 });
    await sendJson(c, "eu1", "POST", "/cluster/rebalance/pause", {});
    const { plane } = runningAt(c, "eu1");
    const wishes = [
      { kind: "move-bucket", bucket: "b", to: "eu" },
      { kind: "change-move", bucket: "b", step: "pause" },
    ] as const;
    for (const wish of wishes) await plane.propose({ ...wish, ...SAID }, 20_000);
    await c.kernel.sleep(2_000);
    const coordinator = present(newestState(c).moves.get("b")?.coordinator, "a holder has taken the move");
    const shards = allShards(newestState(c)).filter((one) => !holdersNow(c, one).holds.includes(coordinator));
    const shard = present(shards[0], "no node holds all shards");
    const holders = holdersNow(c, shard).holds;
    c.kernel.cut(...(holders as [string, string]));
    const home = present(newestState(c).homes.get("eu"), "it was made");
    const hashing = { sha256, salt: c.config("eu1").cluster.salt };
    const isOfShard = (key: string): boolean => shardIn(home, hashing, { bucket: "b", key }).number === shard.number;
    const key = present(Array.from({ length: 64 }, (_, i) => `k${i}`).find(isOfShard), "keys spread");
    await c.kernel.sleep(10_000);
    await put(c, coordinator, key, "old");
    await changeMove(c, coordinator, "resume");
    await c.kernel.sleep(15_000);
    await run({ c, coordinator, shard, holders, key });
  };
  return inCluster(seed, inMove, { nodes: nodesIn({ eu: 3 }) });
}

it("rule 3: the switch waits until all holders of the new home have what was carried", () =>
  withHoldersApart(3, async ({ c, holders, key }) => {
    for (const node of holders) expect(await get(c, node, key)).toBe("old");
    expect(phaseOf(c)).toBe("copying");
    c.heal();
    await movesEnded(c);
    for (const node of holders) expect(await get(c, node, key)).toBe("old");
  }));

it("rule 4: what an earlier mover wrote doesn't come back after the switch", () =>
  withHoldersApart(4, async ({ c, coordinator, shard, holders: [first = "", second = ""], key }) => {
    await takeSteps(c, { step: "give-up", shard: shard.number, node: first });
    await c.kernel.sleep(3_000);
    await put(c, coordinator, key, "new");
    await c.kernel.sleep(15_000);
    c.heal();
    await movesEnded(c);
    const { row } = await present(heldAt(c, second, shard), "it holds the shard").replica.read({ bucket: "b", key });
    expect([row.cells.size, await get(c, second, key)]).toEqual([1, "new"]);
  }));

it("opens the bucket again when the coordinator dies while it is closed, and another holder ends the move", () =>
  withHome(5, async (c) => {
    await put(c, "us1", "k", 1);
    let isOver = false;
    const writer = count(c, "us1", 500, () => isOver);
    await beginMove(c, "us1", "eu");
    while (phaseOf(c) !== "closing") await c.kernel.sleep(1);
    const first = present(newestState(c).moves.get("b")?.coordinator, "it has closed the bucket");
    c.crash(first);
    await c.kernel.sleep(20_000);
    expect(await shownMove(c, "us1")).toMatchObject({ phase: "copying", waitsFor: expect.stringContaining(first) });
    isOver = true;
    expect(await writer).toBeLessThan(4_000);
    const sum = await get(c, "us1", "us1");
    await startOne(c, first);
    await movesEnded(c);
    expect(await get(c, first, "us1")).toBe(sum);
  }));

it("refuses writes and reports of an earlier attempt", () =>
  withHome(6, async (c) => {
    await put(c, "us1", "k", 1);
    c.crash("us1");
    await beginMove(c, "eu1", "eu");
    await c.until(() => phaseOf(c) === "copying", 20_000, "copying");
    const earlier = present(newestState(c).moves.get("b"), "it moves");
    const { plane } = runningAt(c, "eu1");
    const report = { kind: "move-report", bucket: "b", member: "eu1", checked: null, ...SAID } as const;
    const { attempt, phaseSince } = earlier;
    await plane.propose({ ...report, attempt, phaseSince, step: "take" }, 20_000);
    expect(plane.preview({ ...report, attempt, phaseSince, step: "close" })).toMatchObject({ ok: false });
    const { records } = await c.replica("eu1").bucketTransfer.source.page("b", null);
    const { replica } = present(runningAt(c, "eu1").placement.shards.all[0], "it holds all shards");
    await expect(replica.bucketTransfer.migrate("b", records, attempt, new Set())).rejects.toThrow(
      "the move has advanced",
    );
  }));

it("a member that has closed the bucket finds it closed after a crash", () =>
  withHome(7, async (c) => {
    await put(c, "eu1", "old", 1);
    await c.kernel.sleep(10_000);
    const { raft } = c.wholeImage("us1");
    await beginMove(c, "eu1", "eu");
    while (phaseOf(c) !== "clearing") await c.kernel.sleep(1);
    c.crash("us1");
    c.restoreWhole("us1", { ...c.wholeImage("us1"), raft });
    setApart(c, "us1");
    await startOne(c, "us1");
    await c.kernel.sleep(15_000);
    expect(await said(await put(c, "us1", "k", 1))).toMatch(/^503 .*bucket-closed/);
  }));

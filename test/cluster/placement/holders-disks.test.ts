import { expect, it } from "vitest";
import { allShards, type Shard } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { damageRow, type StoreImage } from "../../../src/storage/memory/store.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import {
  founded,
  heldAt,
  holdersNow,
  newestState,
  nodesIn,
  runningAt,
  setHome,
  settled,
  takeSteps,
} from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { SHARDS_DIR } from "../../sim/observed.ts";
import { get, ops, put, said } from "../../sim/scenarios/kit.ts";
import { agreed, inCluster, startOne } from "../control-plane/clusters.ts";
import { age } from "./aged-kit.ts";

// Holders come and go, and a disk doesn't have what others count on.

const FOLDER = `${SHARDS_DIR}/eu.0`;
const HISTORY_MS = 2_000;

interface Scene {
  readonly c: SimCluster;
  readonly shard: Shard;
  readonly holds: readonly string[];
  readonly others: readonly string[];
}

type ByRegion = Readonly<Record<string, number>>;

/** Three nodes, and a home with one shard. */
function withCopies(copies: number, run: (scene: Scene) => Promise<void>): Promise<void> {
  return withHome({ eu: 3 }, { eu: copies }, run);
}

function withHome(nodes: ByRegion, regions: ByRegion, run: (scene: Scene) => Promise<void>): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["b"], regions, shards: 1 });
    const shard = present(allShards(newestState(c))[0], "the home has one");
    const { holds } = holdersNow(c, shard);
    await run({ c, shard, holds, others: c.names.filter((name) => !holds.includes(name)) });
  };
  const config = (usual: Config): Config => ({
    ...usual,
    replication: { ...usual.replication, historyMs: HISTORY_MS },
  });
  return inCluster(1, inHome, { nodes: nodesIn(nodes), config });
}

const imageAt = (c: SimCluster, node: string): StoreImage => present(c.image(node, FOLDER), "it has the folder");

it("a node that is about to erase its folder is no second disk for a holder that hasn't heard of that", () =>
  withCopies(3, async ({ c, shard, holds: [stays = "", goes = "", late = ""] }) => {
    await put(c, stays, "old", 1, "?w=all");
    c.kernel.cut(late, stays);
    await takeSteps(c, { step: "give-up", shard: shard.number, node: goes });
    await c.until(() => heldAt(c, goes, shard)?.replica.owners.notServing !== null, 5_000, "it has sealed the shard");
    expect(heldAt(c, late, shard)?.replica.owners.all).toHaveLength(3);
    expect((await put(c, late, "new", 1, "?w=2")).status).toBe(504);
  }));

/** Leaves the only copy of a write with a holder that has cut it from its log, is stopped, and was given up. */
async function strandWrite({ c, shard, holds: [stays = "", goes = ""] }: Scene): Promise<void> {
  const before = imageAt(c, stays);
  await put(c, stays, "lost", "found", "?w=all");
  await c.kernel.sleep(2 * HISTORY_MS);
  await heldAt(c, goes, shard)?.replica.syncNow();
  await heldAt(c, goes, shard)?.replica.cutLog();
  expect(imageAt(c, goes).log).toEqual([]);
  c.crash(stays);
  c.restoreImage(stays, before, FOLDER);
  c.crash(goes);
  await startOne(c, stays);
  await c.until(() => runningAt(c, stays).plane.status().leader !== null, 20_000, "a leader");
  await takeSteps(c, { step: "give-up", shard: shard.number, node: goes });
}

it("a former holder comes again if all holders have lost writes that it has cut from its log", () =>
  withCopies(2, async (scene) => {
    const {
      c,
      holds: [stays = "", goes = ""],
    } = scene;
    await strandWrite(scene);
    await startOne(c, goes);
    await settled(c, 60_000);
    expect(await get(c, stays, "lost")).toBe("found");
  }));

it("a former holder that drains lets the holders copy such writes, and then leaves", () =>
  withHome({ eu: 5 }, { eu: 2 }, async (scene) => {
    const {
      c,
      holds: [stays = "", goes = ""],
    } = scene;
    await strandWrite(scene);
    await put(c, stays, "later", "kept");
    await agreed(c, stays, { kind: "drain", member: goes, by: "tester", reason: null, ifVersion: null });
    await startOne(c, goes);
    await c.until(() => !newestState(c).members.has(goes), 120_000, "the drain ends");
    expect([await get(c, stays, "lost"), await get(c, stays, "later")]).toEqual(["found", "kept"]);
  }));

it("a former holder outside the home's regions lets the holders copy such writes, and a move ends", () =>
  withHome({ eu: 2, us: 1 }, { eu: 1, us: 1 }, async (scene) => {
    const {
      c,
      holds: [stays = "", goes = ""],
    } = scene;
    await age(c, Number(process.env.PAST_RUNS ?? 200));
    await strandWrite(scene);
    await setHome(c, "eu", { regions: { eu: 1 } });
    await put(c, stays, "later", "kept");
    await startOne(c, goes);
    await moved(c, stays, "everywhere");
    expect([await get(c, stays, "lost"), await get(c, stays, "later")]).toEqual(["found", "kept"]);
  }));

it("a former holder outside the home's regions gets no later write while it still has its old table", () =>
  withHome({ eu: 2, us: 1 }, { eu: 1, us: 1 }, async ({ c, shard, holds: [stays = "", goes = ""] }) => {
    c.crash(goes);
    await takeSteps(c, { step: "give-up", shard: shard.number, node: goes });
    await setHome(c, "eu", { regions: { eu: 1 } });
    await put(c, stays, "later", "only in eu");
    let rowsMax = 0;
    const isErased = (): boolean => {
      const image = c.image(goes, FOLDER);
      rowsMax = Math.max(rowsMax, image?.rows.size ?? 0);
      return !image;
    };
    c.start(goes);
    await c.until(isErased, 120_000, "the former holder has erased its folder");
    expect(rowsMax).toBe(0);
  }));

it("a node that starts again while it comes heals its copy before the last other holder goes", () =>
  withCopies(1, async ({ c, shard, holds: [old = ""], others }) => {
    const spare = present(others.at(-1), "two nodes hold nothing");
    await put(c, old, "k", "sound");
    await takeSteps(c, { step: "come", shard: shard.number, node: spare, instead: old });
    await c.until(() => (c.image(spare, FOLDER)?.rows.size ?? 0) > 0, 20_000, "the record is copied");
    c.crash(spare);
    c.restoreImage(spare, damageRow(imageAt(c, spare), "b", "k", "flip"), FOLDER);
    expect(holdersNow(c, shard).change).toMatchObject({ kind: "coming" });
    await startOne(c, spare);
    await settled(c);
    expect([holdersNow(c, shard).holds, await get(c, spare, "k")]).toEqual([[spare], "sound"]);
  }));

it("a joining node with a damaged row hands over the writes that the holder has lost, and is then repaired", () =>
  withCopies(1, async ({ c, shard, holds: [holder = ""], others }) => {
    const joining = present(others.at(-1), "two nodes hold nothing");
    await put(c, holder, "k", "old");
    const before = imageAt(c, holder);
    await put(c, holder, "k", "new");
    await takeSteps(c, { step: "come", shard: shard.number, node: joining, instead: null });
    await c.until(() => c.image(joining, FOLDER)?.log.length === 2, 20_000, "both writes are copied");
    c.crash(joining);
    c.restoreImage(joining, damageRow(imageAt(c, joining), "b", "k", "flip"), FOLDER);
    expect(holdersNow(c, shard).change).toMatchObject({ kind: "coming" });
    c.crash(holder);
    c.restoreImage(holder, before, FOLDER);
    await startOne(c, holder);
    await startOne(c, joining);
    await c.until(() => holdersNow(c, shard).holds.includes(joining), 60_000, "the node has joined");
    expect([await get(c, joining, "k"), await get(c, holder, "k")]).toEqual(["new", "new"]);
  }));

it("a node sells its share from before its start only when others have confirmed that it is the only holder", () =>
  withCopies(1, async ({ c, shard, holds: [first = ""], others: [second = ""] }) => {
    const take = async (by: number): Promise<string> => said(await ops(c, first, "stock", [{ op: "take", by }]));
    await ops(c, first, "stock", [{ op: "bound", value: 5, min: 0 }]);
    c.crash(first);
    await startOne(c, first);
    await c.kernel.sleep(5_000);
    expect(await take(1)).toMatch(/^200/);
    const before = c.wholeImage(first);
    expect(await take(4)).toMatch(/^200/);
    await takeSteps(c, { step: "come", shard: shard.number, node: second, instead: null });
    await settled(c);
    c.crash(first);
    c.restoreWhole(first, before);
    for (const other of c.names) if (other !== first) c.kernel.cut(first, other);
    await startOne(c, first);
    await c.kernel.sleep(1_000);
    expect(await take(4)).toMatch(/^409.*from before it started/);
  }));

it("the only holder sells its share from before its start while the cluster has no leader", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
      const [holder = ""] = holdersNow(c, present(allShards(newestState(c))[0], "the home has one")).holds;
      await ops(c, holder, "stock", [{ op: "bound", value: 5, min: 0 }]);
      for (const name of c.names) if (name === holder || !name.startsWith("eu")) c.crash(name);
      await startOne(c, holder);
      await c.kernel.sleep(10_000);
      expect(await said(await ops(c, holder, "stock", [{ op: "take", by: 1 }]))).toMatch(/^200/);
    },
    { nodes: nodesIn({ eu: 2, us: 2, ap: 1 }) },
  ));

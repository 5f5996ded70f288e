import { expect, it } from "vitest";
import { allShards, type Shard } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { founded, holdersNow, newestState, nodesIn, sendJson, setHome, settled, takeSteps } from "../../sim/homes.ts";
import { SHARDS_DIR } from "../../sim/observed.ts";
import { get, put, said } from "../../sim/scenarios/kit.ts";
import { inCluster, startOne } from "../control-plane/clusters.ts";

// A shard that all its holders have lost is not served as empty until an operator accepts the loss.

interface Scene {
  readonly c: SimCluster;
  readonly shard: Shard;
  readonly holds: readonly string[];
  readonly other: string;
}

/** Three nodes, and a home with one shard that has the record `old`. */
function withReplicas(
  replicas: number,
  run: (scene: Scene) => Promise<void>,
  options: Partial<SimClusterOptions> = {},
): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: replicas }, shards: 1 });
    const shard = present(allShards(newestState(c))[0], "the home has one");
    const { holds } = holdersNow(c, shard);
    const other = present(
      c.names.find((name) => !holds.includes(name)),
      "a node holds nothing",
    );
    expect((await put(c, other, "old", "kept", "?w=all")).status).toBe(204);
    await run({ c, shard, holds, other });
  };
  return inCluster(1, inHome, { nodes: nodesIn({ eu: 3 }), ...options });
}

/** Logs are cut soon, and snapshots come in many small parts. */
const SLOW_COPIES: Partial<SimClusterOptions> = {
  config: (base) => ({ ...base, replication: { ...base.replication, historyMs: 2_000 } }),
  tuning: () => ({ snapshotSizes: { partBytes: 5_000, answerBytes: 2_500, stepBytes: 2_500 } }),
};

function loseShards(c: SimCluster, node: string): void {
  c.crash(node);
  present(c.member(node).node, "it ran").disk.empty(SHARDS_DIR);
}

const accept = async (c: SimCluster, node: string, query = ""): Promise<unknown> =>
  JSON.parse(await (await c.request(node, { method: "POST", path: `/cluster/repair/accept${query}` })).text());

async function expectLost({ c, holds, other }: Scene): Promise<void> {
  await c.kernel.sleep(20_000);
  for (const node of [...holds, other]) {
    expect(await said(await c.request(node, { method: "GET", path: "/v1/kv/b/old" }))).toMatch(
      /^503 .*repair --accept/,
    );
    expect((await c.request(node, { method: "GET", path: "/v1/kv/b" })).status).toBe(503);
    expect((await put(c, node, "new", 1)).status).toBe(503);
  }
  for (const node of holds)
    expect(await said(await c.request(node, { method: "GET", path: "/cluster/health" }))).toMatch(
      /^503 .*no holder has the data of eu\.0/s,
    );
}

async function expectEmptyOnceAccepted({ c, holds: [first = ""] }: Scene): Promise<void> {
  expect(await accept(c, first, "?dryRun=true")).toMatchObject({ shards: ["eu.0"], problems: [] });
  expect(await get(c, first, "old")).toBe(503);
  expect(await accept(c, first)).toMatchObject({ shards: ["eu.0"], problems: [] });
  await settled(c, 60_000);
  for (const node of c.names) expect(await get(c, node, "old")).toBe(404);
  expect((await put(c, first, "new", 1, "?w=all")).status).toBe(204);
}

it.each([1, 2])("a shard whose %d holders lose their folders at once waits for the operator", (replicas) =>
  withReplicas(replicas, async (scene) => {
    for (const node of scene.holds) loseShards(scene.c, node);
    for (const node of scene.holds) await startOne(scene.c, node);
    await expectLost(scene);
    await expectEmptyOnceAccepted(scene);
  }),
);

it("a shard is lost if the whole data directory of its only holder was emptied", () =>
  withReplicas(1, async (scene) => {
    const {
      c,
      holds: [holder = ""],
    } = scene;
    c.crash(holder);
    c.wipe(holder);
    await startOne(c, holder);
    await expectLost(scene);
    await expectEmptyOnceAccepted(scene);
  }));

it("a loss can't be accepted while a holder is down, and is found when that holder returns empty", () =>
  withReplicas(2, async (scene) => {
    const {
      c,
      holds: [first = "", second = ""],
    } = scene;
    for (const node of scene.holds) loseShards(c, node);
    await startOne(c, first);
    await c.kernel.sleep(20_000);
    expect(await accept(c, first)).toMatchObject({ problems: [expect.stringContaining("another holder may have")] });
    expect(await get(c, first, "old")).toBe(503);
    await startOne(c, second);
    await expectLost(scene);
  }));

it("a lost shard stays lost after a restart, and serves its records once its folder is back", () =>
  withReplicas(1, async (scene) => {
    const {
      c,
      holds: [holder = ""],
    } = scene;
    const folder = `${SHARDS_DIR}/eu.0`;
    const image = present(c.image(holder, folder), "it has the folder");
    loseShards(c, holder);
    await startOne(c, holder);
    await c.kernel.sleep(5_000);
    await c.stop(holder);
    await startOne(c, holder);
    await expectLost(scene);
    await c.stop(holder);
    c.restoreImage(holder, image, folder);
    await startOne(c, holder);
    await settled(c, 60_000);
    expect(await get(c, scene.other, "old")).toBe("kept");
  }));

it("a new holder doesn't take the empty folder of a lost shard for a replica", () =>
  withReplicas(1, async (scene) => {
    const {
      c,
      shard,
      holds: [holder = ""],
      other,
    } = scene;
    loseShards(c, holder);
    await startOne(c, holder);
    await takeSteps(c, { step: "come", shard: shard.number, node: other, instead: holder });
    await expectLost(scene);
    expect(holdersNow(c, shard).holds).toEqual([holder]);
    await expectEmptyOnceAccepted(scene);
  }));

it("the last complete holder doesn't leave before a holder that lost its folder is ready again", () =>
  withReplicas(2, async (scene) => {
    const {
      c,
      shard,
      holds: [leaving = "", emptied = ""],
      other,
    } = scene;
    await takeSteps(c, { step: "go", shard: shard.number, node: leaving });
    loseShards(c, emptied);
    await c.kernel.sleep(5_000);
    await startOne(c, emptied);
    await settled(c, 60_000);
    expect(holdersNow(c, shard).holds).toEqual([emptied]);
    expect(await get(c, other, "old")).toBe("kept");
  }));

it("a holder that was given up doesn't hide a loss with its older copy, and brings its records once the loss is accepted", () =>
  withReplicas(2, async (scene) => {
    const {
      c,
      shard,
      holds: [former = "", holder = ""],
      other,
    } = scene;
    await c.stop(former);
    await takeSteps(c, { step: "give-up", shard: shard.number, node: former });
    await c.kernel.sleep(2_000);
    expect((await put(c, other, "later", "lost", "?w=all")).status).toBe(204);
    await takeSteps(c, { step: "come", shard: shard.number, node: former, instead: null });
    loseShards(c, holder);
    await startOne(c, holder);
    await startOne(c, former);
    await expectLost({ ...scene, holds: [holder] });
    expect(await accept(c, holder)).toMatchObject({ shards: ["eu.0"], problems: [] });
    await settled(c, 60_000);
    for (const node of c.names) expect([await get(c, node, "old"), await get(c, node, "later")]).toEqual(["kept", 404]);
  }));

it.each(["an emptied holder", "a new holder"])(
  "%s that had caught up with an empty folder is complete only with the records of the folder that is put back",
  (who) =>
    withReplicas(
      who === "a new holder" ? 1 : 2,
      async ({ c, shard, holds, other }) => {
        const [keeper = "", copier = other] = holds;
        const folder = `${SHARDS_DIR}/eu.0`;
        const items = Array.from({ length: 200 }, (_, i) => ({
          action: "put",
          bucket: "b",
          key: `k${i}`,
          value: "v".repeat(2_000),
        }));
        expect((await sendJson(c, keeper, "POST", "/v1/batch", { items })).status).toBe(200);
        await c.until(() => c.image(keeper, folder)?.log.length === 0, 120_000, "the log is cut");
        const image = present(c.image(keeper, folder), "it has the folder");
        for (const node of holds) loseShards(c, node);
        for (const node of holds) await startOne(c, node);
        if (copier === other) await takeSteps(c, { step: "come", shard: shard.number, node: other, instead: null });
        await c.kernel.sleep(10_000);
        await c.stop(keeper);
        c.restoreImage(keeper, image, folder);
        c.kernel.links.setQuality("eu", "eu", { delayMs: 100 });
        await startOne(c, keeper);
        const held = present(c.member(copier).running?.placement.shards.find(shard.number), "the shard is open");
        await c.until(() => held.isComplete, 120_000, `${copier} is complete`);
        expect(held.replica.status().records).toBe(items.length + 1);
      },
      SLOW_COPIES,
    ),
);

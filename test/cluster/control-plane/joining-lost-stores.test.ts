import { describe, expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { EMPTY_IMAGE } from "../../../src/storage/memory/image.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { askToFollow } from "../../sim/followers.ts";
import { sendJson } from "../../sim/homes.ts";
import { agreed, elected, get, inCluster, planeOf, startOne, voters } from "./clusters.ts";
import { joinWish, tokenWish } from "./joining.ts";

// A node that catches up with owners who have all lost their stores has nothing, so it must not count as complete.

const OWNERS = ["ap", "eu", "us"];
const NEWCOMER = "za";
const NODES = [...OWNERS, NEWCOMER].map((name) => ({ name, region: name }));
const KEYS = Array.from({ length: 100 }, (_, i) => `k${i}`);
/** With these sizes, a copy of all records takes several seconds. */
const SIZES = { partBytes: 5_000, answerBytes: 2_500, stepBytes: 2_500 };

interface Scene {
  readonly c: SimCluster;
  /** Puts the store of `eu` back. */
  putBack(): Promise<void>;
}

/** Three owners whose replication logs are cut, and that then lose their stores. `emptied` loses its whole directory, and stays down. */
function withLostStores(run: (scene: Scene) => Promise<void>, emptied?: string): Promise<void> {
  let hasLost = false;
  const config = (base: Config, name: string): Config => {
    const owners = base.cluster.owners.filter(({ id }) => id !== NEWCOMER);
    const isOwner = OWNERS.includes(name);
    const joined = name === NEWCOMER && { owners: [], start: { kind: "joined" } as const };
    return {
      ...base,
      node: { ...base.node, ...(hasLost && isOwner && name !== emptied && { ifStoreIsNew: "lost" }) },
      cluster: { ...base.cluster, ...(isOwner && { owners }), ...joined },
      replication: { ...base.replication, historyMs: 2_000 },
    };
  };
  const inScene = async (c: SimCluster): Promise<void> => {
    for (const name of OWNERS) await startOne(c, name);
    await voters(c, 3);
    const items = KEYS.map((key) => ({ action: "put", bucket: "b", key, value: "v".repeat(2_000) }));
    expect((await sendJson(c, "eu", "POST", "/v1/batch", { items })).status).toBe(200);
    await c.until(() => OWNERS.every((name) => c.image(name)?.log.length === 0), 60_000, "the logs are cut");
    for (const name of OWNERS) c.crash(name);
    const image = present(c.image("eu"), "it ran");
    for (const name of OWNERS) c.restoreImage(name, EMPTY_IMAGE);
    if (emptied) c.wipe(emptied);
    hasLost = true;
    for (const name of OWNERS) if (name !== emptied) await startOne(c, name);
    await elected(c);
    const putBack = async (): Promise<void> => {
      c.crash("eu");
      c.restoreImage("eu", image);
      await startOne(c, "eu");
    };
    await run({ c, putBack });
  };
  return inCluster(1, inScene, { nodes: NODES, config, tuning: () => ({ snapshotSizes: SIZES }) });
}

/** Reads records at these nodes for 20 s, and returns the distinct statuses in ascending order. */
async function statuses(c: SimCluster, nodes: readonly string[]): Promise<number[]> {
  const seen = new Set<number>();
  const untilMs = c.kernel.nowMs + 20_000;
  for (let round = 0; c.kernel.nowMs < untilMs; round++) {
    const key = present(KEYS[round % KEYS.length], "there are keys");
    for (const status of await Promise.all(nodes.map((name) => get(c, name, key)))) seen.add(status);
    await c.kernel.sleep(200);
  }
  return [...seen].sort();
}

async function joinMember(c: SimCluster): Promise<string> {
  const wallMs = Math.floor(present(c.member("eu").node, "it runs").env.clock.wallMs());
  await agreed(c, "eu", tokenWish(c, 1, wallMs));
  await agreed(c, "eu", joinWish(c, { name: NEWCOMER, region: NEWCOMER, replace: null }));
  await startOne(c, NEWCOMER);
  return NEWCOMER;
}

async function joinFollower(c: SimCluster): Promise<string> {
  const spec = { name: "edge", region: "us" };
  const { version, upstreams } = JSON.parse(await (await askToFollow(c, spec)).text());
  c.addFollower(spec, { version, upstreams });
  await startOne(c, spec.name);
  return spec.name;
}

describe.each([
  ["a member", joinMember],
  ["a follower", joinFollower],
])("%s that joins while all stores are lost", (_, join) => {
  it("serves nothing, also after a restart, until the operator accepts the loss", () =>
    withLostStores(async ({ c }) => {
      const newcomer = await join(c);
      const all = [...OWNERS, newcomer];
      expect(await statuses(c, all)).toEqual([503]);
      c.crash(newcomer);
      await startOne(c, newcomer);
      expect(await statuses(c, all)).toEqual([503]);
      expect((await c.request("eu", { method: "GET", path: "/cluster/health" })).status).toBe(503);
      const accepted = await c.request("eu", { method: "POST", path: "/cluster/repair/accept" });
      expect(await accepted.json()).toMatchObject({ store: true, problems: [] });
      await c.kernel.sleep(10_000);
      for (const name of all) expect(await get(c, name, "k0")).toBe(404);
    }));

  it("reports no record as absent while it copies from a store that was put back", () =>
    withLostStores(async ({ c, putBack }) => {
      const newcomer = await join(c);
      await c.kernel.sleep(10_000);
      await putBack();
      expect(await statuses(c, [newcomer])).not.toContain(404);
      await c.until(() => c.replica(newcomer).readiness.check().ready, 60_000, "the newcomer is ready");
      expect(c.replica(newcomer).status().records).toBe(KEYS.length);
    }));
});

it("a joining member says that it waits for an owner with data", () =>
  withLostStores(async ({ c }) => {
    await joinMember(c);
    await c.kernel.sleep(10_000);
    expect(planeOf(c, NEWCOMER).state?.members.get(NEWCOMER)?.state).toBe("joining");
    expect(planeOf(c, NEWCOMER).waitsFor).toMatch(/waiting for an owner that has all data/);
  }));

it("an owner with an entirely empty directory doesn't count as complete if the others have lost their stores", () =>
  withLostStores(async ({ c }) => {
    await startOne(c, "us");
    expect(await statuses(c, OWNERS)).toEqual([503]);
  }, "us"));

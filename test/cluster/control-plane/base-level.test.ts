import { describe, expect, it } from "vitest";
import { recover } from "../../../src/cluster/control-plane/quorum-recovery.ts";
import { BASE_LEVEL } from "../../../src/kernel/features.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { joinFollower } from "../../sim/followers.ts";
import { founded, runningAt, sendJson, setSecretHome, settled } from "../../sim/homes.ts";
import { clientAt } from "../placement/records-kit.ts";
import { inCluster, planeOf, startOne, voters } from "./clusters.ts";
import { OldRelease } from "./old-release.ts";

// The first opening of a cluster whose feature level is below the base level.

const OLD_LEVEL = 3;
/** `b` has no home, and `homed` lives in a shard that all three nodes hold. */
const BUCKETS = ["b", "homed"];

/** Runs a cluster of the old release, with records in both buckets. During a network partition, `eu` and `us` have each
 *  written a record that the other one is missing. Then all nodes stop, except for `running`. */
function afterOldRelease(run: (c: SimCluster) => Promise<void>, running: readonly string[] = []): Promise<void> {
  return inCluster(1, async (c) => {
    const release = new OldRelease(c, OLD_LEVEL);
    await founded(c);
    await voters(c, 3);
    const regions = c.regions.toSorted().map((region) => ({ region, copies: 1 }));
    await setSecretHome(c, "wide", { buckets: ["homed"], regions, shards: 1, outside: "send-on", together: null });
    for (const bucket of BUCKETS) {
      // A replica changes these two by itself: it removes an expired record, and hands on shares when it stops.
      await write(c, "eu", `PUT /v1/kv/${bucket}/expiring?ttl=20s&w=all`, 1);
      await write(c, "eu", `POST /v1/ops/${bucket}/stock?w=all`, { ops: [{ op: "bound", value: 90, min: 0 }] });
    }
    c.cutRegion("us");
    for (const bucket of BUCKETS)
      for (const node of ["eu", "us"]) await write(c, node, `PUT /v1/kv/${bucket}/of-${node}`, `"${node}"`);
    for (const node of c.names) if (!running.includes(node)) await c.stop(node);
    c.heal();
    release.replace();
    await run(c);
  });
}

async function write(c: SimCluster, node: string, request: string, body: unknown): Promise<void> {
  const { status, text } = await clientAt(c, node)(request, body);
  expect(status, `${request} at ${node}: ${text}`).toBeLessThan(300);
}

const levelAt = (c: SimCluster, node: string): number | undefined => c.member(node).running?.plane.state?.featureLevel;

/** The rows, log entries and vectors on a node's disk. */
function storedAt(c: SimCluster, node: string): unknown[] {
  const { data, shards = new Map() } = c.wholeImage(node);
  return [data, ...shards.values()].map(({ rows, log, vectors, packed }) => ({ rows, log, vectors, packed }));
}

/** Waits for the base level, and checks that each node has all records of the old release and accepts writes. */
async function expectOpen(c: SimCluster): Promise<void> {
  await c.until(() => c.names.every((node) => levelAt(c, node) === BASE_LEVEL), 60_000, "the base level");
  await c.converged();
  await settled(c);
  await c.until(() => c.names.every((node) => c.replica(node).readiness.check().ready), 60_000, "all are ready");
  for (const node of c.names)
    for (const bucket of BUCKETS) {
      const read = async (key: string): Promise<unknown> =>
        (await clientAt(c, node)(`GET /v1/kv/${bucket}/${key}`)).json;
      expect([await read("of-eu"), await read("of-us"), await read("stock")], `${bucket} at ${node}`).toEqual([
        "eu",
        "us",
        90,
      ]);
      await write(c, node, `PUT /v1/kv/${bucket}/new-at-${node}?w=all`, 1);
    }
  expect(c.names.map((node) => [levelAt(c, node), c.member(node).failure])).toEqual(
    c.names.map(() => [BASE_LEVEL, null]),
  );
}

/** Checks that a node refuses reads and writes, has opened no shard, and says whom it waits for. */
async function expectClosed(c: SimCluster, node: string, waitsFor: string): Promise<void> {
  const ask = clientAt(c, node);
  const why = expect.stringContaining(`It waits for ${waitsFor}:`);
  for (const bucket of BUCKETS)
    for (const [request, body] of [
      [`GET /v1/kv/${bucket}/of-${node}`],
      [`GET /v1/kv/${bucket}`],
      [`PUT /v1/kv/${bucket}/refused`, 1],
      [`DELETE /v1/kv/${bucket}/of-${node}`],
      [`POST /v1/ops/${bucket}/stock`, { ops: [{ op: "decrement", by: 1 }] }],
    ] as const) {
      const { status, text } = await ask(request, body);
      expect([status, text], `${request} at ${node}`).toEqual([503, why]);
    }
  expect(runningAt(c, node).placement.shards.all.map(({ shard }) => shard.name)).toEqual([]);
  expect((await ask("GET /cluster/health")).text).toEqual(why);
  expect(levelAt(c, node)).toBe(OLD_LEVEL);
}

async function remove(c: SimCluster, at: string, node: string): Promise<void> {
  const response = await sendJson(c, at, "POST", `/cluster/nodes/${node}/remove`, { cluster: "test" });
  expect(response.status, await response.text()).toBe(200);
  c.member(node).hasLeft = true;
}

describe("a cluster below the base level", () => {
  it.each([
    { state: "is down", running: [] },
    { state: "runs the old release", running: ["ap"] },
  ])("serves and changes no data while a member $state, and opens once that member is upgraded", ({ running }) =>
    afterOldRelease(async (c) => {
      const upgraded = ["eu", "us"];
      const before = upgraded.map((node) => storedAt(c, node));
      for (const node of upgraded) await startOne(c, node);
      for (const node of running) for (const bucket of BUCKETS) await write(c, node, `PUT /v1/kv/${bucket}/late`, 1);
      await c.kernel.sleep(60_000);
      for (const node of upgraded) await expectClosed(c, node, "ap");
      await c.stop("eu");
      await startOne(c, "eu");
      await expectClosed(c, "eu", "ap");
      expect(upgraded.map((node) => storedAt(c, node))).toEqual(before);
      expect(c.member("ap").failure).toBeNull();

      await c.stop("ap");
      c.start("ap");
      await expectOpen(c);
      for (const bucket of BUCKETS) {
        const statusOf = async (key: string) => (await clientAt(c, "eu")(`GET /v1/kv/${bucket}/${key}`)).status;
        expect([await statusOf("late"), await statusOf("expiring")]).toEqual([running.length > 0 ? 200 : 404, 404]);
      }
    }, running),
  );

  it("raises itself to the base level and no further, once all members have restarted", () =>
    afterOldRelease(async (c) => {
      await c.startAll();
      await expectOpen(c);
      await c.kernel.sleep(30_000);
      expect(c.names.map((node) => levelAt(c, node))).toEqual([BASE_LEVEL, BASE_LEVEL, BASE_LEVEL]);
    }));

  it("sells the stock of the old release once it is open", () =>
    afterOldRelease(async (c) => {
      await c.startAll();
      await expectOpen(c);
      for (const bucket of BUCKETS) {
        for (const node of c.names)
          await write(c, node, `POST /v1/ops/${bucket}/stock?w=all`, { ops: [{ op: "decrement", by: 30 }] });
        expect((await clientAt(c, "eu")(`GET /v1/kv/${bucket}/stock`)).json).toBe(0);
      }
    }));

  it("opens once a lost member is removed", () =>
    afterOldRelease(async (c) => {
      for (const node of ["eu", "us"]) await startOne(c, node);
      await c.kernel.sleep(60_000);
      await expectClosed(c, "eu", "ap");
      await remove(c, "eu", "ap");
      await expectOpen(c);
    }));

  it("opens after a recovery of its Raft group, once the lost members are removed", () =>
    afterOldRelease(async (c) => {
      const node = c.kernel.makeEnv({ ...c.member("eu").spec, host: c.member("eu").host });
      await recover({ config: c.config("eu"), env: node.env, voters: ["eu"], cluster: "test" });
      node.crash();
      await startOne(c, "eu");
      await c.kernel.sleep(60_000);
      await expectClosed(c, "eu", "ap, us");
      for (const lost of ["ap", "us"]) await remove(c, "eu", lost);
      await c.until(() => levelAt(c, "eu") === BASE_LEVEL, 60_000, "the base level");
      await settled(c);
      for (const bucket of BUCKETS) {
        expect((await clientAt(c, "eu")(`GET /v1/kv/${bucket}/of-eu`)).json).toBe("eu");
        await write(c, "eu", `PUT /v1/kv/${bucket}/new`, 1);
      }
    }));

  it("opens although a member has lost its disk", () =>
    afterOldRelease(async (c) => {
      c.wipe("ap");
      await c.startProcesses();
      await expectOpen(c);
    }));

  it("opens its followers, too", () =>
    inCluster(1, async (c) => {
      const release = new OldRelease(c, BASE_LEVEL - 1);
      await founded(c);
      await write(c, "eu", "PUT /v1/kv/b/before", 1);
      await joinFollower(c, { name: "edge", region: "af" });
      for (const node of ["edge", ...c.names]) await c.stop(node);
      release.replace();
      await startOne(c, "edge");
      const read = async (key: string) => (await clientAt(c, "edge")(`GET /v1/kv/b/${key}`)).status;
      expect(await read("before")).toBe(503);
      await c.startAll();
      await c.until(() => levelAt(c, "edge") === BASE_LEVEL, 60_000, "the follower has the base level");
      await write(c, "eu", "PUT /v1/kv/b/after", 1);
      await c.until(() => c.whyNotConverged([...c.names, "edge"]) === null, 60_000, "the follower has all data");
      expect([await read("before"), await read("after")]).toEqual([200, 200]);
    }));
});

describe("a crash during the opening changes nothing in its result", () => {
  const announced = (c: SimCluster, node: string): number =>
    [...(c.member(node).running?.plane.state?.members.values() ?? [])].filter(
      ({ protocol }) => protocol.max > OLD_LEVEL,
    ).length;
  /** Each moment is reached when this holds for some node, which then crashes. */
  const MOMENTS: Readonly<Record<string, (c: SimCluster, node: string) => boolean>> = {
    "it has started": (c, node) => c.member(node).running !== null,
    "it leads": (c, node) => c.member(node).running?.plane.status().role === "leader",
    "one member has announced its levels": (c, node) => announced(c, node) > 0,
    "all members have announced their levels": (c, node) => announced(c, node) === 3,
    "it has the base level": (c, node) => levelAt(c, node) === BASE_LEVEL,
    "it has opened its shard": (c, node) => c.member(node).running?.placement.shards.all.length === 1,
  };

  describe.each(Object.entries(MOMENTS))("when %s", (_, isReachedAt) => {
    it.each([
      { who: "that node", areAll: false },
      { who: "all nodes", areAll: true },
    ])("of $who", ({ areAll }) =>
      afterOldRelease(async (c) => {
        for (const node of c.names) c.start(node);
        const reached = (): string[] => c.names.filter((node) => isReachedAt(c, node));
        await c.kernel.until(() => reached().length > 0, 60_000);
        for (const node of areAll ? c.names : reached()) c.crash(node, "machine");
        await c.kernel.sleep(3_000);
        await c.startAll();
        await expectOpen(c);
      }),
    );
  });
});

it("after the opening, a restarted node serves without a Raft leader", () =>
  afterOldRelease(async (c) => {
    await c.startAll();
    await expectOpen(c);
    for (const node of c.names) c.crash(node, "machine");
    await startOne(c, "us");
    await c.kernel.sleep(30_000);
    expect([planeOf(c, "us").status().leader, levelAt(c, "us")]).toEqual([null, BASE_LEVEL]);
    for (const bucket of BUCKETS) {
      expect((await clientAt(c, "us")(`GET /v1/kv/${bucket}/of-eu`)).json).toBe("eu");
      await write(c, "us", `PUT /v1/kv/${bucket}/alone`, 1);
    }
  }));

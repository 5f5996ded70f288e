import { describe, expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { ActorId } from "../../../src/kernel/ids.ts";
import { LAYOUT } from "../../../src/replica/replica.ts";
import { SimCluster } from "../cluster.ts";
import { foldersAt, founded, sendJson, setHome } from "../homes.ts";
import { lateEntries } from "../old-records.ts";
import { pastRuns, withPackedPast } from "../past-runs.ts";
import { withRealLayout } from "../real-layout.ts";
import { del, Follower, get, ops, put, said, shownAt } from "./kit.ts";

withRealLayout();

// While `ap` was away, `eu` and `us` have restarted 1,000 times, and 600 members were replaced.

const UP = ["eu", "us"];
const RUNS = pastRuns(UP, 2_200, 1_200);
const PAST = { runs: RUNS, layout: LAYOUT };
const OLD_RUN = RUNS[1_500] as ActorId;

function whileAway(run: (c: SimCluster) => Promise<void>, before?: (c: SimCluster) => Promise<void>): Promise<void> {
  const c = new SimCluster({ seed: 1 });
  return c.kernel.run(async () => {
    await founded(c);
    await before?.(c);
    for (const name of c.names) await c.stop(name);
    for (const name of UP) {
      for (const folder of ["/data", ...foldersAt(c, name).map((shard) => `/data/shards/${shard}`)])
        c.restoreImage(name, withPackedPast(present(c.image(name, folder), "it ran"), PAST, folder), folder);
      c.start(name);
    }
    await ready(c, UP);
    await run(c);
  });
}

async function ready(c: SimCluster, nodes: readonly string[]): Promise<void> {
  await c.until(() => nodes.every((name) => c.member(name).running?.replica.readiness.check().ready), 60_000, "ready");
  await c.kernel.sleep(1_000);
}

async function restart(c: SimCluster, node: string): Promise<void> {
  await c.stop(node);
  c.start(node);
  await ready(c, [node]);
}

/** Each node writes to about all partitions. Returns the last session. */
async function fill(c: SimCluster, bucket = "b"): Promise<string> {
  let session = "";
  for (const node of UP) {
    const items = Array.from({ length: 150 }, (_, k) => ({ action: "put", bucket, key: `k${k}`, value: node }));
    session = (await sendJson(c, node, "POST", "/v1/batch", { items })).headers.get("starling-session") ?? "";
    await c.kernel.sleep(500);
  }
  return session;
}

async function header(c: SimCluster, node: string, path: string, name: string): Promise<string> {
  const response = await c.request(node, { method: "GET", path: `/v1/kv/${path}` });
  expect(response.headers.has(name), `${name} of ${path}`).toBe(true);
  await response.text();
  return response.headers.get(name) ?? "";
}

async function readIn(c: SimCluster, node: string, path: string, session: string): Promise<string> {
  const headers = { "starling-session": session };
  const response = await c.request(node, { method: "GET", path: `/v1/kv/${path}?r=session`, headers });
  if (response.status === 200) expect(response.headers.has("starling-session")).toBe(true);
  return said(response);
}

describe("tokens after 1,000 restarts with a member away, and 600 replaced ids", () => {
  it("a listing has a session, which other nodes serve once they have all that it covers", () =>
    whileAway(async (c) => {
      await fill(c);
      const ofKey = await header(c, "eu", "b/k1", "starling-session");
      await restart(c, "eu");
      await fill(c);
      const listing = await header(c, "eu", "b?limit=1000", "starling-session");
      expect(listing.length).toBeLessThanOrEqual(700);
      await fill(c);
      for (const session of [ofKey, listing]) expect(await readIn(c, "us", "b/k1", session)).toBe('200 "us"');

      // A session that only writes keeps its token, too.
      let session = listing;
      for (let k = 0; k < 80; k++) {
        const response = await put(c, UP[k % 2] as string, `k${k}`, k, "", { "starling-session": session });
        session = response.headers.get("starling-session") ?? "";
        expect(session).not.toBe("");
      }
      expect(await readIn(c, "eu", "b/k79", session)).toBe("200 79");

      // A late entry of an old run changes the digest. The log leads back to it.
      for (const node of UP) await c.replica(node).receive(lateEntries(c, node, "late", [OLD_RUN], String));
      await restart(c, "us");
      expect(await readIn(c, "us", "b/k100", ofKey)).toBe('200 "us"');
    }));

  it("a session waits at a node with as many, but other entries of old runs, until all owners have confirmed", () =>
    whileAway(async (c) => {
      await c.stop("us");
      await c.replica("eu").receive(lateEntries(c, "eu", "one", [OLD_RUN], () => "x"));
      const session = await header(c, "eu", "b/one", "starling-session");
      await c.stop("eu");
      c.start("us");
      await ready(c, ["us"]);
      expect(await readIn(c, "us", "b/one", session)).toMatch(/^504 .*session-not-met/);
      await c.replica("us").receive(lateEntries(c, "us", "other", [RUNS[1_501] as ActorId], () => "y"));
      expect(await readIn(c, "us", "b/one", session)).toMatch(/^504 .*begin a new one/);
      for (const node of ["eu", "ap"]) c.start(node);
      await ready(c, c.names);
      await c.kernel.sleep(5_000);
      expect(await readIn(c, "us", "b/one", session)).toBe('200 ["x"]');
    }));

  it("a set and a counter of many runs have a context, which covers only what its reader saw", () =>
    whileAway(async (c) => {
      const writers = RUNS.filter((_, run) => run % 7 === 0);
      for (const node of UP) {
        await c.replica(node).receive(lateEntries(c, node, "tags", writers, String));
        await c.replica(node).receive(lateEntries(c, node, "hits", writers, "count"));
      }
      const added = await ops(c, "eu", "tags", [{ op: "add", elements: ["seen"] }]);
      expect(added.headers.has("starling-context")).toBe(true);
      const [tags, hits] = [
        await header(c, "eu", "b/tags", "starling-context"),
        await header(c, "eu", "b/hits", "starling-context"),
      ];
      expect(Math.max(tags.length, hits.length)).toBeLessThanOrEqual(700);
      await restart(c, "us");
      for (const node of UP) await ops(c, node, "tags", [{ op: "add", elements: [node] }]);
      await c.kernel.sleep(500);
      await del(c, "us", "tags", { "starling-context": tags });
      await del(c, "us", "hits", { "starling-context": hits });
      expect([await get(c, "us", "tags"), await get(c, "us", "hits")]).toEqual([UP, 404]);

      await c.replica("us").receive(lateEntries(c, "us", "tags", [OLD_RUN], () => "late"));
      expect(await said(await del(c, "us", "tags", { "starling-context": tags }))).toMatch(/^400 .*bad-context/);
      expect(await get(c, "us", "tags")).toEqual(["eu", "late", "us"]);
    }));

  it("a feed resumes without a snapshot at another node, and sends a late entry of an old run", () =>
    whileAway(async (c) => {
      await fill(c);
      const reader = new Follower();
      await reader.follow(c, "eu", 1_000);
      expect(reader.token?.length).toBeLessThanOrEqual(3_000);
      const { token } = reader;
      await restart(c, "eu");
      await put(c, "eu", "new", 1);
      await c.replica("us").receive(lateEntries(c, "us", "late", [OLD_RUN], () => "x"));
      await reader.follow(c, "us", 1_000);
      expect(reader.told.toSorted()).toEqual(['record late ["x"]', "record new 1"]);
      expect(reader.records).toEqual(await shownAt(c, "us"));

      // The token is the context of a write, too.
      for (const key of ["k1", "late"]) await del(c, "us", key, { "starling-seen": token ?? "" });
      expect([await get(c, "us", "k1"), await get(c, "us", "late")]).toEqual([404, ["x"]]);
    }));

  it("a listing of a home has a session, and its feed resumes", () =>
    whileAway(
      async (c) => {
        await c.kernel.sleep(3_000);
        const written = await fill(c);
        const listing = await header(c, "eu", "b?limit=1000", "starling-session");
        const reader = new Follower();
        await reader.follow(c, "eu", 1_000);
        await put(c, "eu", "new", 1);
        for (const session of [written, listing]) expect(await readIn(c, "us", "b/k1", session)).toBe('200 "us"');
        await reader.follow(c, "eu", 1_000);
        expect(reader.told).toEqual(["record new 1"]);
      },
      (c) => setHome(c, "wide", { buckets: ["b"], regions: { eu: 1, us: 1, ap: 1 }, shards: 8 }),
    ));
});

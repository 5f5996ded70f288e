import { describe, expect, it, vi } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { Json } from "../../api/http/harness.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, heldAt, nodesIn, runningAt, sendJson, setHome, settled } from "../../sim/homes.ts";
import { everywhere, put } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";

const KEYS = Array.from({ length: 30 }, (_, i) => `k${String(i).padStart(2, "0")}`);

/** Bucket b lives in eu and us, and bucket a everywhere. Both sides of a cut write the same keys. */
async function quarrel(c: SimCluster, keys: readonly string[]): Promise<void> {
  c.cutRegion("eu");
  for (const node of ["eu1", "us1"]) {
    for (const key of keys) expect((await put(c, node, key, node)).status).toBe(204);
    await sendJson(c, node, "PUT", "/v1/kv/a/plain", node);
  }
  await c.kernel.sleep(60_000);
  c.heal();
  await settled(c, 5_000);
  await c.converged();
}

function withHome(seed: number, settings: object, run: (c: SimCluster) => Promise<void>): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "west", { buckets: ["b"], regions: { eu: 1, us: 1 }, shards: 4, ...settings });
    await run(c);
  };
  return inCluster(seed, inHome, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) });
}

const read = (c: SimCluster, path: string, node = "ap1"): Promise<Json> => c.getJson(node, path);
const post = async (c: SimCluster, path: string, body: unknown): Promise<Json> =>
  JSON.parse(await (await sendJson(c, "ap1", "POST", path, body)).text());

async function listed(c: SimCluster, query: string): Promise<Json[]> {
  const all: Json[] = [];
  for (let cursor = "", node = 0; ; node++) {
    const page = await read(c, `/v1/conflicts?limit=7${query}${cursor}`, c.names[node % 3]);
    all.push(...page.conflicts);
    if (!page.cursor) return all;
    expect(page.conflicts).toHaveLength(7);
    cursor = `&cursor=${page.cursor}`;
  }
}

describe("conflicts in a home of two regions that were cut off from each other for a minute", () => {
  it("are all listed, counted and tried with a policy at any node, and the shards are equal within 5 s", () =>
    withHome(1, {}, async (c) => {
      await quarrel(c, KEYS);
      const byKey = await listed(c, "");
      expect(byKey.map(({ key }) => key)).toEqual(["plain", ...KEYS]);
      expect(byKey.every(({ places }) => places[0].siblings.length === 2)).toBe(true);
      const times = (await listed(c, "&order=age&bucket=b")).map(({ openedAt }) => openedAt);
      expect([times.length, times]).toEqual([KEYS.length, [...times].sort()]);
      expect(await read(c, "/v1/conflicts/summary")).toMatchObject({
        open: 31,
        byBucket: { a: 1, b: 30 },
        complete: true,
      });
      const tried = await post(c, "/v1/policies/b/simulate?limit=3", { show: "region-order", regions: ["eu"] });
      expect([tried.open, tried.changes.length]).toEqual([{ conflicts: 30, changes: 30, complete: true }, 3]);
    }));

  it("are shown, settled and undone by their ids at a node that holds no shard, one by one or by a rule", () =>
    withHome(2, {}, async (c) => {
      await quarrel(c, KEYS.slice(0, 10));
      const id = (await c.request("ap1", { method: "GET", path: "/v1/kv/b/k00" })).headers.get("starling-conflict");
      expect(id).toMatch(/^west\.\d~c/);
      expect(await read(c, `/v1/conflicts/${id}`)).toMatchObject({ id, key: "k00" });
      expect(await post(c, `/v1/conflicts/${id}/resolve`, { value: "both" })).toMatchObject({ settled: true });
      await settled(c);
      expect(await everywhere(c, "k00")).toEqual(["both", "both", "both"]);
      expect((await read(c, "/v1/explain/b/k00")).journal).toMatchObject([{ before: id, id: null }, { id }]);
      expect(await post(c, `/v1/conflicts/${id}/undo`, {})).toMatchObject({ undone: id, values: 2 });
      const all = await post(c, "/v1/conflicts/resolve", { take: "shown" });
      expect([all.settled.length, all.left]).toEqual([11, []]);
      await settled(c);
      expect(await listed(c, "")).toEqual([]);
    }));

  it("are looked up in each holder's own journal, even if that holder's disk is slow", () =>
    withHome(2, {}, async (c) => {
      await quarrel(c, ["k"]);
      const id = (await c.request("ap1", { method: "GET", path: "/v1/kv/b/k" })).headers.get("starling-conflict");
      await post(c, `/v1/conflicts/${id}/resolve`, { value: "both" });
      await settled(c);
      const shard = runningAt(c, "ap1").placement.shardOf({ bucket: "b", key: "k" });
      const replicaAt = (node: string) => present(heldAt(c, node, shard), "it is a holder").replica;
      // As if eu1 had received the resolution before the values.
      vi.spyOn(replicaAt("eu1"), "journal").mockImplementation(async function* () {});
      vi.spyOn(replicaAt("us1"), "degradation", "get").mockReturnValue("disk-slow");
      expect(await read(c, `/v1/conflicts/${id}/settled`)).toMatchObject({ id, values: 2 });
      const undone = await sendJson(c, "ap1", "POST", `/v1/conflicts/${id}/undo`, {});
      expect([undone.status, undone.headers.get("starling-node")]).toEqual([200, "us1"]);
      expect(undone.headers.has("starling-session")).toBe(true);
    }));

  it("are summed up in the order of their buckets, whichever shard has them", () =>
    withHome(6, {}, async (c) => {
      c.cutRegion("eu");
      const buckets = ["b1", "b2", "b3", "b4", "b5", "b6"];
      for (const node of ["eu1", "us1"])
        for (const bucket of buckets) await sendJson(c, node, "PUT", `/v1/kv/${bucket}/k`, node);
      c.heal();
      await settled(c);
      expect((await read(c, "/v1/conflicts/summary")).groups.map(({ bucket }: Json) => bucket)).toEqual(buckets);
    }));

  it("are told as they open, to a reader outside", () =>
    withHome(3, {}, async (c) => {
      const { body } = await c.request(
        "ap1",
        { method: "GET", path: "/v1/conflicts/events?bucket=b" },
        { timeoutMs: 600_000 },
      );
      const reader = body?.getReader();
      const next = async (): Promise<string> => new TextDecoder().decode((await reader?.read())?.value);
      expect(await next()).toBe('event: open\ndata: {"open":0}\n\n');
      await quarrel(c, ["k"]);
      let text = "";
      while (!text.includes("event: opened")) text += await next();
      expect(text).toMatch(/"key":"k","before":null,"id":"west\.\d~c/);
      await reader?.cancel();
    }));

  it("don't hide those that can be reached: the list names the shards that it lacks", () =>
    withHome(4, {}, async (c) => {
      await quarrel(c, ["k"]);
      c.cutRegion("ap");
      const page = await read(c, "/v1/conflicts");
      expect([page.conflicts.length, page.missing]).toEqual([1, ["west.0", "west.1", "west.2", "west.3"]]);
      expect((await c.request("ap1", { method: "GET", path: "/v1/conflicts?bucket=b" })).status).toBe(503);
    }));

  it("stay inside a home that refuses other regions, and the list says so", () =>
    withHome(5, { outside: "refuse" }, async (c) => {
      await quarrel(c, ["k"]);
      expect(await read(c, "/v1/conflicts")).toMatchObject({ conflicts: [{ key: "plain" }], elsewhere: ["west"] });
      expect((await read(c, "/v1/conflicts", "eu1")).conflicts).toHaveLength(2);
    }));
});

import { describe, expect, it } from "vitest";
import type { Json } from "../../api/http/harness.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { foldersAt, founded, newestState, nodesIn, sendJson, setHome, settled } from "../../sim/homes.ts";
import { del, get, put } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";

const EU = { buckets: ["b"], regions: { eu: 2 }, shards: 2 };
const BOTH_READY = { ready: ["eu1", "eu2"] };

function withNodes(seed: number, run: (c: SimCluster) => Promise<void>): Promise<void> {
  const begun = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await run(c);
  };
  return inCluster(seed, begun, { nodes: nodesIn({ us: 1, eu: 2 }) });
}

async function ask(c: SimCluster, method: string, path: string, body?: unknown): Promise<[number, Json]> {
  const response = await (body ? sendJson(c, "us1", method, path, body) : c.request("us1", { method, path }));
  const text = await response.text();
  return [response.status, text.startsWith("{") ? JSON.parse(text) : text];
}

describe("PUT /cluster/homes", () => {
  it("answers when the next write at any node goes to the new home", () =>
    withNodes(1, async (c) => {
      expect(await ask(c, "PUT", "/cluster/homes/eu", EU)).toMatchObject([
        200,
        { home: "eu", shards: 2, waitingFor: [] },
      ]);
      for (const node of c.names) expect((await put(c, node, node, 1, "?w=all")).status).toBe(204);
      for (const node of c.names) expect(await c.replica(node).buckets()).toEqual([]);
      // Holders report their readiness every five heartbeats.
      await c.kernel.sleep(30_000);
      for (const node of c.names)
        expect(await c.getJson(node, "/cluster/homes/eu")).toMatchObject({ holders: [BOTH_READY, BOTH_READY] });
    }));

  it("names what is wrong, and changes nothing", () =>
    withNodes(2, async (c) => {
      await setHome(c, "eu", EU);
      await sendJson(c, "eu1", "PUT", "/v1/kv/old-orders/k?w=all", 1);
      await put(c, "eu1", "k", 1);
      const { homes } = newestState(c);
      const refusals: [string, object, number, RegExp][] = [
        ["x", { regions: { mars: 1 } }, 409, /no active node is in region mars; the regions are eu, us/],
        ["x", { regions: { eu: 3 } }, 409, /region eu has 2 active nodes/],
        ["x", { buckets: ["x"] }, 400, /no such home yet.*name the regions/],
        ["x", { regions: { eu: 1 }, shards: 12 }, 400, /power of two/],
        ["x", { regions: { us: 1 }, shards: 256 }, 409, /us1 would hold more than 128 shards/],
        ["everywhere", { regions: { eu: 1 } }, 400, /buckets without a home/],
        ["x", { regions: { eu: 1 }, buckets: ["b"] }, 409, /home eu has the buckets that begin with b/],
        ["x", { regions: { eu: 1 }, buckets: ["old-"] }, 409, /starling move old-orders --to x/],
        ["eu", { buckets: [] }, 409, /starling move b --to everywhere/],
        ["eu", { together: "/" }, 409, /can't change/],
      ];
      for (const [home, body, status, detail] of refusals)
        expect(await ask(c, "PUT", `/cluster/homes/${home}`, body)).toMatchObject([
          status,
          { detail: expect.stringMatching(detail) },
        ]);
      expect(newestState(c).homes).toEqual(homes);
    }));

  it("is refused while a member is away, because that member would go on writing these buckets everywhere", () =>
    withNodes(3, async (c) => {
      c.crash("eu2");
      await c.kernel.sleep(10_000);
      expect(await ask(c, "PUT", "/cluster/homes/eu", EU)).toMatchObject([
        503,
        { type: "member-away", nodes: ["eu2"] },
      ]);
    }));
});

it("a home is removed only when it is empty, and its folders go with it", () =>
  withNodes(4, async (c) => {
    await setHome(c, "eu", EU);
    await put(c, "us1", "k", 1, "?w=all");
    expect(await ask(c, "DELETE", "/cluster/homes/eu")).toMatchObject([409, { buckets: ["b"] }]);
    await del(c, "us1", "k");
    await settled(c);
    expect((await ask(c, "DELETE", "/cluster/homes/eu"))[0]).toBe(204);
    await c.until(() => c.names.every((node) => foldersAt(c, node).length === 0), 30_000, "no folder is left");
    await setHome(c, "eu", EU);
    expect([(await put(c, "us1", "k", 2)).status, await get(c, "us1", "k")]).toEqual([204, 2]);
  }));

it("status, health and metrics of a node outside count the home's records, and tell of a lost holder", () =>
  withNodes(5, async (c) => {
    await setHome(c, "eu", EU);
    for (const key of ["a", "b", "c"]) await put(c, "us1", key, 1);
    await c.kernel.sleep(15_000);
    expect((await ask(c, "GET", "/cluster/status"))[1]).toMatchObject({
      state: "healthy",
      records: 3,
      converged: true,
    });
    expect((await ask(c, "GET", "/v1/partitions?shard=eu.1"))[1].partitions[0].owners).toEqual(["eu1", "eu2"]);
    expect(await (await c.request("eu1", { method: "GET", path: "/metrics" })).text()).toMatch(/^starling_records 3$/m);
    c.crash("eu2");
    await c.kernel.sleep(30_000);
    const [, { checks, converged }] = await ask(c, "GET", "/cluster/status");
    expect([converged, checks.find(({ name }: Json) => name === "homes").detail]).toEqual([
      false,
      expect.stringContaining("too few holders are ready for eu.0, eu.1"),
    ]);
    expect((await ask(c, "GET", "/metrics"))[1]).toMatch(/^starling_shards_short_of_copies 2$/m);
  }));

it("the load shows a hot key with its shard, and reads by load spread it over the holders", () =>
  withNodes(6, async (c) => {
    await setHome(c, "eu", EU);
    await put(c, "us1", "hot", 1, "?w=all");
    const answeredBy = async (): Promise<Set<string | null>> => {
      const nodes = new Set<string | null>();
      for (let round = 0; round < 60; round++) {
        const keys = ["hot", "hot", "hot", `cold${round}`];
        const answers = await Promise.all(
          keys.map((key) => c.request("us1", { method: "GET", path: `/v1/kv/b/${key}` })),
        );
        nodes.add(answers[0]?.headers.get("starling-node") ?? null);
        await c.kernel.sleep(200);
      }
      return nodes;
    };
    expect((await answeredBy()).size).toBe(1);
    const [, { shards, hotKeys }] = await ask(c, "GET", "/cluster/load");
    expect(hotKeys).toMatchObject([{ path: "b/hot", shard: shards[0].shard }]);
    expect(await ask(c, "PUT", "/cluster/routing", { reads: "by-load" })).toMatchObject([200, { reads: "by-load" }]);
    expect([...(await answeredBy())].sort()).toEqual(["eu1", "eu2"]);
  }));

it("a holder that has failed is not asked while it is away, so later requests don't wait for it", () =>
  withNodes(7, async (c) => {
    await setHome(c, "eu", EU);
    const first = (await put(c, "us1", "k", 1, "?w=all")).headers.get("starling-node") ?? "";
    c.crash(first, "machine");
    expect(await get(c, "us1", "k")).toBe(1);
    for (let round = 0; round < 10; round++) {
      await c.kernel.sleep(30_000);
      const beganMs = c.kernel.nowMs;
      expect([await get(c, "us1", "k"), c.kernel.nowMs - beganMs < 1_000]).toEqual([1, true]);
    }
  }));

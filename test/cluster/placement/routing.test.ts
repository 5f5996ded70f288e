import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { connect, type Options } from "../../../src/client/index.ts";
import { shardIn } from "../../../src/cluster/placement/shard-map.ts";
import type { HomeSettings } from "../../../src/core/metadata/homes.ts";
import { WRITE_ORDER_MS } from "../../../src/db/consistency/write-order.ts";
import { present } from "../../../src/kernel/assert.ts";
import { bearer, type SimCluster } from "../../sim/cluster.ts";
import { newestState, nodesIn, setHome, setSecretHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { clientAt, holdersOfKey, numbered, OUTSIDE, puts, type Reply, withHome } from "./records-kit.ts";

// Token-aware routing at whole nodes: the shard map, the hashes by which stored keys lie, and the order of one session's writes.

const SECRET: HomeSettings = {
  buckets: ["old"],
  regions: [{ region: "eu", copies: 1 }],
  shards: 16,
  outside: "send-on",
  together: null,
};

/** As the build of 09f2954 computes them. */
const OLD_SHARDS = ["15,13,7,9,7,10", "5,12,5,11,8,6"];

test("neither hash may change, because stored keys lie where it put them", () => {
  const hashing = {
    sha256: (bytes: Uint8Array) => createHash("sha256").update(bytes).digest(),
    salt: new Uint8Array(16),
  };
  const shardsBy = (more: object): string => {
    const home = { ...SECRET, home: "eu", version: 1, first: 1, holders: [], ...more };
    return ["a", "b", "a/1", "größe", "k5", "k6"]
      .map((key) => shardIn(home, hashing, { bucket: "b", key }).index)
      .join();
  };
  expect([shardsBy({}), shardsBy({ together: "/" })]).toEqual(OLD_SHARDS);
  expect([shardsBy({ publicHash: true }), shardsBy({ publicHash: true, together: "/" })]).toMatchInlineSnapshot(`
    [
      "10,6,12,2,13,5",
      "6,13,6,15,0,15",
    ]
  `);
});

// The client library uses the machine's clock and chance, so it can't run inside a simulation. It gets what the nodes have answered there.
const GROUPINGS = [{ together: null }, { together: "/" }, { together: "/", segment: 2 }];
test.each(GROUPINGS)("the client library learns to ask holders, with %j", async (grouping) => {
  const keys = numbered(20, "ü").map((one, at) => (at % 4 === 0 ? one : `${one}/x${at}`));
  const replies = new Map<string, Reply>();
  const holders = new Map<string, readonly string[]>();
  const nodes = ["eu1", "eu2", "eu3", "eu4"];
  const record = async (c: SimCluster): Promise<void> => {
    for (const key of keys) holders.set(key, holdersOfKey(c, key));
    for (const node of nodes) {
      const ask = clientAt(c, node);
      replies.set(`${node} PUT`, await ask("PUT /v1/kv/homed/k", 1));
      for (const path of ["/health/ready", "/v1/buckets/homed/shards", "/v1/kv/homed/k"])
        replies.set(`${node} ${path}`, await ask(`GET ${path}`));
    }
  };
  await withHome(1, { regions: { eu: 2 }, ...grouping }, record, { nodes: nodesIn({ eu: 4 }) });

  let asked = "";
  const send: NonNullable<Options["fetch"]> = async (url, init) => {
    const { host, pathname } = new URL(String(url));
    const isOfKey = pathname.startsWith("/v1/kv/");
    if (isOfKey) asked = host;
    const name = init?.method === "PUT" ? "PUT" : isOfKey ? "/v1/kv/homed/k" : pathname;
    const { text, status, headers } = present(replies.get(`${host} ${name}`), "it was recorded");
    return new Response(text || null, { status, headers: [...headers] });
  };
  const homed = connect({ nodes: nodes.map((name) => `http://${name}`), fetch: send }).bucket("homed");
  const askedAmiss = async (): Promise<string[]> => {
    const amiss: string[] = [];
    for (const key of keys)
      for (const call of [() => homed.at(key).set(1), () => homed.at(key).get()]) {
        await call();
        if (!holders.get(key)?.includes(asked)) amiss.push(key);
      }
    return amiss;
  };
  expect(await askedAmiss()).not.toEqual([]);
  await expect.poll(askedAmiss).toEqual([]);
});

test("a bucket moves from the secret hash to the public one and back", () =>
  withHome(5, {}, async (c) => {
    await setSecretHome(c, "old", { ...SECRET, shards: 4 });
    const [ask, keys] = [clientAt(c, OUTSIDE), numbered(24)];
    await ask("POST /v1/batch", { items: puts("old", keys) });
    for (const to of ["eu", "old"]) {
      await moved(c, "eu1", to, "old");
      const reads = await Promise.all(keys.map((key) => ask(`GET /v1/kv/old/${key}`)));
      expect(reads.map(({ json }) => json)).toEqual(keys);
      expect(reads.map(({ headers }) => headers.has("starling-shard-map"))).toEqual(keys.map(() => to === "eu"));
    }
  }));

test("a home of an earlier level keeps the secret hash through a change, and has no map, like a home of one shard", () =>
  withHome(2, {}, async (c) => {
    await setSecretHome(c, "old", { ...SECRET, shards: 2 });
    await setHome(c, "old", { buckets: ["old", "older"] });
    await setHome(c, "one", { buckets: ["one"], regions: { eu: 1 }, shards: 1 });
    await setHome(c, "eu", { buckets: ["homed", "more"] });
    expect([...newestState(c).homes.values()].filter((one) => one.publicHash).map(({ home }) => home)).toEqual(["eu"]);
    const ask = clientAt(c, OUTSIDE);
    for (const bucket of ["old", "one", "plain"]) {
      expect((await ask(`PUT /v1/kv/${bucket}/k`, 1)).headers.has("starling-shard-map")).toBe(false);
      expect((await ask(`GET /v1/buckets/${bucket}/shards`)).json).toMatchObject({ seed: null, shards: [] });
    }
  }));

test("the map is for those who may read or write some key of the bucket", () => {
  const run = async (c: SimCluster): Promise<void> => {
    const ask = clientAt(c, "eu1");
    const grants = [
      { verb: "read", bucketPrefix: "homed" },
      { verb: "write", bucketPrefix: "homed", keyPattern: "dir/" },
      { verb: "write", bucketPrefix: "other" },
    ];
    const hasShards: boolean[] = [];
    for (const [i, grant] of grants.entries()) {
      await ask(`PUT /v1/roles/r${i}`, { grants: [grant] });
      const { secret } = (await ask("POST /v1/tokens", { roles: [`r${i}`] })).json;
      await c.kernel.sleep(1_000);
      const { json } = await ask("GET /v1/buckets/homed/shards", undefined, bearer(secret));
      hasShards.push(json.shards.length > 0 || json.seed !== null);
    }
    expect(hasShards).toEqual([true, true, false]);
  };
  return withHome(3, {}, run, { secured: true });
});

test("a delete or an import at another holder follows its session's write, but waits only a moment during a cut", () =>
  withHome(4, { regions: { eu: 1, us: 1 } }, async (c) => {
    const [near, far] = [clientAt(c, "eu1"), clientAt(c, OUTSIDE)];
    const items = [{ action: "delete", bucket: "homed", key: "k" }];
    const written = async () => ({
      "starling-session": (await near("PUT /v1/kv/homed/k?w=node", 1)).headers.get("starling-session") ?? "",
    });
    const deletes = [
      ["DELETE /v1/kv/homed/k"],
      ["POST /v1/batch?atomic", { items }],
      ["DELETE /v1/kv/homed?prefix=k"],
    ] as const;
    for (const [request, body] of deletes) {
      expect((await far(request, body, await written())).status).toBeLessThan(300);
      await c.kernel.sleep(10_000);
      expect((await near("GET /v1/kv/homed/k")).status).toBe(404);
    }
    await far("POST /v1/import", { bucket: "homed", key: "k", value: 3 }, await written());
    await c.kernel.sleep(10_000);
    expect((await near("GET /v1/kv/homed/k?view=record")).json.siblings).toMatchObject([{ value: 3 }]);
    c.cutRegion("us");
    const [session, beganMs] = [await written(), c.kernel.nowMs];
    expect((await far("PUT /v1/kv/homed/k", 2, session)).status).toBe(204);
    expect(c.kernel.nowMs - beganMs).toBeGreaterThanOrEqual(WRITE_ORDER_MS);
    expect(c.kernel.nowMs - beganMs).toBeLessThan(2 * WRITE_ORDER_MS);
  }));

test("without a home, a delete follows its session's write, also at a node that has just started, and waits for nothing in a cut", () =>
  withHome(5, {}, async (c) => {
    const [near, far] = [clientAt(c, "eu1"), clientAt(c, OUTSIDE)];
    const written = async () => ({
      "starling-session": (await near("PUT /v1/kv/loose/k?w=node", 1)).headers.get("starling-session") ?? "",
    });
    const isDeleted = async (session: Record<string, string>): Promise<boolean> => {
      while ((await far("DELETE /v1/kv/loose/k", undefined, session).catch(() => null))?.status !== 204)
        await c.kernel.sleep(5);
      await c.kernel.sleep(10_000);
      return (await near("GET /v1/kv/loose/k")).status === 404;
    };
    expect(await isDeleted(await written())).toBe(true);
    c.crash(OUTSIDE);
    const beforeStart = await written();
    c.start(OUTSIDE);
    expect(await isDeleted(beforeStart)).toBe(true);
    c.cutRegion("us");
    await c.kernel.sleep(30_000);
    const [session, beganMs] = [await written(), c.kernel.nowMs];
    expect((await far("PUT /v1/kv/loose/k", 2, session)).status).toBe(204);
    expect(c.kernel.nowMs - beganMs).toBeLessThan(WRITE_ORDER_MS);
  }));

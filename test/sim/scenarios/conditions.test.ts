import { describe, expect, it } from "vitest";
import * as Y from "yjs";
import { COUNTER_CELLS_MAX } from "../../../src/db/tokens/revision.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { damageRow } from "../../../src/storage/memory/store.ts";
import { inCluster, startOne } from "../../cluster/control-plane/clusters.ts";
import type { LogLine, SimCluster, SimClusterOptions } from "../cluster.ts";
import { founded, nodesIn, sendJson, setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import { allReady, del, get, ops, put } from "./kit.ts";

// `If-Match` asks whether a client has changed the record. What nodes do among themselves is no such change.

const field = (name: string, ...list: object[]): object => ({ op: "update", field: name, ops: list });
const BOUND = { op: "bound", value: 9, min: 0, max: 20 };
const KINDS: Readonly<Record<string, readonly object[]>> = {
  counter: [{ op: "increment", by: 5 }],
  bounded: [BOUND],
  set: [{ op: "add", elements: ["x", "y"] }],
  large: [{ op: "add", elements: Array.from({ length: 2_000 }, (_, i) => i) }],
  flag: [{ op: "enable" }],
  map: [field("price", { op: "assign", value: 24 }), field("stock", BOUND), field("views", { op: "increment" })],
};
const KEYS = ["register", ...Object.keys(KINDS)];

async function writeEachKind(c: SimCluster, node: string): Promise<void> {
  expect((await put(c, node, "register", 1, "?ttl=1h")).status).toBe(204);
  for (const [key, list] of Object.entries(KINDS)) expect((await ops(c, node, key, [...list])).status).toBe(200);
  if (c.names.every((name) => c.member(name).running)) await c.converged();
}

async function tagAt(c: SimCluster, node: string, key: string, query = ""): Promise<string> {
  const response = await c.request(node, { method: "GET", path: `/v1/kv/b/${key}${query}` });
  await response.text();
  return present(response.headers.get("etag"), `${key} has a tag`);
}

async function tagsAt(c: SimCluster, node: string, keys: readonly string[] = KEYS): Promise<Map<string, string>> {
  return new Map(await Promise.all(keys.map(async (key) => [key, await tagAt(c, node, key)] as const)));
}

/** Whether the condition holds. The write has seen nothing, so it removes nothing. */
async function holds(c: SimCluster, node: string, key: string, tag: string): Promise<boolean> {
  const { status } = await del(c, node, key, { "if-match": tag, "starling-seen": "none" });
  expect([204, 412]).toContain(status);
  return status === 204;
}

/** Each node and key at which the condition fails. */
async function failing(c: SimCluster, tags: ReadonlyMap<string, string>): Promise<string[]> {
  const failed: string[] = [];
  for (const node of c.names)
    for (const [key, tag] of tags) if (!(await holds(c, node, key, tag))) failed.push(`${node} ${key}`);
  return failed;
}

function scenario(run: (c: SimCluster) => Promise<void>, options: Omit<SimClusterOptions, "seed"> = {}) {
  const ready = async (c: SimCluster): Promise<void> => {
    await allReady(c);
    await run(c);
  };
  return () => inCluster(3, ready, options);
}

const shortHistory = (config: Config): Config => ({
  ...config,
  replication: { ...config.replication, historyMs: 2_000 },
});

const lines: LogLine[] = [];
const logged = { config: shortHistory, onLog: (line: LogLine) => void lines.push(line) };
const hasLogged = (c: SimCluster, name: string): Promise<void> =>
  c.until(() => lines.some(({ event }) => event === name), 60_000, name);

describe("a condition holds after", () => {
  it(
    "nodes have passed on shares of a counter with bounds",
    scenario(async (c) => {
      const tags = new Map<string, string>();
      for (const key of ["bounded", "map"])
        tags.set(key, (await ops(c, "eu", key, [...(KINDS[key] ?? [])], "?w=all")).headers.get("etag") ?? "");
      await c.kernel.sleep(3_000);
      // The refused sale gathers the shares at its node.
      expect((await ops(c, "us", "bounded", [{ op: "take", by: 10 }])).status).toBe(409);
      await c.converged();
      for (const [key, tag] of tags) expect(await tagAt(c, "ap", key)).not.toBe(tag);
      expect(await failing(c, tags)).toEqual([]);
      const ruledOut = await del(c, "us", "map", { "if-none-match": tags.get("map") ?? "" });
      expect(ruledOut.status).toBe(412);
      expect((await del(c, "us", "map", { "if-match": tags.get("map") ?? "" })).status).toBe(204);
      expect(await get(c, "us", "map")).toBe(404);
    }),
  );

  it(
    "a document was folded",
    scenario(async (c) => {
      const doc = new Y.Doc();
      doc.clientID = 1;
      for (let edit = 0; edit < 100; edit++) {
        const before = Y.encodeStateVector(doc);
        doc.getText("text").insert(0, "word ");
        const body = Uint8Array.from(Y.encodeStateAsUpdate(doc, before));
        const headers = { "content-type": "application/vnd.yjs.update" };
        await c.request("eu", { method: "POST", path: "/v1/documents/b/doc", headers, body });
      }
      const tags = await tagsAt(c, "eu", ["doc"]);
      const parts = async (): Promise<number> =>
        (await c.replica("eu").documents.read({ bucket: "b", key: "doc" })).parts.length;
      const unfolded = await parts();
      await c.kernel.sleep(15_000);
      expect(await parts()).toBeLessThan(unfolded);
      expect(await failing(c, tags)).toEqual([]);
    }, logged),
  );

  it(
    "the run that wrote the record has ended",
    scenario(async (c) => {
      await writeEachKind(c, "eu");
      const tags = await tagsAt(c, "eu");
      c.crash("eu");
      await startOne(c, "eu");
      await put(c, "eu", "other", 1);
      const hasEnded = (node: string): boolean => c.replica(node).owners.endedRuns.agreedOf("eu") !== undefined;
      await c.until(() => c.names.every(hasEnded), 120_000, "the first run of eu has ended");
      expect(await failing(c, tags)).toEqual([]);
    }),
  );

  it(
    "a repair, and after a node has caught up by a copy",
    scenario(async (c) => {
      c.crash("ap");
      await writeEachKind(c, "eu");
      const tags = await tagsAt(c, "eu");
      await c.until(() => ["eu", "us"].every((node) => c.image(node)?.log.length === 0), 60_000, "the logs are cut");
      await startOne(c, "ap");
      await hasLogged(c, "catch-up.adopted");
      await c.converged();
      c.crash("us");
      c.restoreImage("us", damageRow(present(c.image("us"), "it has a disk"), "b", "map", "flip"));
      await startOne(c, "us");
      await c.replica("us").read({ bucket: "b", key: "map" });
      await c.converged();
      expect(await failing(c, tags)).toEqual([]);
    }, logged),
  );

  it("its bucket has moved into a home, and back", () =>
    inCluster(
      3,
      async (c) => {
        await founded(c);
        await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 2 }, shards: 2 });
        await writeEachKind(c, "us1");
        await ops(c, "eu1", "counter", [{ op: "reset" }, { op: "increment" }]);
        await ops(c, "eu1", "bounded", [{ op: "take" }]);
        await ops(c, "eu1", "set", [{ op: "add", elements: ["z"] }]);
        c.cutRegion("us");
        for (const node of ["us1", "eu1"]) await put(c, node, "siblings", node);
        c.heal();
        await c.converged();
        const tags = await tagsAt(c, "us1", [...KEYS, "siblings"]);
        for (const home of ["eu", "everywhere"]) {
          await moved(c, "us1", home);
          expect(await failing(c, tags)).toEqual([]);
        }
        await put(c, "us1", "register", 1);
        expect(await holds(c, "us1", "register", tags.get("register") ?? "")).toBe(false);
      },
      { nodes: nodesIn({ us: 1, eu: 2 }) },
    ));

  it(
    "the copies of a repeated request have met",
    scenario(async (c) => {
      const map = [field("price", { op: "assign", value: 24 }), field("views", { op: "increment" })];
      const requests = { counter: KINDS.counter ?? [], set: KINDS.set ?? [], map };
      const keys = ["register", ...Object.keys(requests)];
      await ops(c, "us", "counter", [{ op: "increment" }], "?w=all");
      c.cutRegion("eu");
      const sides: Map<string, string>[] = [];
      for (const node of ["eu", "us"]) {
        await put(c, node, "register", 1, "?ttl=1h", { "idempotency-key": "register" });
        for (const [key, list] of Object.entries(requests))
          await ops(c, node, key, [...list], "", { "idempotency-key": key });
        sides.push(await tagsAt(c, node, keys));
      }
      c.heal();
      await c.converged();
      await c.kernel.sleep(5_000);
      expect(await get(c, "ap", "counter")).toBe(6);
      for (const tags of sides) expect(await failing(c, tags)).toEqual([]);
      await ops(c, "us", "counter", [{ op: "increment" }, { op: "decrement" }]);
      for (const tags of sides) expect(await holds(c, "us", "counter", tags.get("counter") ?? "")).toBe(false);
    }),
  );

  it(
    "its bucket was encrypted",
    scenario(
      async (c) => {
        await writeEachKind(c, "eu");
        const tags = await tagsAt(c, "eu");
        expect((await c.request("eu", { method: "PUT", path: "/v1/buckets/b/key" })).status).toBeLessThan(300);
        await c.kernel.sleep(20_000);
        expect(await c.getJson("eu", "/v1/buckets/b/key")).toMatchObject({
          nodes: c.names.map(() => ({ state: "encrypted" })),
        });
        expect(await failing(c, tags)).toEqual([]);
      },
      {
        config: shortHistory,
        wrappingKeys: () => ({ find: async () => [new Uint8Array(32).fill(7)], destroy: async () => null }),
      },
    ),
  );

  it(
    "an ended hold was swept, unless that has changed the counter's number",
    scenario(async (c) => {
      await ops(c, "eu", "bounded", [BOUND], "?w=all");
      await c.kernel.sleep(3_000);
      const take = { op: "take", counter: { bucket: "b", key: "bounded" }, by: 2 };
      expect((await sendJson(c, "eu", "POST", "/v1/holds/b/cart?ttl=5s", take)).status).toBeLessThan(300);
      const whileHeld = await tagAt(c, "eu", "bounded");
      for (let tries = 0; (await get(c, "eu", "bounded")) === 7 && tries < 6_000; tries++) await c.kernel.sleep(10);
      const tags = await tagsAt(c, "eu", ["bounded"]);
      await c.kernel.sleep(70_000);
      expect(await get(c, "eu", "bounded")).toBe(9);
      expect(await failing(c, tags)).toEqual([]);
      expect(await holds(c, "eu", "bounded", whileHeld)).toBe(false);
      expect((await put(c, "us", "cart", 1, "", { "if-none-match": "*" })).status).toBe(204);
    }),
  );
});

describe("a condition fails after", () => {
  const SAME_VALUE: Readonly<Record<string, readonly (readonly object[])[]>> = {
    counter: [
      [{ op: "increment" }, { op: "decrement" }],
      [{ op: "reset" }, { op: "increment", by: 5 }],
    ],
    bounded: [[{ op: "take" }, { op: "giveBack" }]],
    set: [[{ op: "add", elements: ["x"] }]],
    large: [[{ op: "add", elements: [7] }]],
    flag: [[{ op: "enable" }]],
    map: [[field("price", { op: "assign", value: 24 })], [field("stock", { op: "take" }, { op: "giveBack" })]],
  };

  it(
    "each write of a client, also if the value is the same again",
    scenario(async (c) => {
      await writeEachKind(c, "eu");
      await c.kernel.sleep(3_000);
      for (const [key, writes] of Object.entries(SAME_VALUE))
        for (const list of writes) {
          const [tag, value] = [await tagAt(c, "us", key), await get(c, "us", key)];
          expect((await ops(c, "us", key, [...list])).status).toBe(200);
          expect([key, await get(c, "us", key), await holds(c, "us", key, tag)]).toEqual([key, value, false]);
        }
      await c.converged();
      const tags = await tagsAt(c, "eu");
      for (const key of KEYS) await del(c, "eu", key);
      await writeEachKind(c, "eu");
      expect(await failing(c, tags)).toHaveLength(KEYS.length * c.names.length);
    }),
  );

  it(
    "an earlier write with the same effect has arrived from behind a cut",
    scenario(async (c) => {
      await writeEachKind(c, "eu");
      await c.kernel.sleep(3_000);
      c.cutRegion("eu");
      for (const node of ["us", "eu"])
        for (const [key, [list = []]] of Object.entries(SAME_VALUE)) await ops(c, node, key, [...list]);
      const tags = await tagsAt(c, "eu", Object.keys(SAME_VALUE));
      c.heal();
      await c.converged();
      expect(await failing(c, tags)).toHaveLength(tags.size * c.names.length);
    }),
  );

  it(
    "a policy has settled a conflict with a value that the writer has not seen",
    scenario(async (c) => {
      await sendJson(c, "eu", "PUT", "/v1/policies/b", { show: "union", settle: true });
      await c.kernel.sleep(3_000);
      c.cutRegion("eu");
      await put(c, "us", "list", ["us"]);
      await put(c, "eu", "list", ["eu"]);
      const tags = await tagsAt(c, "eu", ["list"]);
      c.heal();
      await c.converged();
      await c.kernel.sleep(10_000);
      expect((await c.replica("eu").read({ bucket: "b", key: "list" })).row.cells.size).toBe(1);
      expect(await failing(c, tags)).toHaveLength(c.names.length);
    }),
  );
});

it(
  "tags of earlier releases stay valid, and caches get each view again when its dots have changed",
  scenario(async (c) => {
    const first = (await ops(c, "eu", "bounded", [BOUND])).headers.get("etag") ?? "";
    await c.kernel.sleep(3_000);
    const read = async (tag: string): Promise<number> =>
      (await c.request("eu", { method: "GET", path: "/v1/kv/b/bounded", headers: { "if-none-match": tag } })).status;
    const tag = await tagAt(c, "eu", "bounded");
    // Earlier releases made the part before the dash, and accept whatever follows a dash.
    const earlier = tag.replace(/-[0-9a-f]{32}"$/, '"');
    expect(earlier).toMatch(/^"[0-9a-f]{32}\.1"$/);
    expect([await read(first), await read(tag), await read(earlier)]).toEqual([200, 304, 304]);
    for (const one of [earlier, earlier.replace(/"$/, '-record"'), await tagAt(c, "eu", "bounded", "?view=record")])
      expect(await holds(c, "us", "bounded", one)).toBe(true);
    const batch = await sendJson(c, "eu", "POST", "/v1/batch", {
      items: [{ action: "get", bucket: "b", key: "bounded" }],
    });
    expect(await batch.json()).toMatchObject({ results: [{ etag: tag }] });
  }),
);

it(
  "a record with more counters than a revision covers has a tag that follows its dots",
  scenario(async (c) => {
    const count = (i: number): object => field(`n${i}`, { op: "increment" });
    await ops(
      c,
      "eu",
      "many",
      Array.from({ length: COUNTER_CELLS_MAX }, (_, i) => count(i)),
    );
    const revised = await tagAt(c, "eu", "many");
    await ops(c, "eu", "many", [count(COUNTER_CELLS_MAX)]);
    const plain = await tagAt(c, "eu", "many");
    expect([revised.includes("-"), plain.includes("-")]).toEqual([true, false]);
    expect([await holds(c, "eu", "many", revised), await holds(c, "eu", "many", plain)]).toEqual([false, true]);
  }),
);

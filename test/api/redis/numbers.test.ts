import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { MemoryStore } from "../../../src/storage/memory/store.ts";
import { commitOf } from "../../../src/storage/store.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { connect, withRedis } from "./cluster.ts";
import type { Value } from "./resp.ts";
import { expectReplies } from "./script.ts";

// Concurrent commands can store one number in several layouts. All readers must agree with Redis clients about it.

/** Runs the commands one after the other, each at its node, while no node hears of the others. */
async function concurrently(c: SimCluster, ...steps: (readonly [node: string, commands: string])[]): Promise<void> {
  await c.converged();
  for (const region of ["us", "ap"]) c.cutRegion(region);
  for (const [node, commands] of steps) {
    const replies = await (await connect(c, node)).pipeline(...commands.split("; "));
    expect(replies.filter((reply) => /^-[A-Z]/.test(String(reply)))).toEqual([]);
    await c.kernel.sleep(1_000);
  }
  c.heal();
  await c.converged();
}

async function keysInConflict(c: SimCluster): Promise<string[]> {
  const { conflicts } = (await c.getJson("ap", "/v1/conflicts?bucket=redis")) as { conflicts: { key: string }[] };
  return conflicts.map(({ key }) => key);
}

/** Checks the replies to these reads: now, in an imported export, and after all conflicts are resolved as shown. */
async function expectEverywhere(c: SimCluster, reads: readonly (readonly [string, Value])[]): Promise<void> {
  const [client, http] = [await connect(c, "eu"), clientAt(c, "eu")];
  await expectReplies(client, reads);
  const exported = (await http("GET /v1/export?bucket=redis")).text;
  await http("POST /v1/import", exported.replaceAll('"bucket":"redis"', '"bucket":"redis-db1"'));
  const { conflicts } = (await http("GET /v1/conflicts?bucket=redis")).json as { conflicts: { id: string }[] };
  for (const { id } of conflicts)
    expect((await http(`POST /v1/conflicts/${id}/resolve`, { take: "shown" })).json).toMatchObject({ settled: true });
  await expectReplies(client, [...reads, ["SELECT 1", "+OK"], ...reads]);
}

it("a new counter and a concurrent SET are one number for every reader", () =>
  withRedis(async (c) => {
    await concurrently(
      c,
      ["eu", "INCRBY a 7; SET b 100; HINCRBY h n 7; HSET i n 100"],
      ["us", "SET a 100; INCRBY b 5; HSET h n 100; HINCRBY i n 7"],
      ["ap", "SET b 100; INCRBY b 2"],
    );
    const http = clientAt(c, "ap");
    const [number, hash] = [
      { $count: 7, $value: "100" },
      { "$count:n": 7, n: "100" },
    ];
    for (const [key, value] of Object.entries({ a: number, b: number, h: hash, i: hash })) {
      expect((await http(`GET /v1/kv/redis/${key}`)).json).toEqual(value);
      expect((await http(`GET /v1/kv/redis/${key}?view=record`)).json).toMatchObject({
        conflict: null,
        siblings: [{ type: "map", value }],
      });
      const { types, dots } = (await http(`GET /v1/explain/redis/${key}`)).json;
      expect([types, dots.filter(({ shown }: { shown: boolean }) => !shown)]).toEqual([["map"], []]);
    }
    expect(await keysInConflict(c)).toEqual([]);

    // These would not reach the counter, which is stored in another place.
    const reset = { op: "update", field: "$count", ops: [{ op: "reset" }] };
    expect((await http("POST /v1/ops/redis/a", { ops: [reset] })).json.type).toBe("wrong-type");
    const removal = { op: "removeField", field: "$count:n" };
    expect((await http("POST /v1/ops/redis/h", { ops: [removal] })).json.type).toBe("wrong-type");

    // An import replaces the whole number or nothing.
    const line = { bucket: "redis", key: "a", type: "counter", value: 1 };
    expect((await http("POST /v1/import", JSON.stringify(line))).text).toContain("wrong-type");
    const own = (await http("GET /v1/export?bucket=redis&prefix=b")).text;
    expect((await http("POST /v1/import", own)).text).not.toContain("wrong-type");
    await c.converged();
    await expectEverywhere(c, [
      ["MGET a b", ["107", "107"]],
      ["HGETALL h", ["n", "107"]],
      ["HGETALL i", ["n", "107"]],
    ]);
    await expectReplies(await connect(c, "eu"), [["HINCRBY h n 1; HSET h n 3; HGETALL h", ["n", "3"]]]);
  }));

it("resolving two SETs keeps the increments of a new counter, and a text wins as in GET", () =>
  withRedis(async (c) => {
    await (await connect(c, "eu")).send("SET t 5");
    await concurrently(
      c,
      ["eu", "SET a 50; HSET h n 50; SET t text"],
      ["us", "SET a 100; HSET h n 100"],
      ["ap", "INCRBY a 7; HINCRBY h n 7; INCR t"],
    );
    expect(await keysInConflict(c)).toEqual(["a", "h", "t"]);
    await expectEverywhere(c, [
      ["MGET a t", ["107", "text"]],
      ["HGET h n", "107"],
    ]);
  }));

it("a number and a concurrent hash clash as a text and a hash do", () =>
  withRedis(async (c) => {
    const fields = Array.from({ length: 900 }, (_, n) => `f${n} v`).join(" ");
    await concurrently(
      c,
      ["ap", "SET number 4; HSET late f other"],
      ["eu", `MSET text five number 5; HSET late f v; HSET large ${fields}; HSET large one more`],
      ["us", "HSET text f v; HSET number f v; SET late 5; INCR late; SET large 5"],
    );
    expect(await keysInConflict(c)).toEqual(["large", "late", "number", "text"]);
    for (const node of c.names) expect(await c.replica(node).countConflicts()).toBe(4);
    const http = clientAt(c, "eu");
    expect((await http("GET /v1/kv/redis/number")).json).toEqual({ f: "v" });
    expect((await http("GET /v1/kv/redis/late")).json).toEqual({ $count: 1, $value: "5" });
    await expectEverywhere(c, [
      ["HGETALL text", ["f", "v"]],
      ["HGETALL number", ["f", "v"]],
      ["HLEN number", 1],
      ["MGET late large", ["6", "5"]],
      ["HGET late f", expect.stringMatching(/^-WRONGTYPE/)],
    ]);
  }));

/** Checks that GET, an HTTP read, an export and a resolution all give these strings. */
async function expectStrings(c: SimCluster, strings: Readonly<Record<string, string>>): Promise<void> {
  const reads = Object.entries(strings).map(([key, value]) => [`GET ${key}`, value] as const);
  await expectReplies(await connect(c, "eu"), reads);
  for (const [key, value] of Object.entries(strings)) {
    const { json, text } = await clientAt(c, "ap")(`GET /v1/kv/redis/${key}`);
    expect(json?.$value ? String(Number(json.$value) + (json.$count ?? 0)) : text.trim(), key).toBe(value);
  }
  await expectEverywhere(c, reads);
}

/** Makes `write` at us and, at eu, the commands `before` it and `after` it, while the two don't hear of each other. */
async function around(c: SimCluster, before: string, write: () => Promise<void>, after: string): Promise<void> {
  const client = await connect(c, "eu");
  c.cutRegion("us");
  for (const step of [
    () => client.pipeline(...before.split("; ")),
    write,
    () => client.pipeline(...after.split("; ")),
  ]) {
    await step();
    await c.kernel.sleep(1_000);
  }
  c.heal();
  await c.converged();
}

it("a text wins against a concurrent new counter for every reader", () =>
  withRedis(async (c) => {
    await concurrently(c, ["eu", "SET a text; INCR b"], ["us", "INCR a; SET b text"]);
    expect(await keysInConflict(c)).toEqual(["a", "b"]);
    await expectStrings(c, { a: "text", b: "text" });
  }));

it("a JSON value and a concurrent counter have one winner for every reader", () =>
  withRedis(async (c) => {
    const http = clientAt(c, "us");
    const write = async (): Promise<void> => {
      for (const key of ["a", "b", "c"]) await http(`PUT /v1/kv/redis/${key}`, 100);
      const ops = ["early", "late"].map((field) => ({ op: "update", field, ops: [{ op: "assign", value: 100 }] }));
      await http("POST /v1/ops/redis/h", { ops });
    };
    await around(c, "INCRBY a 7; HINCRBY h early 7", write, "INCRBY b 7; INCRBY c 7; HINCRBY h late 7");
    expect((await http("GET /v1/kv/redis/h")).json).toEqual({ early: 100, late: 7 });
    await expectReplies(await connect(c, "eu"), [
      ["HGETALL h", ["early", "100", "late", "7"]],
      ["INCR c", 8],
    ]);
    await c.converged();
    await expectStrings(c, { a: "100", b: "7", c: "8" });
  }));

it("a bounded counter and a concurrent number have one winner for every reader, which INCR changes", () =>
  withRedis(async (c) => {
    const write = async (): Promise<void> => {
      for (const key of ["a", "b", "c"])
        await clientAt(c, "us")(`POST /v1/ops/redis/${key}`, { ops: [{ op: "bound", value: 10, min: 0 }] });
    };
    await around(c, "SET a 100; INCRBY c 100", write, "SET b 100");
    // Nodes share the bounds after the cut, which makes the bounded counter the latest value, until `$count` is written.
    await c.kernel.sleep(10_000);
    const increment = { op: "update", field: "$count", ops: [{ op: "increment", by: 1 }] };
    await clientAt(c, "eu")("POST /v1/ops/redis/b", { ops: [increment] });
    await expectReplies(await connect(c, "eu"), [
      ["INCR a", 11],
      ["INCR b", 102],
      ["INCR c", 11],
    ]);
    await c.converged();
    expect(await keysInConflict(c)).toEqual(["a", "b", "c"]);
    await expectStrings(c, { a: "11", b: "102", c: "11" });
  }));

it("the increments of a deleted number don't hide the hash that took its place", () =>
  withRedis(async (c) => {
    await (await connect(c, "eu")).send("MSET a 5 b 5");
    await concurrently(c, ["eu", "DEL a b; HSET a f v; HINCRBY b n 2"], ["us", "INCR a; INCR b"]);
    expect((await clientAt(c, "ap")("GET /v1/kv/redis/a")).json).toEqual({ f: "v" });
    expect(await keysInConflict(c)).toEqual(["a"]);
    await expectEverywhere(c, [
      ["HGETALL a", ["f", "v"]],
      ["HGETALL b", ["n", "2"]],
    ]);
  }));

it("maps of HTTP clients keep a field $value, and their clashes", () =>
  withRedis(async (c) => {
    const update = (node: string, key: string, field: string, op: object) =>
      clientAt(c, node)(`POST /v1/ops/redis/${key}`, { ops: [{ op: "update", field, ops: [op] }] });
    c.cutRegion("us");
    await update("eu", "token", "$value", { op: "assign", value: "5" });
    await update("eu", "clash", "n", { op: "assign", value: "5" });
    for (const key of ["token", "clash"]) await update("us", key, "n", { op: "increment", by: 1 });
    c.heal();
    await c.converged();
    expect((await clientAt(c, "eu")("GET /v1/kv/redis/token")).json).toEqual({ $value: "5", n: 1 });
    expect(await keysInConflict(c)).toEqual(["clash"]);
  }));

it("a number that concurrent increments took beyond 64 bits can be counted back", () =>
  withRedis(async (c) => {
    const [near, client] = ["9223372036854775000", await connect(c, "eu")];
    await client.pipeline(`SET a ${near}`, `DECRBY b ${near}`, `HSET h n ${near}`);
    const steps = "INCRBY a 500; DECRBY b 500; HINCRBY h n 500";
    await concurrently(c, ["eu", steps], ["us", steps]);
    await expectReplies(client, [
      ["GET a", "9223372036854776000"],
      ["INCR a", /would overflow/],
      ["DECR a", /would overflow/],
      ["DECRBY a 1000; GET a", near],
      ["INCRBY b 1000; GET b", `-${near}`],
      ["HINCRBY h n -1000; HGET h n", near],
      ["SET text 9223372036854776000; DECRBY text 1000", /not an integer/],
      ["HSET h text 9223372036854776000; HINCRBY h text -1000", /not an integer/],
    ]);
  }));

it("a start removes the clash that an earlier release has indexed for such a number", () =>
  withRedis(async (c) => {
    await concurrently(c, ["eu", "INCRBY a 7; INCR clash"], ["us", "SET a 100; SADD clash x"]);
    await c.stop("eu");
    const store = new MemoryStore({ image: present(c.image("eu"), "eu has run") });
    const rows = (await store.readRows([{ bucket: "redis", key: "a" }], Infinity)).flatMap((row) =>
      row ? { ...row, conflict: true } : [],
    );
    const opening = { openedMs: 1, regions: ["eu", "us"], tags: ["type:counter", "type:map"] };
    await store.commit(commitOf({ rows, openings: [{ bucket: "redis", key: "a", opening }] }));
    expect(await store.countConflicts()).toBe(2);
    c.restoreImage("eu", store.image());
    await c.startAll();
    await c.converged();
    expect(await c.replica("eu").countConflicts()).toBe(1);
    expect(await c.replica("eu").conflictCounts()).toMatchObject([{ open: 1 }]);
    expect(await (await connect(c, "eu")).send("GET a")).toBe("107");
  }));

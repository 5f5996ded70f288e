import { runInNewContext } from "node:vm";
import { expect, expectTypeOf, test } from "vitest";
import type { EditOf, Fields, TypeName, ValueOf } from "../../src/client/index.ts";
import { recording, value } from "./recording.ts";
import { served } from "./served.ts";

// Values are the same on each way, and what JSON can't hold is refused.

const JSON_TYPE = { "content-type": "application/json" };

/** What a field of a map can hold, by the name of its type. */
type Held = { readonly [N in TypeName]: Extract<Fields<{ any: 1 }>["any"], { readonly [K in N]: unknown }> };
type Unread = { readonly [N in TypeName]: [ValueOf<Held[N]>] extends [never] ? N : never }[TypeName];
type Unwritten = { readonly [N in TypeName]: [EditOf<Held[N]>] extends [never] ? N : never }[TypeName];

test("each type can be read and written", () => {
  // The compiler checks it.
  expectTypeOf<Unread | Unwritten>().toBeNever();
});

test("changes, watch and get give one value, whoever wrote it", async () => {
  const { node, starling } = await served();
  const texts = [
    '{"cents": 900}',
    "9.0",
    "12345678901234567890",
    ' [1,\n"a" ] ',
    '"a"',
    "null",
    '{"$b64":"AA=="}',
    "{",
  ];
  for (const [i, body] of texts.entries()) await node.call("PUT", `/v1/kv/b/json${i}`, { headers: JSON_TYPE, body });
  for (const type of ["text/plain", "image/png", "application/ld+json"])
    await node.call("PUT", `/v1/kv/b/${type}`, { headers: { "content-type": type }, body: '{"a": 1}' });
  await node.call("PUT", "/v1/kv/b/bytes", { body: new Uint8Array([0, 255]) });
  const bucket = starling.bucket<{ [key: string]: { readonly map: Record<string, { readonly counter: true }> } }>("b");
  await bucket.at("map").edit((it) => it.n?.increment());
  const fields = [
    ["weight", { type: "counter", value: 5, unit: "kg" }],
    ["home", { type: "home", value: "Rome" }],
    ["set", { type: "set", value: "a" }],
  ].map(([field, value]) => ({ op: "update", field, ops: [{ op: "assign", value }] }));
  await node.json("POST", "/v1/ops/b/map", { ops: fields });

  const told = new Map<string, unknown>();
  for await (const change of bucket.changes()) {
    if (change.kind === "live") break;
    if (change.kind === "record") told.set(change.key, change.value);
  }
  const got = new Map<string, unknown>();
  for (const key of told.keys()) got.set(key, await bucket.at(key).get());
  expect(told.size).toBe(13);
  expect(told).toEqual(got);
  expect(told.get("json0")).toEqual({ cents: 900 });
  const watch = bucket.watch("", () => {});
  await expect.poll(() => watch.now.records).toEqual(got);
  watch.stop();
});

test("a counter that no number holds exactly is refused by get, and marked by readers of many records", async () => {
  const { node, starling } = await served();
  await node.json("POST", "/v1/ops/b/n", { ops: [{ op: "increment", by: "9007199254740993" }] });
  const bucket = starling.bucket("b");
  await expect(bucket.at("n").get()).rejects.toMatchObject({ slug: "integer-too-large" });
  const watch = bucket.watch("", () => {});
  await bucket.at("z").set("later");
  await expect.poll(() => [...watch.now.records]).toEqual([["z", "later"]]);
  expect([...(watch.now.unreadable ?? [])]).toMatchObject([["n", { slug: "integer-too-large" }]]);
  await bucket.at("n").delete();
  await expect.poll(() => watch.now.unreadable).toBeUndefined();
  watch.stop();
});

test("what JSON would change is refused by name, and plain data of any origin is not", async () => {
  const { starling } = await served();
  const at = starling.bucket("b").at("k");
  class Point {
    x = 1;
  }
  const bytes = new Uint8Array([255]);
  const changed = { Blob: new Blob([bytes]), ArrayBuffer: bytes.buffer, Uint8Array: bytes, Buffer: Buffer.from(bytes) };
  for (const [name, photo] of Object.entries({ ...changed, RegExp: /a/, Error: new Error("e"), Point: new Point() }))
    await expect(at.set({ photo })).rejects.toThrow(`"photo" is a ${name}`);
  await expect(at.set([undefined])).rejects.toThrow("element 0 is undefined");
  await expect(at.set({ run: () => 1 })).rejects.toThrow('"run" is a Function');
  const bare = Object.assign(Object.create(null), { a: 1 });
  await at.set({ bare, framed: runInNewContext("({ b: [2] })"), at: new Date(0), absent: undefined });
  expect(await at.get()).toEqual({ bare: { a: 1 }, framed: { b: [2] }, at: "1970-01-01T00:00:00.000Z" });
});

test("what JSON can't hold is refused before anything is sent", async () => {
  const { asked, starling } = recording(() => new Response());
  const at = starling.bucket("b").at("k");
  const lost = [undefined, () => 1, Number.NaN, { price: Number.POSITIVE_INFINITY }, 1n, new Map(), new Date(0)];
  for (const value of [...lost, { at: new Date(Number.NaN) }])
    await expect(at.set(value), String(value)).rejects.toMatchObject({ slug: "bad-value", status: 0 });
  const shop = starling.bucket<{ cup: { readonly map: { price: { readonly register: unknown } } } }>("b");
  await expect(shop.at("cup").edit((it) => it.price.set(undefined))).rejects.toMatchObject({
    slug: "bad-value",
    message: expect.stringContaining("drop() the field"),
  });
  await expect(at.set({ price: Number.NaN })).rejects.toThrow('"price" is NaN');
  await expect(starling.import(['{"bucket":"b"\n', '"key":1}\n{'])).rejects.toThrow("a line at a time");
  expect(asked).toEqual([]);
});

test("an edit is no async function: what it did later would be lost", async () => {
  const { asked, shop } = recording((_, n) => value(n));
  const refusal = { slug: "async-edit" };
  // @ts-expect-error: it returns a promise
  await expect(shop.at("sold").edit(async (it) => it.increment())).rejects.toMatchObject(refusal);
  // @ts-expect-error: it returns a promise
  await expect(shop.edit(async (at) => at("sold").increment())).rejects.toMatchObject(refusal);
  // What others return is nobody's business.
  await shop.at("sold").edit((it) => [1, 2].map((by) => it.increment(by)));
  expect(asked).toHaveLength(1);
});

test("an update that takes the array of siblings for the value is refused, and changes nothing", async () => {
  const { starling } = await served();
  const at = starling.bucket("b").at("k");
  await at.set({ a: 1, b: 2 });
  await expect(at.update((values) => ({ ...values, a: 5 }))).rejects.toThrow("array of all concurrent values");
  await expect(at.update((values) => Object.assign(values, { a: 5 }))).rejects.toThrow(
    "array of all concurrent values",
  );
  await expect(at.update((values) => ({ a: 5, b: Reflect.get(values, "b") }))).rejects.toThrow("array of all");
  await expect(at.update({ a: 5 } as never)).rejects.toThrow("update takes a function");
  expect(await at.get()).toEqual({ a: 1, b: 2 });
  await at.update(([before]) => ({ ...(before as object), a: 5 }));
  expect(await at.get()).toEqual({ a: 5, b: 2 });
  await at.update((values) => values);
  expect(await at.get()).toEqual([{ a: 5, b: 2 }]);
});

test("an update that adds to the array of siblings, or nests a list in it, is refused", async () => {
  const { starling } = await served();
  const bucket = starling.bucket("b");
  const [count, list, text] = [bucket.at("count"), bucket.at("list"), bucket.at("text")];
  await expect(count.update((values) => (values as never) + 1)).rejects.toThrow("array of all");
  await Promise.all([count.set(5), list.set(["a"]), text.set("a")]);
  await expect(count.update((values) => (values as never) + 1)).rejects.toThrow("array of all");
  await expect(list.update((values) => [...values, "b"])).rejects.toThrow("array of all");
  await expect(list.update((values) => values.filter((one) => one !== "a"))).rejects.toThrow("array of all");
  expect([await count.get(), await list.get()]).toEqual([5, ["a"]]);
  expect(await list.update((values) => [...structuredClone(values).flat(), "b"])).toEqual(["a", "b"]);
  expect(await text.update((values) => `${values}b`)).toBe("ab");
});

test("an import refuses the options of a write and a dry run, which it would ignore", async () => {
  const { asked, starling } = recording(() => new Response());
  const rows = [{ bucket: "b", key: "k", value: 1 }];
  for (const name of ["dryRun", "onlyIf", "ttl", "upsert", "durable", "w", "idempotencyKey", "nmae", "bucket"])
    await expect(starling.import(rows, { [name]: "x" })).rejects.toThrow(`there is no option ${name}`);
  expect(asked).toEqual([]);
});

test("send refuses a body that fetch would change or leave out", async () => {
  const { asked, starling } = recording(() => new Response());
  for (const more of [{ body: { a: 2 } }, { body: [1] }, { data: "text" }] as object[])
    await expect(starling.send({ method: "PUT", path: "/v1/kv/b/k", ...more })).rejects.toMatchObject({
      slug: "bad-option",
    });
  expect(asked).toEqual([]);
});

test("a write that is based on a read keeps the digits of large integers, or is refused if it can't tell them apart", async () => {
  const { node, starling } = await served();
  const record = starling.bucket("b").at("k");
  const stored = async (): Promise<string> => (await node.call("GET", "/v1/kv/b/k")).text();
  const reverse = (): Promise<unknown> => record.update(([list]) => (list as unknown[]).toReversed());
  const list = [
    "-1234567890123450123",
    '"1234567890123450000"',
    "0.5",
    '{"id":1234567890123450123}',
    "9007199254740993",
  ];
  await node.call("PUT", "/v1/kv/b/k", { body: `[${list}]`, headers: JSON_TYPE });
  await reverse();
  expect(await stored()).toBe(`[${list.toReversed()}]`);

  const close = "[1234567890123450123,1234567890123450124]";
  await node.call("PUT", "/v1/kv/b/k", { body: close, headers: JSON_TYPE });
  await expect(reverse()).rejects.toMatchObject({ slug: "lossy-number" });
  expect(await stored()).toBe(close);
});

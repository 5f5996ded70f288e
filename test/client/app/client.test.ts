import { expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import { type App, type DeclaredBucket, defineApp, map, type RecordOf } from "../../../src/client/app/index.ts";
import { connect } from "../../../src/client/index.ts";
import { openOn } from "../../../src/client/offline/offline.ts";
import type { Offline } from "../../../src/client/offline/types.ts";
import { deviceKit, type Kit } from "../offline/kit.ts";
import { DEFAULTS, V1, V2 } from "./versions.ts";

// The online and the offline client with a declaration, at a node that checks the derived schemas.

async function setSchemas(kit: Kit, app: Pick<App, "configuration">): Promise<void> {
  for (const [prefix, schema] of Object.entries(app.configuration().buckets?.shop?.schemas ?? {})) {
    const init = { body: JSON.stringify(schema), headers: { "content-type": "application/json" } };
    const response = await kit.node.call("PUT", `/v1/schemas/shop?prefix=${prefix}`, init);
    expect(response.status, await response.text()).toBe(200);
  }
}

async function kitOf(app: Pick<App, "configuration">): Promise<Kit> {
  const kit = await deviceKit();
  await setSchemas(kit, app);
  return kit;
}

const online = (kit: Kit) => connect(kit.shop.source().options);

async function open<S>(kit: Kit, declared: DeclaredBucket<S>) {
  kit.openOn = (tab, bucket, options) =>
    openOn(tab, connect(bucket.source().options).bucket(declared), options) as never;
  const copy = await kit.open();
  return Object.assign(copy as unknown as Offline<S>, { copy });
}

test("each read of the online client has the names in code and the defaults, and the node stores neither", async () => {
  const kit = await kitOf(V2);
  const shop = online(kit).bucket(V2.buckets.shop);
  const order = { ...DEFAULTS, title: "Roof", technician: "ada", priority: "normal" };
  const edited = await shop.at("order/1").edit((it) => [it.title.set(" Roof "), it.technician.set("ada")]);
  await shop.edit((at) => [at("order/2").title.set("Roof"), at("order/2").technician.set("ada")]);

  const reads: unknown[] = [edited, await shop.at("order/2").get(), (await shop.at("order/1").read()).value];
  reads.push((await shop.getAll(["order/1"])).get("order/1"));
  for await (const [, value] of shop.entries("order/")) reads.push(value);
  for await (const change of shop.changes({ prefix: "order/" })) {
    if (change.kind === "live") break;
    if (change.kind === "record") reads.push(change.value);
  }
  expect(reads).toEqual(Array(8).fill(order));
  expect(await (await kit.node.call("GET", "/v1/kv/shop/order/2")).json()).toEqual({ title: "Roof", assignee: "ada" });
  expect(await shop.at("order/3").get()).toBeUndefined();

  type Order = RecordOf<typeof V2.buckets.shop, "order/">;
  expectTypeOf(edited).toEqualTypeOf<Order | undefined>();
  expectTypeOf<RecordOf<typeof V2.buckets.shop, "stock/">>().toEqualTypeOf<number>();
  // @ts-expect-error: the prefix is not declared
  expectTypeOf<RecordOf<typeof V2.buckets.shop, "orders/">>();
  expectTypeOf<Order["priority"]>().toEqualTypeOf<"low" | "normal">();
  expectTypeOf<Order["title"]>().toEqualTypeOf<string | undefined>();
  expectTypeOf<Order["tags"]>().toEqualTypeOf<readonly string[]>();
  expectTypeOf<Order>().not.toHaveProperty("assignee");
});

// biome-ignore lint/suspicious/noExplicitAny: the types would forbid these edits
const INVALID: [string, (it: any) => undefined, string][] = [
  ["order/1", (it) => it.title.set("x".repeat(21)), "field title of order/1 is invalid (Too big"],
  ["order/1", (it) => it.status.set("lost"), "field status of order/1 is invalid"],
  ["order/1", (it) => it.assignee.set("ada"), "field assignee of order/1 is not declared"],
  ["order/1", (it) => it.tags.add("too long"), "field tags of order/1 is invalid"],
  ["order/1", (it) => it.steps.a.text.set(1), "field steps.a.text of order/1 is invalid"],
  ["order/1", (it) => it.visits.set(1), "field visits of order/1 is declared as a counter"],
  ["order/1", (it) => it.photo.attach(new Blob(["x"], { type: "text/html" })), "must have the type image/png"],
  ["order/1", (it) => it.photo.attach(new Uint8Array(101), { type: "image/png" }), "may have 100 bytes"],
  ["stock/1", (it) => it.decrement(5), "stock/1 is declared as a bounded counter"],
  ["stock/1", (it) => it.keepWithin({ min: -5 }), "stock/1 is declared with the min 0, and not -5"],
  ["note/1", (it) => it.set("too long"), "note/1 is invalid"],
  ["other/1", (it) => it.set(1), "other/1 begins with no prefix that is declared for the bucket shop"],
];

test("both clients refuse an invalid edit at once, without a request", async () => {
  const kit = await kitOf(V2);
  const shop = online(kit).bucket(V2.buckets.shop);
  await shop.at("order/1").edit((it) => [it.title.set("Roof"), it.visits.increment()]);
  const store = await open(kit, V2.buckets.shop);
  await kit.until(store, () => store.isLoaded);
  await kit.goOffline(store.copy);
  for (const [key, change, message] of INVALID)
    for (const client of [shop, store]) {
      const error = { message: expect.stringContaining(message), status: 0 };
      await expect(client.at(key as "order/1").edit(change)).rejects.toMatchObject(error);
      await expect(client.edit((at) => [change(at(key as "order/1"))])).rejects.toMatchObject(error);
    }
  await expect(shop.at("note/1").set("too long")).rejects.toMatchObject({ slug: "invalid-record", status: 0 });
  for (const [key, change, field] of [
    ["order/2", (it) => it.status.set("done"), "title"],
    ["order/1", (it) => it.title.drop(), "title"],
    ["order/1", (it) => it.steps.a.done.enable(), "steps.a.text"],
  ] as typeof INVALID)
    await expect(store.at(key as "order/1").edit(change)).rejects.toMatchObject({ problem: { field } });
  expect(store.unsent).toEqual([]);
});

test.each([
  [1, V1, { assignee: "bob" }],
  [2, V2, { technician: "bob", priority: "low" }],
] as const)("unsent edits of version 1 arrive and show if the device returns with version %i", async (_, app, own) => {
  const kit = await kitOf(V1);
  const before = await open(kit, V1.buckets.shop);
  await before.at("order/1").edit((it) => [it.title.set("Roof"), it.assignee.set("ada")]);
  await kit.settled(before.copy);
  await kit.goOffline(before.copy);
  await before.at("order/1").edit((it) => it.assignee.set("bob"));
  await before.at("order/2").edit((it) => [it.title.set("Door"), it.assignee.set("eve")]);
  before.copy.tab.kill();

  await setSchemas(kit, V2);
  const shop = online(kit).bucket(V2.buckets.shop);
  await shop.at("order/1").edit((it) => it.priority.set("low"));

  const after = await open(kit, app.buckets.shop as typeof V1.buckets.shop);
  expect(after.unsent[0]?.ops[0]?.field).toBe(Object.keys(own)[0]);
  await kit.goOnline(after.copy);
  expect(after.refused).toEqual([]);
  expect(after.at("order/1").shown).toMatchObject({ value: { ...DEFAULTS, title: "Roof", ...own }, siblings: [] });
  expect(await shop.at("order/1").get()).toMatchObject({ technician: "bob", priority: "low" });
  expect(await shop.at("order/2").get()).toMatchObject({ technician: "eve", priority: "normal" });
});

test("both clients of an old version keep the members that a new version has added to a value", async () => {
  const appOf = (line: z.ZodType<{ item: string }>) => {
    const records = { "order/": map({ lines: z.array(line).default([]) }), "line/": line };
    return defineApp({ buckets: { shop: { records } } });
  };
  const line = z.object({ item: z.string().trim() });
  const [old, next] = [appOf(line), appOf(line.extend({ note: z.string().optional() }))];
  const tea = { item: "tea", note: "no sugar" };
  const kit = await kitOf(next);
  const [oldShop, nextShop] = [online(kit).bucket(old.buckets.shop), online(kit).bucket(next.buckets.shop)];
  await nextShop.at("order/1").edit((it) => it.lines.set([tea]));
  await nextShop.at("line/1").set(tea);

  await oldShop.at("line/1").set({ ...(await oldShop.at("line/1").get()), item: " chai " });
  expect(await nextShop.at("line/1").get()).toEqual({ ...tea, item: "chai" });
  const lines = (await oldShop.at("order/1").get())?.lines ?? [];
  await oldShop.at("order/1").edit((it) => it.lines.set([...lines, { item: " mug " }]));
  const store = await open(kit, old.buckets.shop);
  await kit.until(store, () => store.isLoaded);
  await kit.goOffline(store.copy);
  const shown = store.at("order/1").shown.value?.lines ?? [];
  await store.at("order/1").edit((it) => it.lines.set([...shown, { item: "pot" }]));
  await kit.goOnline(store.copy);
  expect(await nextShop.at("order/1").get()).toEqual({ lines: [tea, { item: "mug" }, { item: "pot" }] });
});

test("a conflict of a renamed field has the name in code", async () => {
  const kit = await kitOf(V2);
  const store = await open(kit, V2.buckets.shop);
  await store.at("order/1").edit((it) => it.title.set("Roof"));
  await kit.settled(store.copy);
  await kit.goOffline(store.copy);
  await store.at("order/1").edit((it) => it.technician.set("ada"));
  await online(kit)
    .bucket(V1.buckets.shop)
    .at("order/1")
    .edit((it) => it.assignee.set("bob"));
  await kit.goOnline(store.copy);
  expect(store.at("order/1").siblings.map(({ path }) => path)).toEqual([["technician"]]);
});

test("a counter gets its declared bounds", async () => {
  const kit = await kitOf(V2);
  const store = await open(kit, V2.buckets.shop);
  await kit.goOffline(store.copy);
  await store.at("stock/1").edit((it) => it.keepWithin({ value: 2 }));
  await expect(store.at("stock/1").edit((it) => it.take(5))).rejects.toMatchObject({ slug: "out-of-bounds" });
});

test("an edit of a dropped step leaves that step incomplete, and its order editable", async () => {
  const kit = await kitOf(V2);
  const order = online(kit).bucket(V2.buckets.shop).at("order/1");
  await order.edit((it) => [it.title.set("Roof"), it.steps.a?.text.set("Climb")]);
  const store = await open(kit, V2.buckets.shop);
  await kit.until(store, () => store.isLoaded);
  await kit.goOffline(store.copy);
  await store.at("order/1").edit((it) => it.steps.a?.done.enable());
  await order.edit((it) => it.steps.a?.drop());
  await kit.goOnline(store.copy);
  await store.at("order/1").edit((it) => it.status.set("done"));
  await kit.settled(store.copy);
  expect([store.refused, await order.get()]).toMatchObject([[], { status: "done", steps: { a: { done: true } } }]);
});

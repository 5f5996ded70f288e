import { expect, test } from "vitest";
import { deviceKit } from "./kit.ts";

// The copy of the records, and what it shows.

test("a copy opens without a node, with the records of its prefix and the edits that wait", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/ada").edit((it) => it.milk.increment(2));
  await kit.shop.at("note/other").set("outside");
  const first = await kit.opened({ prefix: "cart/" });
  await kit.goOffline(first);
  const written = first.at("cart/ada").edit((it) => it.milk.increment());
  expect(first.at("cart/ada").shown).toEqual({ value: { milk: 3 }, siblings: [], isUnsent: true });
  await written;
  first.tab.kill();

  const copy = await kit.open({ prefix: "cart/" });
  expect(copy.entries()).toEqual([["cart/ada", { milk: 3 }]]);
  expect(copy).toMatchObject({ status: "offline", isLoaded: true, unsent: [{ key: "cart/ada" }] });
  const shown = new Set<unknown>();
  copy.onChange(() => shown.add(copy.at("cart/ada").now?.milk));
  await kit.goOnline(copy);
  // The value neither jumps back nor shows twice while the edit travels.
  expect([...shown]).toEqual([3]);
  expect(await kit.shop.at("cart/ada").get()).toEqual({ milk: 3 });
});

test("an edit that no node would take is refused at once, and nothing of it stays", async () => {
  const kit = await deviceKit();
  await kit.shop.at("count/box").edit((it) => it.keepWithin({ value: 1, min: 0 }));
  await kit.shop.at("count/text" as "note/").set("no counter");
  const copy = await kit.opened({ prefix: "count/" });
  const slugOf = (edit: Promise<void>) => edit.then(String, ({ slug }) => slug);
  const slugs = [
    copy.at("count/box").edit((it) => it.take(2)),
    copy.edit((at) => [at("count/box").take(), at("count/box").take()]),
    copy.at("count/none").edit((it) => it.take()),
    copy.at("count/text").edit((it) => it.increment()),
    copy.at("count/a").edit((it) => it.increment(Number.NaN)),
    copy.at("count/a").edit((async () => {}) as never),
    copy.at("note/a").set("outside the prefix"),
  ].map(slugOf);
  expect((await Promise.all(slugs)).join(" ")).toBe(
    "out-of-bounds out-of-bounds no-bounds wrong-type bad-value async-edit not-seen",
  );
  for (const read of [() => copy.at("note/a").now, () => copy.entries("note/")])
    expect(read).toThrow(expect.objectContaining({ slug: "not-seen" }));
  expect([copy.entries(), copy.entries("cou")]).toEqual([copy.entries("count/"), copy.entries("count/")]);
  const box = copy.at("count/box");
  for (const edited of [box, copy, kit.shop])
    await expect(edited.edit({ name: "x" } as never)).rejects.toThrow("an edit takes a function");
  await expect(copy.at("count/box" as "note/").set("text")).rejects.toThrow("this is a counter, not a register");
  const mixed = copy.at("count/mixed" as "cart/").edit((it) => [it.milk.increment(), it["milk" as "note"].set("text")]);
  await expect(mixed).rejects.toThrow("milk is a counter, not a register");
  await expect(box.edit((it) => it.reset())).rejects.toThrow("this counter has bounds");
  await expect(box.edit((it) => it.keepWithin({ value: 1, min: 0 }))).rejects.toThrow("only a new counter");
  expect([copy.unsent, kit.device.queue.size]).toEqual([[], 0]);
});

test("values that nobody had seen stand side by side, until an edit that saw both replaces them", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/a").edit((it) => [it.note.set("old"), it.tags.add("x")]);
  await kit.shop.at("note/deleted").set("old");
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/a").edit((it) => [it.note.set("first"), it.tags.clear(), it.milk.increment(2)]);
  await copy.at("cart/a").edit((it) => it.note.set("here"));
  await copy.at("note/deleted").delete();
  await copy.at("note/new").set("here");
  await kit.shop.at("cart/a").edit((it) => [it.note.set("there"), it.tags.add("y"), it.milk.increment(4)]);
  await kit.shop.at("note/deleted").set("changed");
  await kit.shop.at("note/new").set("there");
  await kit.goOnline(copy);

  const cart = copy.at("cart/a");
  expect(cart.now).toMatchObject({ tags: ["y"], milk: 6 });
  expect(cart.siblings.map(({ path }) => path)).toEqual([["note"]]);
  expect([cart.now?.note, cart.siblings[0]?.value].sort()).toEqual(["here", "there"]);
  expect(copy.at("note/deleted").now).toBe("changed");
  expect([...(await kit.shop.at("note/new").read()).siblings].sort()).toEqual(["here", "there"]);

  await kit.goOffline(copy);
  await cart.edit((it) => it.milk.increment());
  expect(cart.siblings).toHaveLength(1);
  await cart.edit((it) => it.note.set("both"));
  expect(cart.siblings).toEqual([]);
  await kit.goOnline(copy);
  expect(await kit.shop.at("cart/a").read()).toMatchObject({ value: { note: "both" }, conflict: null });
});

test("a record with an end vanishes by the device's clock, and listeners hear of it", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await copy.at("note/soon").set("until noon", { ttl: "1h" });
  await kit.settled(copy);
  await kit.goOffline(copy);
  const shown = [copy.at("note/soon").now];
  copy.onChange(() => shown.push(copy.at("note/soon").now));
  kit.time.advance(3_601_000);
  expect([shown[0], shown.at(-1), copy.entries()]).toEqual(["until noon", undefined, []]);
});

test("many changes are folded into blocks, and read again as they were", async () => {
  const kit = await deviceKit();
  const lines = Array.from({ length: 2_100 }, (_, n) => [
    { kind: "record", data: { key: `count/${n % 700}`, type: "counter", value: 1 + Math.floor(n / 700) } },
    ...(n % 50 === 49 ? [{ kind: "token", token: `t${n}` }] : []),
  ]).flat();
  const last = [
    { kind: "deleted", data: { key: "count/0" } },
    { kind: "token", token: "last" },
  ];
  const text = [{ kind: "snapshot", data: {} }, ...lines, ...last].map((line) => `${JSON.stringify(line)}\n`).join("");
  const headers = { "starling-node": "eu", "starling-ids": "0" };
  kit.fate = () => (kit.asked.length > 1 ? "down" : new Response(text, { headers }));
  const copy = await kit.open();
  await kit.until(copy, () => kit.asked.length > 1);
  expect(kit.device.copy.size).toBeLessThan(10);
  const entries = (await kit.open()).entries();
  expect([entries.length, new Set(entries.map(([, value]) => value))]).toEqual([699, new Set([3])]);
});

test("tabs show each other's edits; one of them speaks with the node, and then the next", async () => {
  const kit = await deviceKit();
  const [first, second] = [await kit.opened(), await kit.opened()];
  expect(kit.asked).toHaveLength(1);
  await kit.goOffline(second);
  for (const tab of [first, second, first]) await tab.at("count/a").edit((it) => it.increment());
  await kit.until(first, () => first.at("count/a").now === 3 && second.at("count/a").now === 3);
  // This tab ends before it tells the others.
  const third = await kit.open();
  const last = third.at("count/a").edit((it) => it.increment());
  third.tab.kill();
  await last;
  first.close();
  await kit.goOnline(second);
  expect([second.at("count/a").now, await kit.shop.at("count/a").get()]).toEqual([4, 4]);
});

test("a tab that missed news reads the disk again", async () => {
  const kit = await deviceKit();
  const [first, second] = [await kit.opened(), await kit.opened()];
  const { tell } = first.tab;
  first.tab.tell = () => {};
  await kit.shop.at("note/missed").set(1);
  await kit.until(first, () => first.at("note/missed").now);
  first.tab.tell = tell;
  await kit.shop.at("note/next").set(2);
  await kit.until(second, () => second.at("note/next").now);
  expect(second.at("note/missed").now).toBe(1);
});

test("a token of another cluster costs a new snapshot and a sibling, and no edit", async () => {
  const kit = await deviceKit();
  await kit.shop.at("note/a").set("there");
  const place = { token: "AQEBAQEBAQEBAQEB", serial: 1, counted: 0, home: "0" };
  kit.device.copy.set("state", { place, records: [{ key: "note/gone", type: "register", value: 1, names: "7" }] });
  kit.fate = () => "down";
  const copy = await kit.open();
  await copy.at("note/a").set("here");
  await kit.goOnline(copy);
  expect([copy.refused, copy.at("note/gone").now]).toEqual([[], undefined]);
  expect([...(await kit.shop.at("note/a").read()).siblings].sort()).toEqual(["here", "there"]);
});

test("a copy is removed only when nothing waits, unless told; then it is gone in all tabs", async () => {
  const kit = await deviceKit();
  const [copy, other] = [await kit.opened(), await kit.opened()];
  await kit.goOffline(copy);
  await other.at("note/a").set(1);
  const arrived = other.arrived().catch(({ slug }) => slug);
  await expect(copy.remove()).rejects.toMatchObject({ slug: "unsent" });
  await copy.remove({ evenIfUnsent: true });
  const slug = await arrived;
  expect([slug, other.status, other.entries(), kit.device.queue.size]).toEqual(["closed", "closed", [], 0]);
  expect(other.isLoaded).toBe(false);
  await expect(other.at("note/a").set(2)).rejects.toMatchObject({ slug: "closed" });
});

test("habits from other databases are refused at once, and queue nothing", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  const merging = copy.at("note/a").set({ a: 1 }, { merge: true } as never);
  await expect(merging).rejects.toMatchObject({ slug: "bad-option" });
  await expect(kit.shop.at("note/a").set({}, { mergeFields: [] } as never)).rejects.toMatchObject({
    slug: "bad-option",
  });
  const adding = copy.at("cart/a").edit((it) => it.tags.add(["a", "b"] as never));
  await expect(adding).rejects.toMatchObject({ slug: "bad-element" });
  await expect(copy.at("count/a").edit((it) => it.increment)).rejects.toMatchObject({ slug: "bad-edit" });
  for (const by of ["1,5", "", null, true])
    await expect(copy.at("count/a").edit((it) => it.increment(by as never))).rejects.toThrow("whole numbers");
  await expect(copy.at("note/a").set(1, { ttl: 60 as never })).rejects.toThrow("a ttl is a text");
  expect(() => Reflect.apply(copy.at, copy, ["note/a", "id"])).toThrow("a key is one text");
  expect([copy.unsent, kit.batches()]).toEqual([[], []]);
});

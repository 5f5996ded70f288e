import { expect, test } from "vitest";
import { RESTORED } from "../../../src/kernel/restore-reason.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { seedsFor } from "../../seed.ts";
import { deviceKit, type Kit } from "./kit.ts";

// The TTL of an edit covers what its author saw, including the values of the device's earlier edits.

const HOUR_MS = 3_600_000;
const SEEDS = seedsFor("offline TTL", { gate: 3, all: 6, campaign: process.env.TTL_SEEDS });
const TTLS = [undefined, undefined, "1h", "9h", "none"];

type Cart = Parameters<Parameters<ReturnType<typeof cartAt>["edit"]>[0]>[0];

const cartAt = (kit: Kit, key: string) => kit.shop.at(`cart/${key}`);
const CHANGES: readonly ((it: Cart) => void)[] = [
  (it) => it.milk.increment(),
  (it) => it.milk.increment(),
  (it) => it.note.set("a"),
  (it) => it.tags.add("a"),
];

test.each(SEEDS)(
  "the queued edits of a record's only writer end it when the same edits would online, seed %i",
  async (seed) => {
    const [kit, rng] = [await deviceKit(), seededRng(seed)];
    const pick = <T>(all: readonly T[]): T => all[Math.floor(rng.unit() * all.length)] as T;
    const copy = await kit.opened();
    await kit.goOffline(copy);
    const keys = Array.from({ length: 12 }, (_, n) => n);
    for (const n of keys)
      for (let step = 0; step < 4; step++) {
        const [change, ttl] = [pick(CHANGES), pick(TTLS)];
        await copy.at(`cart/offline${n}`).edit(change, ttl ? { ttl } : {});
        await cartAt(kit, `online${n}`).edit(change, ttl ? { ttl } : {});
      }
    await kit.goOnline(copy);
    expect(copy.refused).toEqual([]);
    const all = (side: string) => Promise.all(keys.map((n) => cartAt(kit, `${side}${n}`).get()));
    for (const hours of [2, 10]) {
      kit.node.advance(hours * HOUR_MS);
      expect(await all("offline")).toEqual(await all("online"));
    }
  },
);

test.each(["none", "9h"])("a ttl of %s keeps the device's counts in a sum that it shares with others", async (ttl) => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await cartAt(kit, "a").edit((it) => it.milk.increment(5), { ttl: "30m" });
  await copy.at("cart/a").edit((it) => it.milk.increment(), { ttl: "1h" });
  await copy.at("cart/a").edit((it) => it.note.set("kept"), { ttl });
  await kit.goOnline(copy);
  kit.node.advance(2 * HOUR_MS);
  expect([await cartAt(kit, "a").get(), copy.refused]).toEqual([{ milk: 6, note: "kept" }, []]);
});

test("without a connection, concurrent values expire one after the other as at a node, eight times", async () => {
  const kit = await deviceKit({}, { siblings: 10 });
  const writers = [];
  for (let n = 0; n < 10; n++) writers.push(await kit.opened({}, kit.newDevice()));
  const reader = await kit.opened();
  for (const writer of writers) await kit.goOffline(writer);
  for (const [n, writer] of writers.entries()) {
    await writer.at("note/many").set(n, n > 0 ? { ttl: `${n}h` } : {});
    if (n < 2) await writer.at("note/two").set(n, { ttl: `${n + 1}h` });
  }
  await writers[0]?.at("cart/1").edit((it) => it.note.set("stays"));
  await writers[1]?.at("cart/1").edit((it) => it.tags.add("goes"), { ttl: "1h" });
  kit.fate = () => undefined;
  for (const writer of writers) await kit.until(writer, () => writer.unsent.length === 0);
  await kit.until(reader, () => reader.at("note/many").siblings.length === 9 && reader.at("cart/1").now?.tags);
  await kit.until(reader, () => reader.at("cart/1").now?.note && reader.at("note/two").siblings.length > 0);
  await kit.goOffline(reader);
  const valuesLeft = [];
  for (let hour = 1; hour <= 9; hour++) {
    kit.node.advance(HOUR_MS + 60_000);
    kit.time.advance(HOUR_MS + 60_000);
    valuesLeft.push(reader.at("note/many").siblings.length + 1);
    for (const key of ["note/two", "cart/1", ...(hour < 9 ? (["note/many"] as const) : [])] as const)
      expect([hour, key, reader.at(key).now]).toEqual([hour, key, await kit.shop.at(key).get()]);
  }
  expect(valuesLeft).toEqual([9, 8, 7, 6, 5, 4, 3, 2, 2]);
  expect([reader.at("note/two").now, reader.at("cart/1").now]).toEqual([undefined, { note: "stays" }]);
});

test.each([
  [undefined, "1h", undefined, ["seen-lost", "seen-lost"]],
  ["9h", "1h", undefined, ["seen-lost", "seen-lost"]],
  [undefined, "1h", "present", []],
  ["1h", undefined, undefined, []],
  ["1h", "9h", undefined, []],
  ["1h", "none", undefined, []],
] as const)(
  "edits that saw the ttl %s, and meet %s (onlyIf %s), are refused with %j",
  async (seen, set, onlyIf, slugs) => {
    const kit = await deviceKit();
    await cartAt(kit, "a").edit((it) => it.tags.add("first"), seen ? { ttl: seen } : {});
    const copy = await kit.opened();
    await kit.goOffline(copy);
    await copy.at("cart/a").edit((it) => it.note.set("mine"), onlyIf ? { onlyIf } : {});
    await copy.at("cart/a").edit((it) => it.milk.increment(), onlyIf ? { onlyIf } : {});
    await cartAt(kit, "a").edit((it) => it.tags.add("second"), set ? { ttl: set } : {});
    await kit.goOnline(copy);
    expect(copy.refused.map(({ slug }) => slug)).toEqual(slugs);
    for (const edit of copy.refused) await edit.again();
    await kit.settled(copy);
    expect([copy.refused, await cartAt(kit, "a").get()]).toMatchObject([[], { note: "mine", milk: 1 }]);
  },
);

test("the default ttl of a record that somebody else has created first refuses no edit", async () => {
  const kit = await deviceKit();
  kit.node.replica.owners.ttls = new Map([["shop", HOUR_MS]]);
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("count/a").edit((it) => it.increment());
  await kit.shop.at("count/a").edit((it) => it.increment());
  await kit.goOnline(copy);
  expect([copy.refused, copy.at("count/a").now]).toEqual([[], 2]);
  kit.node.advance(2 * HOUR_MS);
  expect(await kit.shop.at("count/a").get()).toBeUndefined();
});

test.each([
  [undefined, ["seen-lost"], 100],
  ["9h", ["seen-lost"], 100],
  ["30m", [], undefined],
] as const)("a ttl of 1h ends no unseen counts with the ttl %s before their time", async (ttl, slugs, later) => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("count/a").edit((it) => it.increment(10), { ttl: "1h" });
  await kit.shop.at("count/a").edit((it) => it.increment(100), ttl ? { ttl } : {});
  await kit.goOnline(copy);
  kit.node.advance(2 * HOUR_MS);
  expect([copy.refused.map(({ slug }) => slug), await kit.shop.at("count/a").get()]).toEqual([slugs, later]);
});

test.each([
  [undefined, "1h", ["seen-lost"], undefined],
  ["1h", "none", ["seen-lost"], { note: "old" }],
  ["1h", "9h", [], { note: "old" }],
] as const)(
  "after a restore, a record with the ttl %s gets the ttl %s of an edit, or that is refused",
  async (before, ttl, slugs, later) => {
    const kit = await deviceKit();
    const options = before ? { ttl: before } : {};
    await cartAt(kit, "a").edit((it) => it.note.set("old"), options);
    const copy = await kit.opened();
    await kit.goOffline(copy);
    await copy.at("cart/a").edit((it) => it.tags.add("mine"), { ttl });
    await cartAt(kit, "a").edit((it) => it.note.set("old"), { ...options, reason: `${RESTORED} today` });
    await cartAt(kit, "a").edit((it) => it.milk.increment());
    kit.fate = () => undefined;
    await kit.settled(copy);
    expect(copy.refused.map(({ slug }) => slug)).toEqual(slugs);
    copy.tab.kill();
    const next = await kit.opened();
    await next.refused[0]?.again();
    await kit.settled(next);
    kit.node.advance(2 * HOUR_MS);
    expect(await cartAt(kit, "a").get()).toEqual(later && { ...later, tags: ["mine"], milk: 1 });
  },
);

test.each([
  ["none", 2, undefined, ["seen-lost", "seen-lost"], undefined],
  ["9h", 2, undefined, ["seen-lost", "seen-lost"], undefined],
  ["9h", 0, undefined, [], { tags: ["first"], note: "mine", milk: 1 }],
  ["9h", 2, "5h", [], { tags: ["first", "second"], note: "mine", milk: 1 }],
] as const)(
  "edits that extend a ttl of 1h to %s arrive after %i h, and others have extended it to %s",
  async (ttl, hours, other, slugs, record) => {
    const kit = await deviceKit();
    await cartAt(kit, "a").edit((it) => it.tags.add("first"), { ttl: "1h" });
    const copy = await kit.opened();
    await kit.goOffline(copy);
    await copy.at("cart/a").edit((it) => it.note.set("mine"), { ttl });
    await copy.at("cart/a").edit((it) => it.milk.increment(), { ttl });
    if (other) await cartAt(kit, "a").edit((it) => it.tags.add("second"), { ttl: other });
    kit.node.advance(hours * HOUR_MS);
    await kit.goOnline(copy);
    expect([copy.refused.map(({ slug }) => slug), await cartAt(kit, "a").get()]).toEqual([slugs, record]);
  },
);

test.each([false, true])("a ttl of none removes no ttl that its writer has not seen (onlyIf: %s)", async (isIf) => {
  const kit = await deviceKit();
  await cartAt(kit, "a").edit((it) => it.tags.add("first"));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/a").edit((it) => it.note.set("mine"), { ttl: "none", ...(isIf && { onlyIf: "present" }) });
  await cartAt(kit, "a").edit((it) => it.tags.add("second"), { ttl: "1h" });
  await kit.goOnline(copy);
  kit.node.advance(2 * HOUR_MS);
  expect([copy.refused.map(({ slug }) => slug), await cartAt(kit, "a").get()]).toEqual([["seen-lost"], undefined]);
});

test("a ttl of none removes one that only some values have, but only if its writer has seen it", async () => {
  const kit = await deviceKit();
  await cartAt(kit, "a").edit((it) => it.tags.add("first"));
  const [copy, other] = [await kit.opened(), await kit.opened({}, kit.newDevice())];
  await kit.goOffline(copy);
  await other.at("cart/a").edit((it) => it.tags.add("second"), { ttl: "1h" });
  await copy.at("cart/a").edit((it) => it.note.set("mine"), { ttl: "none" });
  await cartAt(kit, "a").edit((it) => it.milk.increment());
  copy.close();
  kit.fate = () => undefined;
  await kit.until(other, () => other.unsent.length === 0);
  const next = await kit.opened();
  await kit.settled(next);
  expect(next.refused.map(({ slug }) => slug)).toEqual(["seen-lost"]);
  await next.refused[0]?.again();
  await kit.settled(next);
  kit.node.advance(2 * HOUR_MS);
  expect(await cartAt(kit, "a").get()).toEqual({ tags: ["first", "second"], milk: 1, note: "mine" });
});

test("a ttl of none removes the default ttl of the device's own new record, and no other", async () => {
  const kit = await deviceKit();
  kit.node.replica.owners.ttls = new Map([["shop", HOUR_MS]]);
  await cartAt(kit, "old").edit((it) => it.tags.add("first"), { ttl: "none" });
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/new").edit((it) => it.tags.add("first"));
  for (const key of ["cart/new", "cart/old"] as const)
    await copy.at(key).edit((it) => it.note.set("mine"), { ttl: "none" });
  await cartAt(kit, "old").edit((it) => it.tags.add("second"), { ttl: "1h" });
  await kit.goOnline(copy);
  kit.node.advance(2 * HOUR_MS);
  expect(copy.refused.map(({ key }) => key)).toEqual(["cart/old"]);
  expect(await cartAt(kit, "new").get()).toEqual({ tags: ["first"], note: "mine" });
});

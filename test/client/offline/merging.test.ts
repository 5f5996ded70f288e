import { expect, test } from "vitest";
import { type Copy, deviceKit, type Kit, problem } from "./kit.ts";

// How edits merge with what others wrote meanwhile. test/sim/scenarios/device-as-region.test.ts compares random edits with a region's.

const HOUR_MS = 3_600_000;

function pass(kit: Kit, ms: number): void {
  kit.node.advance(ms);
  kit.time.advance(ms);
}

async function withPolicy(show: string, more: object = {}): Promise<Kit> {
  const kit = await deviceKit();
  kit.node.policies.agreed = () => kit.node.plane.state;
  expect(await kit.node.json("PUT", "/v1/policies/shop", { show, ...more })).toMatchObject({ bucket: "shop" });
  return kit;
}

test.each([
  // The policy, whether Ada writes first, when her clock is set and by how many hours, and what shows.
  ["lww", true, "never", 0, "bob"],
  ["lww", false, "never", 0, "ada"],
  ["fww", true, "never", 0, "ada"],
  ["lww", true, "after", -2, "bob"],
  ["lww", true, "after", -200, "bob"],
  ["lww", true, "before", 2, "bob"],
  ["lww", true, "both", 200, "bob"],
  ["fww", false, "after", 1.5, "bob"],
  ["fww", false, "before", -1.5, "bob"],
  ["fww", false, "both", -200, "bob"],
  ["lww", false, "after", 200, "ada"],
])("under %s, Ada first: %s, her clock set %s by %d h: %s shows", async (policy, isFirst, when, hours, shown) => {
  const kit = await withPolicy(policy);
  const copy = await kit.opened();
  await kit.goOffline(copy);
  const setClock = (by: number): void => {
    kit.time.nowMs += by * HOUR_MS;
  };
  const ada = async (): Promise<void> => {
    if (when !== "after") setClock(hours);
    await copy.at("note/a").set("ada");
    if (when !== "before") setClock(when === "both" ? -hours : hours);
  };
  const bob = () => kit.shop.at("note/a").set("bob");
  for (const write of isFirst ? [ada, bob] : [bob, ada]) {
    pass(kit, HOUR_MS);
    await write();
  }
  pass(kit, 2 * HOUR_MS);
  await kit.goOnline(copy);
  expect([copy.at("note/a").now, copy.at("note/a").siblings.length]).toEqual([shown, 1]);
});

test("a field with the policy fww gains nothing from a device's clock that was set back", async () => {
  const kit = await withPolicy("lww", { fields: { note: "fww" } });
  const copy = await kit.opened();
  await kit.goOffline(copy);
  pass(kit, HOUR_MS);
  await kit.shop.at("cart/a").edit((it) => it.note.set("bob"));
  pass(kit, HOUR_MS);
  kit.time.nowMs -= 1.5 * HOUR_MS;
  await copy.at("cart/a").edit((it) => it.note.set("ada"));
  pass(kit, 2 * HOUR_MS);
  await kit.goOnline(copy);
  expect(copy.at("cart/a").now).toEqual({ note: "bob" });
});

test.each([
  ["nothing else happens", 0, 0],
  ["the clock was set back", -20_000, 0],
  ["the device has slept", 0, 20_000],
])("an edit whose request takes 15 s keeps its time, if %s since the feed began", async (_, setByMs, sleptMs) => {
  const kit = await withPolicy("lww");
  await kit.shop.at("note/a").set("first");
  const copy = await kit.opened();
  pass(kit, 30_000);
  kit.time.nowMs += setByMs;
  kit.sleptMs = sleptMs;
  const editedMs = kit.node.around.nowMs;
  const before = await kit.shop.at("note/a").read();
  kit.fate = ({ body }) => void (body && pass(kit, 15_000));
  await copy.at("note/a").set("ada");
  await copy.arrived();
  await before.set("bob");
  await kit.until(copy, () => copy.at("note/a").siblings.length > 0);
  expect(copy.at("note/a").siblings).toMatchObject([{ value: "ada", at: new Date(editedMs) }]);
});

test("json-merge keeps the fields of two devices and of an online writer, who all came through one node", async () => {
  const kit = await withPolicy("json-merge");
  await kit.shop.at("note/a").set({ a: 1, b: 1, c: 1 });
  const devices = [kit.device, kit.newDevice()];
  const [ada, eve] = (await Promise.all(devices.map((device) => kit.opened({}, device)))) as [Copy, Copy];
  await kit.goOffline(ada);
  await ada.at("note/a").set({ a: 2, b: 1, c: 1 });
  await eve.at("note/a").set({ a: 1, b: 1, c: 2 });
  await kit.shop.at("note/a").set({ a: 1, b: 2, c: 1 });
  await kit.goOnline(ada);
  await kit.until(eve, () => eve.unsent.length === 0);
  expect(await kit.shop.at("note/a").get()).toEqual({ a: 2, b: 2, c: 2 });
});

test("json-merge keeps the changes of all edits that travel in one batch", async () => {
  const kit = await withPolicy("json-merge");
  await kit.shop.at("note/a").set({ a: 1, b: 1, c: 1 });
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("note/a").set({ a: 2, b: 1, c: 1 });
  await copy.at("note/a").set({ a: 2, b: 1, c: 2 });
  kit.node.advance(1_000);
  await kit.shop.at("note/a").set({ a: 1, b: 2, c: 1 });
  await kit.goOnline(copy);
  expect([kit.batches().length, await kit.shop.at("note/a").get()]).toEqual([1, { a: 2, b: 2, c: 2 }]);
});

test("a tag that the feed told while another edit of its record waited can be removed", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  kit.fate = ({ body }) => (body ? problem(503, "overloaded") : undefined);
  await copy.at("cart/a").edit((it) => it.note.set("mine"));
  await kit.shop.at("cart/a").edit((it) => it.tags.add("theirs"));
  await kit.until(copy, () => copy.at("cart/a").now?.tags);
  await copy.at("cart/a").edit((it) => it.tags.remove("theirs"));
  await kit.goOnline(copy);
  expect([await kit.shop.at("cart/a").get(), copy.refused]).toEqual([{ note: "mine" }, []]);
});

test("a reset takes the counts that showed, and leaves later ones of the same node", async () => {
  const kit = await deviceKit();
  const count = (by: number) => kit.shop.at("count/a").edit((it) => it.increment(by));
  await count(4);
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("count/a").edit((it) => it.reset());
  await count(1);
  await kit.goOnline(copy);
  expect([copy.at("count/a").now, copy.refused]).toEqual([1, []]);
});

test("a reset takes the device's own count out of a sum with unseen ones", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/1").edit((it) => it.note.set("old"));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await kit.shop.at("cart/1").edit((it) => [it.milk.increment(5), it.note.set("bob")]);
  await copy.at("cart/1").edit((it) => it.milk.increment());
  await copy.at("cart/1").edit((it) => it.note.set("ada"));
  await copy.at("cart/1").edit((it) => it.milk.reset());
  await kit.goOnline(copy);
  expect(copy.refused).toEqual([]);
  const { now, siblings } = copy.at("cart/1");
  expect([now?.milk, [now?.note, ...siblings.map(({ value }) => value)].sort()]).toEqual([5, ["ada", "bob"]]);
});

test("a delete takes the device's confirmed and waiting counts, and leaves the count of another writer", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  const count = () => kit.shop.at("cart/1").edit((it) => it.milk.increment());
  await copy.at("cart/1").edit((it) => it.milk.increment(3));
  await kit.settled(copy);
  await kit.goOffline(copy);
  await copy.at("cart/1").edit((it) => it.milk.increment());
  await copy.at("cart/1").delete();
  await copy.at("cart/1").edit((it) => it.milk.increment(50));
  await count();
  await kit.goOnline(copy);
  expect([await kit.shop.at("cart/1").get(), copy.refused.map(({ slug }) => slug)]).toEqual([{ milk: 51 }, []]);
});

test("a delete behind a batch whose answer is lost for good takes the value of that batch", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("note/a").set("draft");
  kit.fate = ({ body }) => (body ? "lost" : kit.batches().length > 0 ? "down" : undefined);
  await kit.until(copy, () => kit.batches().length > 0 && copy.status === "offline");
  await copy.at("note/a").delete();
  kit.time.advance(48 * HOUR_MS);
  await kit.goOnline(copy);
  expect([await kit.shop.at("note/a").get(), copy.refused]).toEqual([undefined, []]);
});

test("a take waits for stock that all nodes only have to hear of", async () => {
  // The other owner of this node is nowhere.
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("count/box").edit((it) => it.keepWithin({ value: 5, min: 0 }));
  await copy.at("count/box").edit((it) => it.take());
  kit.fate = () => undefined;
  await kit.until(copy, () => {
    kit.node.advance(500);
    return copy.refused.length > 0 || kit.batches().length > 3;
  });
  expect([copy.refused, copy.unsent.length, copy.at("count/box").now]).toEqual([[], 1, 4]);
});

test.each([
  ["a page can read", new Response("<h1>Too large</h1>", { status: 413 })],
  ["a page can't read", "down" as const],
])("batches shrink before a proxy whose 413 %s", async (_, answer) => {
  const kit = await deviceKit({ nodes: ["http://eu", "http://us"] });
  const copy = await kit.opened();
  await kit.goOffline(copy);
  for (let n = 0; n < 12; n++)
    await copy.edit((at) => [at(`note/${n}`).set("word ".repeat(2_000)), at("count/a").increment()]);
  const refusal = (): Response | "down" => (answer === "down" ? answer : answer.clone());
  kit.fate = ({ body }) => (JSON.stringify(body ?? "").length > 70_000 ? refusal() : undefined);
  await kit.until(copy, () => {
    if (copy.status === "offline") kit.time.advance(2_000);
    return copy.unsent.length === 0;
  });
  expect([await kit.shop.at("count/a").get(), copy.refused]).toEqual([12, []]);
});

test("an object that the application changes in place, and then sets, merges by its changed fields", async () => {
  const kit = await withPolicy("json-merge");
  await kit.shop.at("note/a").set({ title: "old", note: "old" });
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("note/a").set(Object.assign(copy.at("note/a").now as object, { title: "ada" }));
  pass(kit, HOUR_MS);
  await kit.shop.at("note/a").set({ title: "old", note: "bob" });
  await kit.goOnline(copy);
  expect(copy.at("note/a").now).toEqual({ title: "ada", note: "bob" });
});

test("an edit that the feed has told hides nothing while its answer is missing, so a delete behind it is taken", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  kit.fate = ({ body }) => (body ? "lost" : undefined);
  await copy.at("cart/1").edit((it) => it.note.set("of Ada"));
  await kit.until(copy, () => copy.unsent.length === 0);
  await kit.goOffline(copy);
  await copy.at("cart/1").delete();
  await kit.shop.at("cart/1").edit((it) => it.tags.add("of Bob"));
  await kit.goOnline(copy);
  expect([copy.refused, await kit.shop.at("cart/1").get()]).toEqual([[], { tags: ["of Bob"] }]);
});

test("a refused value that is sent again stands beside the device's later one", async () => {
  const kit = await deviceKit();
  await kit.shop.at("note/a").set("stored");
  const copy = await kit.opened();
  kit.fate = ({ body }) => (body ? problem(422, "invalid-record") : undefined);
  await copy.at("note/a").set("old");
  await kit.until(copy, () => copy.refused.length > 0);
  kit.fate = () => undefined;
  await copy.at("note/a").set("corrected");
  await kit.settled(copy);
  await copy.refused[0]?.again();
  await kit.settled(copy);
  expect([(await kit.shop.at("note/a").read()).siblings.toSorted(), copy.refused]).toEqual([["corrected", "old"], []]);
});

test("two tabs that have not heard of each other's value leave siblings, and the next edit replaces both", async () => {
  const kit = await deviceKit();
  await kit.shop.at("note/a").set("stored");
  const [first, second] = [await kit.opened(), await kit.opened()];
  await kit.goOffline(first);
  await Promise.all([first.at("note/a").set("first"), second.at("note/a").set("second")]);
  await kit.until(first, () => [first, second].every((tab) => tab.at("note/a").siblings.length === 1));
  await kit.goOnline(first);
  const stored = async (): Promise<unknown[]> => (await kit.shop.at("note/a").read()).siblings.toSorted();
  expect([await stored(), first.refused]).toEqual([["first", "second"], []]);
  await second.at("note/a").set("both");
  await kit.settled(first);
  expect(await stored()).toEqual(["both"]);
});

test("bytes show their type while they wait, as they do afterwards", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  const bytes = { $b64: "iVBORw0KGgo=", contentType: "image/png" };
  await copy.at("note/a").set(bytes);
  expect(copy.at("note/a").now).toEqual(bytes);
  await kit.goOnline(copy);
  expect(copy.at("note/a").now).toEqual(bytes);
});

test("a take beside that of another person gets only a removal of the stock refused, and no other edit", async () => {
  const kit = await deviceKit();
  const { owners } = kit.node.replica;
  owners.set(owners.all.filter(({ id }) => id === owners.self));
  await kit.shop.at("cart/a").edit((it) => it.milk.keepWithin({ value: 2, min: 0 }));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  const cart = copy.at("cart/a");
  await cart.edit((it) => it.milk.take());
  // The refusal of this edit puts the others into batches of their own.
  await cart.edit((it) => it.tags.add("invalid"));
  await cart.edit((it) => it.note.set("bob"));
  await cart.edit((it) => it.milk.drop());
  await kit.shop.at("cart/a").edit((it) => [it.milk.take(), it.note.set("ada")]);
  kit.fate = ({ body }) => (JSON.stringify(body)?.includes("invalid") ? problem(422, "forbidden-field") : undefined);
  await kit.settled(copy);
  expect(copy.refused.map(({ slug }) => slug)).toEqual(["forbidden-field", "seen-lost"]);
  expect([cart.now?.note, ...cart.siblings.map(({ value }) => value)].sort()).toEqual(["ada", "bob"]);
});

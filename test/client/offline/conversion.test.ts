import { describe, expect, type TestContext, test } from "vitest";
import { openOn } from "../../../src/client/offline/offline.ts";
import type { OfflineOptions } from "../../../src/client/offline/types.ts";
import { earlierClient, whyNotBuildable } from "../../e2e/earlier-release.ts";
import { type Copy, deviceKit, type Kit, problem, restoredEmpty } from "./kit.ts";
import type { MemoryTab } from "./memory-device.ts";
import { actAsOldNode, type OldNode } from "./old-node.ts";

// Local stores without names, as the libraries of earlier releases wrote them. No unsent edit vanishes: it is applied
// once, or listed with its content.

/** Version 0.2.0. */
const SUPPORTED_RELEASE = "082b49f";
const RELEASES = ["09f2954", "f0dddec", "ac4463c", SUPPORTED_RELEASE];

const libraries = new Map<string, typeof openOn>();

async function libraryOf(release: string, skip: TestContext["skip"]): Promise<typeof openOn> {
  const known = libraries.get(release);
  if (known) return known;
  const why = whyNotBuildable(release);
  skip(why !== null, why ?? "");
  const library = (await import(earlierClient(release, "offline/offline.ts"))).openOn as typeof openOn;
  libraries.set(release, library);
  return library;
}

interface Before {
  readonly kit: Kit;
  readonly node: OldNode;
  readonly old: Copy;
  /** Ends the old tab, and upgrades the node and the library. The device stays offline. */
  upgrade(): void;
}

async function withRelease(release: string, { skip }: TestContext, whose?: Partial<OfflineOptions>): Promise<Before> {
  const kit = await deviceKit();
  await kit.shop.edit((at) => [
    ...(["note/a", "note/b", "note/c"] as const).map((key) => at(key).set("old")),
    at("cart/a").tags.add("x", "y"),
  ]);
  kit.openOn = await libraryOf(release, skip);
  const node = actAsOldNode(kit, release);
  const old = await kit.opened(whose);
  const upgrade = (): void => {
    old.tab.kill();
    node.upgrade();
    kit.openOn = undefined;
    kit.fate = () => "down";
  };
  return { kit, node, old, upgrade };
}

const count = (copy: Copy, by: number): Promise<void> => copy.at("count/a").edit((it) => it.increment(by));
const countOnline = ({ shop }: Kit, by: number): Promise<unknown> => shop.at("count/a").edit((it) => it.increment(by));
const listed = ({ refused }: Copy): string[] =>
  refused.map(({ slug, key, ops }) => `${slug} ${key} ${ops[0]?.by ?? ops[0]?.value ?? ops[0]?.op}`).sort();
const valuesAt = async (kit: Kit, key: `note/${string}`) => (await kit.shop.at(key).read()).siblings.toSorted();

async function atNode({ shop }: Kit): Promise<Record<string, unknown>> {
  return Object.fromEntries(await Array.fromAsync(shop.entries("")));
}

/** Lets the device send one batch, and go offline without its response. */
async function sendOnce(kit: Kit, copy: Copy, fate: "lost" | "down"): Promise<void> {
  kit.asked = [];
  kit.fate = ({ body }) => {
    if (!body) return undefined;
    kit.cutStreams();
    kit.fate = () => "down";
    return fate;
  };
  await kit.until(copy, () => kit.batches().length > 0 && copy.status === "offline");
}

type LastBatch = "was applied" | "never arrived" | "was applied, and its mark is gone";

/** A local store with a confirmed count of 1, a count of 10 without a response, and six edits that were never sent. */
async function leftBy(release: string, context: TestContext, lastBatch: LastBatch): Promise<Kit> {
  const { kit, node, old, upgrade } = await withRelease(release, context);
  await count(old, 1);
  await kit.settled(old);
  await kit.goOffline(old);
  await count(old, 10);
  node.writesMarks = lastBatch === "was applied";
  await sendOnce(kit, old, lastBatch === "never arrived" ? "down" : "lost");
  await count(old, 100);
  for (const value of ["first", "second"]) await old.at("note/a").set(value);
  await old.at("note/b").set("mine");
  await old.at("note/c").delete();
  await old.at("cart/a").edit((it) => it.tags.remove("x"));
  upgrade();
  expect(kit.queued().map(({ id }) => id)).toEqual(Array(7).fill(undefined));
  await kit.shop.at("note/b").set("theirs");
  await countOnline(kit, 1_000);
  return kit;
}

/** Connects the device, and kills its tab at one moment: before its first write, after it, before its second, and so
 *  on. Then another tab completes the work. Resolves with that tab, and whether the moment came. */
async function killedAt(moment: number, kit: Kit, library: typeof openOn): Promise<readonly [Copy, boolean]> {
  let left = moment;
  kit.fate = () => undefined;
  kit.openOn = (device, bucket, options) => {
    const { write, kill } = device as MemoryTab;
    device.write = (changes, ifQueued) => {
      if (left-- === 0) kill();
      const written = write(changes, ifQueued);
      if (left-- === 0) kill();
      return written;
    };
    return library(device, bucket, options);
  };
  const first = await kit.open();
  const isDone = (): boolean => first.status === "live" && kit.queued().every(({ refusal }) => refusal);
  await kit.until(first, () => left < 0 || isDone());
  first.tab.kill();
  const wasKilled = left < 0;
  kit.openOn = library;
  const next = await kit.open();
  await kit.settled(next);
  return [next, wasKilled];
}

describe.each(RELEASES)("a local store of %s", (release) => {
  const UNKNOWN = "outcome-unknown count/a 10";
  const CASES: [LastBatch, number, string[]][] = [
    ["was applied", 1_111, []],
    ["never arrived", 1_101, [UNKNOWN]],
    ["was applied, and its mark is gone", 1_111, [UNKNOWN]],
  ];

  test.for(CASES)("is converted through a kill at each write (its last batch %s)", async (given, context) => {
    const [lastBatch, sum, inDoubt] = given;
    let moment = 0;
    for (let wasKilled = true; wasKilled; moment++) {
      const kit = await leftBy(release, context, lastBatch);
      let copy: Copy;
      [copy, wasKilled] = await killedAt(moment, kit, openOn);
      const records = { "cart/a": { tags: ["y"] }, "count/a": sum, "note/a": "second", "note/b": "theirs" };
      expect([await atNode(kit), Object.fromEntries(copy.entries())], `at ${moment}`).toEqual([records, records]);
      expect(listed(copy), `at ${moment}`).toEqual([...inDoubt, "seen-lost note/b mine"]);
      expect([await valuesAt(kit, "note/a"), await valuesAt(kit, "note/b")]).toEqual([["second"], ["theirs"]]);
      copy.close();
    }
    expect(moment).toBeGreaterThan(10);
  });

  test("has its edits listed by the library of 0.2.0, through a kill at each write", async (context) => {
    const library = await libraryOf(SUPPORTED_RELEASE, context.skip);
    const unsent = ["cart/a update", "count/a 100", "note/a first", "note/a second", "note/b mine", "note/c delete"];
    let moment = 0;
    for (let wasKilled = true; wasKilled; moment++) {
      const kit = await leftBy(release, context, "was applied");
      const before = await atNode(kit);
      let copy: Copy;
      [copy, wasKilled] = await killedAt(moment, kit, library);
      expect([await atNode(kit), before["count/a"]], `at ${moment}`).toEqual([before, 1_011]);
      expect(listed(copy), `at ${moment}`).toEqual(unsent.map((edit) => `outcome-unknown ${edit}`));
      copy.close();
    }
    expect(moment).toBeGreaterThan(10);
  });

  test("shows its edits offline, and converts new edits with them", async (context) => {
    const kit = await leftBy(release, context, "was applied");
    const copy = await kit.open();
    const shown = { "cart/a": { tags: ["y"] }, "count/a": 111, "note/a": "second", "note/b": "mine" };
    expect(Object.fromEntries(copy.entries())).toEqual(shown);
    await copy.edit((at) => [at("note/a").set("third"), at("cart/a").tags.add("z")]);
    await copy.at("note/b").set("later");
    const arrived = copy.arrived().catch(({ slug }) => slug);
    await kit.goOnline(copy);
    expect([await arrived, listed(copy)]).toEqual(["seen-lost", ["seen-lost note/b later", "seen-lost note/b mine"]]);
    expect([await valuesAt(kit, "note/a"), copy.at("cart/a").now]).toEqual([["third"], { tags: ["y", "z"] }]);
    await copy.refused[1]?.again();
    await kit.settled(copy);
    expect(await valuesAt(kit, "note/b")).toEqual(["later"]);
  });

  test("keeps a refused edit, which can be sent again", async (context) => {
    const { kit, old, upgrade } = await withRelease(release, context);
    kit.fate = ({ body }) => body && problem(422, "invalid-record");
    await count(old, 5);
    await kit.until(old, () => old.refused.length > 0);
    upgrade();
    const copy = await kit.open();
    await kit.goOnline(copy);
    expect(listed(copy)).toEqual(["invalid-record count/a 5"]);
    await copy.refused[0]?.again();
    await kit.settled(copy);
    expect([copy.refused, await kit.shop.at("count/a").get()]).toEqual([[], 5]);
  });

  test("doesn't repeat a batch that a full disk couldn't note", async (context) => {
    const { kit, old, upgrade } = await withRelease(release, context);
    await kit.goOffline(old);
    await count(old, 5);
    const unnoted = kit.device.backup();
    await kit.goOnline(old);
    upgrade();
    kit.device = unnoted;
    const copy = await kit.open();
    await kit.goOnline(copy);
    expect([copy.refused, copy.at("count/a").now, await kit.shop.at("count/a").get()]).toEqual([[], 5, 5]);
  });
});

test("an edit in doubt leaves the list when its mark arrives", async (context) => {
  const kit = await leftBy("f0dddec", context, "never arrived");
  const delayed = JSON.stringify(kit.batches()[0]?.body);
  const copy = await kit.open();
  await kit.goOnline(copy);
  expect(listed(copy)).toContain("outcome-unknown count/a 10");
  actAsOldNode(kit, "f0dddec");
  await kit.node.call("POST", "/v1/batch?atomic", { body: delayed, headers: { "content-type": "application/json" } });
  await kit.until(copy, () => copy.refused.length === 1);
  expect([listed(copy), copy.at("count/a").now]).toEqual([["seen-lost note/b mine"], 1_111]);
});

test("a value that arrived while an edit lay on top of it was never seen, and stays", async (context) => {
  const { kit, old, upgrade } = await withRelease("ac4463c", context);
  kit.fate = ({ body }) => (body ? problem(401, "unauthorized") : undefined);
  await old.at("note/a").set("first");
  await kit.shop.edit((at) => [at("note/a").set("theirs"), at("note/b").set("received")]);
  await kit.until(old, () => old.at("note/b").now === "received");
  upgrade();
  const copy = await kit.open();
  await copy.at("note/a").set("second");
  await kit.goOnline(copy);
  expect([await valuesAt(kit, "note/a"), copy.refused.length]).toEqual([["theirs"], 2]);
});

test("a condition or a TTL needs an unchanged record, and dependent edits are listed too", async (context) => {
  const { kit, old, upgrade } = await withRelease("ac4463c", context);
  await kit.goOffline(old);
  await old.at("cart/a").edit((it) => it.milk.increment(1), { onlyIf: "present" });
  await old.at("cart/a").edit((it) => it.milk.increment(10), { ttl: "1h" });
  await old.at("cart/a").edit((it) => it.milk.increment(100));
  await old.at("cart/new").edit((it) => it.note.set("mine"));
  await old.at("cart/new").edit((it) => it.tags.add("mine"));
  await old.at("note/a").delete({ onlyIf: "present" });
  upgrade();
  await kit.shop.edit((at) => [at("cart/a").tags.add("z"), at("cart/new").note.set("theirs")]);
  const copy = await kit.open();
  await kit.goOnline(copy);
  expect(listed(copy)).toEqual(["a", "a", "new", "new"].map((key) => `seen-lost cart/${key} update`));
  expect(await atNode(kit)).toEqual({
    "cart/a": { milk: 100, tags: ["x", "y", "z"] },
    "cart/new": { note: "theirs" },
    "note/b": "old",
    "note/c": "old",
  });
});

test("an edit doesn't expire with a TTL that its author hasn't seen", async (context) => {
  const { kit, old, upgrade } = await withRelease("ac4463c", context);
  await kit.goOffline(old);
  await old.at("cart/a").edit((it) => it.tags.add("mine"));
  upgrade();
  await kit.shop.at("cart/a").edit((it) => it.tags.add("z"), { ttl: "1h" });
  const copy = await kit.open();
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost", detail: expect.stringContaining("expiry time") }]);
});

test("converted edits are upgraded, and an edit of the new version replaces their values", async (context) => {
  const { kit, old, upgrade } = await withRelease("ac4463c", context, { version: 1 });
  await kit.goOffline(old);
  for (const value of ["first", "second"]) await old.at("note/old").set(value);
  await old.at("note/old-a").set("moved");
  upgrade();
  const keys: Record<string, string> = { "note/old": "note/new", "note/old-a": "note/a" };
  const copy = await kit.open({
    version: 2,
    upgrade: (parts) => parts.map((part) => ({ ...part, key: keys[part.key] ?? part.key })),
  });
  await copy.at("note/new").set("third");
  await kit.goOnline(copy);
  expect([await valuesAt(kit, "note/new"), await valuesAt(kit, "note/a")]).toEqual([["third"], ["moved", "old"]]);
  expect([await kit.shop.at("note/old").get(), copy.refused]).toEqual([undefined, []]);
});

test("a full disk delays the conversion, and nothing is sent before it is stored", async (context) => {
  const kit = await leftBy("09f2954", context, "was applied");
  const copy = await kit.open();
  kit.device.isFull = true;
  kit.asked = [];
  kit.fate = () => undefined;
  await kit.until(copy, () => copy.refused.length > 0);
  await countOnline(kit, 10_000);
  await kit.until(copy, () => copy.at("count/a").now === 11_111);
  expect([copy.status, kit.batches()]).toEqual(["full", []]);
  kit.device.isFull = false;
  await kit.settled(copy);
  expect([listed(copy), await valuesAt(kit, "note/a")]).toEqual([["seen-lost note/b mine"], ["second"]]);
  expect(await kit.shop.at("count/a").get()).toBe(11_111);
});

test("the edits wait while the nodes send no names", async (context) => {
  const { kit, node, old } = await withRelease("ac4463c", context);
  await kit.goOffline(old);
  await old.at("note/a").set("mine");
  old.tab.kill();
  kit.openOn = undefined;
  kit.fate = () => undefined;
  const copy = await kit.open();
  await kit.until(copy, () => copy.why?.includes("feature level 6"));
  expect([copy.status, copy.unsent.length, kit.batches()]).toEqual(["offline", 1, []]);
  node.upgrade();
  await kit.settled(copy);
  expect([copy.refused, await valuesAt(kit, "note/a")]).toEqual([[], ["mine"]]);
});

test("the work that f0dddec has stored is listed after a restore, and `again` warns once", async (context) => {
  const { kit, old, upgrade } = await withRelease("f0dddec", context);
  await old.edit((at) => [at("count/a").increment(3), at("note/a").set("mine")]);
  await kit.settled(old);
  upgrade();
  const restored = await restoredEmpty(kit);
  const copy = await restored.opened();
  expect(copy.refused).toMatchObject([{ slug: "restored" }]);
  expect(copy.refused[0]?.parts.map(({ key }) => key).sort()).toEqual(["count/a", "note/a"]);
  await copy.refused[0]?.again();
  expect([copy.unsent, copy.refused[0]?.detail]).toEqual([[], expect.stringContaining("acts on what shows now")]);
  await copy.refused[0]?.again();
  await restored.settled(copy);
  expect([await restored.shop.at("count/a").get(), copy.at("note/a").now, copy.refused]).toEqual([3, "mine", []]);
});

test.for(["09f2954", "f0dddec"])("the library of %s lists each edit that it sends", async (release, context) => {
  const { kit, node, old } = await withRelease(release, context);
  node.upgrade();
  await count(old, 5);
  await kit.settled(old);
  expect([listed(old), await kit.shop.at("count/a").get()]).toEqual([["outcome-unknown count/a 5"], undefined]);
});

test.for(["ac4463c", SUPPORTED_RELEASE])("the library of %s works with names", async (release, { skip }) => {
  const kit = await deviceKit();
  await kit.shop.edit((at) => [at("cart/a").tags.add("x", "y"), at("count/a").increment(5), at("note/a").set("old")]);
  kit.openOn = await libraryOf(release, skip);
  const old = await kit.opened();
  await kit.goOffline(old);
  await old.edit((at) => [at("cart/a").tags.remove("x"), at("cart/a").milk.increment(), at("note/a").set("mine")]);
  await sendOnce(kit, old, "lost");
  await old.at("count/a").delete();
  await kit.shop.at("cart/a").edit((it) => [it.tags.add("z"), it.milk.increment(10)]);
  await kit.goOnline(old);
  const records = { "cart/a": { milk: 11, tags: ["y", "z"] }, "note/a": "mine" };
  expect([old.refused, await atNode(kit), await valuesAt(kit, "note/a")]).toEqual([[], records, ["mine"]]);
});

test.each([
  ["a mark", { mark: { device: "phone", value: "first" } }, {}],
  ["the member offline", {}, { offline: { revision: null, sawMore: true } }],
])("a node refuses a batch that has %s and no names, and writes nothing", async (_, terms, more) => {
  const { node, shop } = await deviceKit();
  const items = [{ action: "ops", bucket: "shop", key: "count/a", ops: [{ op: "increment", by: 1 }], ...more }];
  const refusal = await node.json("POST", "/v1/batch?atomic", { seen: "", ...terms, items });
  expect(refusal).toMatchObject({ type: "outcome-unknown", status: 409 });
  expect(await shop.at("count/a").get()).toBeUndefined();
});

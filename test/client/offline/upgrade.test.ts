import { expect, test } from "vitest";
import type { OfflineOptions } from "../../../src/client/offline/types.ts";
import type { AttachmentEdit } from "../../../src/client/types.ts";
import { type Copy, deviceKit, type Kit, problem, restoredEmpty } from "./kit.ts";

// Edits that an older version of the application has left. In version 2, counts are called `count/new/…`.

const V2 = {
  version: 2,
  upgrade: (parts) => parts.map((part) => ({ ...part, key: part.key.replace("count/", "count/new/") })),
} satisfies Partial<OfflineOptions>;

/** Leaves increments of version 1 in the queue, without a connection. */
async function leftBehind(...keys: `count/${string}`[]): Promise<Kit> {
  const kit = await deviceKit();
  const old = await kit.opened({ version: 1 });
  await kit.goOffline(old);
  for (const key of keys) await old.at(key).edit((it) => it.increment());
  old.tab.kill();
  return kit;
}

const keysSent = (kit: Kit): unknown[] => kit.batches().map(({ body }) => body?.items.map(({ key }) => key));
const valuesAt = async (kit: Kit, key: `note/${string}`) => (await kit.shop.at(key).read()).siblings.toSorted();
const slugsOf = (copy: Copy): string[] => copy.refused.map(({ slug }) => slug);

test.each([false, true])("old edits show and count in the new shape, once (the disk is full: %s)", async (isFull) => {
  const kit = await leftBehind("count/a", "count/a");
  const versions = new Set<number>();
  const copy = await kit.open({ ...V2, upgrade: (parts, version) => (versions.add(version) ? V2.upgrade(parts) : []) });
  expect(copy.entries()).toEqual([["count/new/a", 2]]);
  await copy.at("count/new/a").edit((it) => it.increment());
  kit.device.isFull = isFull;
  kit.fate = ({ body }) => (body && kit.batches().length === 1 ? "lost" : undefined);
  await kit.until(copy, () => kit.queued().length === 0);
  expect([copy.entries(), copy.refused, [...versions]]).toEqual([[["count/new/a", 3]], [], [1]]);
  expect(new Set(keysSent(kit).flat())).toEqual(new Set(["count/new/a"]));
});

/** Version 1 sends two increments of count/a to its first node without a response, and then increments count/b. */
async function leftUnanswered(kit: Kit, fate: "lost" | "down", node = "eu"): Promise<void> {
  const old = await kit.opened({ version: 1 });
  await kit.goOffline(old);
  for (const key of ["count/a", "count/a"] as const) await old.at(key).edit((it) => it.increment());
  kit.fate = (request) =>
    request.body ? fate : request.node !== node || kit.batches().length > 0 ? "down" : undefined;
  await kit.until(old, () => kit.batches().length > 0 && old.status === "offline");
  await old.at("count/b").edit((it) => it.increment());
  old.tab.kill();
  kit.asked = [];
  kit.fate = () => undefined;
}

const BOTH = { nodes: ["http://eu", "http://us"] };
const AS_OLD = { "count/a": 2, "count/new/b": 1 };
const AS_NEW = { "count/new/a": 2, "count/new/b": 1 };

test.each([
  ["was applied", "lost", "eu", AS_OLD],
  ["never arrived", "down", "eu", AS_NEW],
  ["never arrived at another node", "down", "us", AS_NEW],
] as const)(
  "an old version's batch that %s counts once, and isn't sent in its old form",
  async (_, fate, node, counts) => {
    const kit = await deviceKit(BOTH);
    await leftUnanswered(kit, fate, node);
    const copy = await kit.open(V2);
    await kit.settled(copy);
    expect([Object.fromEntries(copy.entries()), copy.refused]).toEqual([counts, []]);
    expect(keysSent(kit).flat()).not.toContain("count/a");
  },
);

test("if the node that got an old batch stays unreachable, the batch is repeated in its old form", async () => {
  const kit = await deviceKit(BOTH);
  await leftUnanswered(kit, "down", "us");
  kit.fate = ({ node }) => (node === "us" ? "down" : undefined);
  const copy = await kit.open(V2);
  await kit.until(copy, () => kit.asked.length > 6);
  expect(kit.batches()).toEqual([]);
  kit.time.advance(30_000);
  await kit.settled(copy);
  expect([Object.fromEntries(copy.entries()), copy.refused]).toEqual([AS_OLD, []]);
});

test("an old request that arrives after its rewritten edits has no effect", async () => {
  const kit = await deviceKit();
  const { asked } = kit;
  await leftUnanswered(kit, "down");
  const copy = await kit.open(V2);
  await kit.settled(copy);
  const body = JSON.stringify(asked.find((request) => request.body)?.body);
  expect(body).toContain('"count/a"');
  await kit.node.call("POST", "/v1/batch?atomic", { body, headers: { "content-type": "application/json" } });
  expect([await kit.shop.at("count/a").get(), await kit.shop.at("count/new/a").get()]).toEqual([undefined, 2]);
});

test("an old batch that never arrived and can't be upgraded is listed, and not sent", async () => {
  const kit = await deviceKit();
  await leftUnanswered(kit, "down");
  const copy = await kit.open({ version: 2, upgrade: (parts) => (parts[0]?.key === "count/a" ? [] : parts) });
  await kit.settled(copy);
  expect([slugsOf(copy), keysSent(kit)]).toEqual([["upgrade-failed", "upgrade-failed"], [["count/b"]]]);
});

test("a renamed field arrives although a schema refuses the name that was sent", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/a").edit((it) => it.milk.increment());
  const old = await kit.opened({ version: 1 });
  kit.fate = () => "down";
  await old.at("cart/a").edit((it) => Reflect.get(it, "memo").set("bob"), { onlyIf: "present" });
  await kit.until(old, () => kit.batches().length > 0);
  await old.at("cart/a").edit((it) => it.tags.add("done"), { onlyIf: "present" });
  old.tab.kill();
  kit.fate = ({ body }) => (JSON.stringify(body ?? {}).includes("memo") ? problem(422, "invalid-record") : undefined);
  const copy = await kit.open({
    version: 2,
    upgrade: (parts) => JSON.parse(JSON.stringify(parts).replace("memo", "note")),
  });
  await kit.settled(copy);
  expect([await kit.shop.at("cart/a").get(), copy.refused]).toEqual([{ milk: 1, note: "bob", tags: ["done"] }, []]);
});

test.each<[string, OfflineOptions["upgrade"]]>([
  ["is missing", undefined],
  ["throws", () => JSON.parse("")],
  ["returns nothing", () => []],
  ["is async", (async (parts: unknown) => parts) as never],
  ["misspells a condition", (parts) => parts.map((part) => ({ ...part, onlyif: "present" }))],
  ["loses an amount", (parts) => parts.map((part) => ({ ...part, ops: [{ op: "increment", by: undefined }] }))],
  ...[
    { op: "assign", value: undefined },
    { op: "set", value: 1 },
    { op: "add" },
    { op: "increment", by: 0.5 },
    { op: "removeField", field: undefined },
    { op: "update", field: undefined, ops: [{ op: "enable" }] },
    { op: "update", field: "a", ops: [{ op: "assign" }] },
  ].map((op): [string, OfflineOptions["upgrade"]] => [
    `returns ${JSON.stringify(op)}`,
    (parts) => parts.map((part) => ({ ...part, ops: [op] })),
  ]),
  ["leaves the prefix", (parts) => parts.map((part) => ({ ...part, key: "note/a" }))],
])("if upgrade %s, the edit is refused and kept for a later version", async (_, upgrade) => {
  const kit = await leftBehind("count/a");
  const copy = await kit.open({ version: 2, prefix: "count/", ...(upgrade && { upgrade }) });
  expect([slugsOf(copy), copy.entries()]).toEqual([["upgrade-failed"], []]);
  await expect(copy.refused[0]?.again()).rejects.toMatchObject({ slug: "upgrade-failed" });
  await copy.at("count/b").edit((it) => it.increment());
  await kit.goOnline(copy);
  copy.tab.kill();
  const fixed = await kit.opened({ ...V2, version: 3 });
  expect([slugsOf(fixed), keysSent(kit)]).toEqual([["upgrade-failed"], [["count/b"]]]);
  await fixed.refused[0]?.again();
  await kit.settled(fixed);
  expect(Object.fromEntries(fixed.entries())).toEqual({ "count/b": 1, "count/new/a": 1 });
});

test("old edits that build on one that can't be upgraded are refused with it", async () => {
  const kit = await deviceKit();
  const old = await kit.opened({ version: 1 });
  await kit.goOffline(old);
  await old.at("count/a").edit((it) => it.increment(7));
  for (const key of ["count/a", "count/b"] as const) await old.at(key).edit((it) => it.increment());
  old.tab.kill();
  const copy = await kit.open({ version: 2, upgrade: (parts) => (parts[0]?.ops[0]?.by === 7 ? [] : parts) });
  await copy.at("count/a").edit((it) => it.increment(100));
  await kit.goOnline(copy);
  await kit.until(copy, () => copy.unsent.length === 0);
  expect(slugsOf(copy)).toEqual(["upgrade-failed", "upgrade-failed"]);
  expect([await kit.shop.at("count/a").get(), await kit.shop.at("count/b").get()]).toEqual([100, 1]);
  await copy.refused[1]?.again();
  await kit.until(copy, () => copy.unsent.length === 0);
  expect(await kit.shop.at("count/a").get()).toBe(101);
});

test("a removal that upgrade moves to another key is refused, and `again` removes what shows there", async () => {
  const kit = await deviceKit();
  await kit.shop.at("count/a").edit((it) => it.increment());
  const old = await kit.opened({ version: 1 });
  await kit.goOffline(old);
  await old.at("count/a").delete();
  old.tab.kill();
  await kit.shop.at("count/new/a").edit((it) => it.increment());
  const copy = await kit.open(V2);
  await kit.goOnline(copy);
  await kit.until(copy, () => copy.at("count/new/a").now === 1);
  expect(slugsOf(copy)).toEqual(["seen-lost"]);
  await expect(copy.arrived()).rejects.toMatchObject({ slug: "seen-lost" });
  await copy.refused[0]?.again();
  await kit.settled(copy);
  expect(await kit.shop.at("count/new/a").get()).toBeUndefined();
});

test("a removal that upgrade gives another element is refused", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/a").edit((it) => it.tags.add("Saw"));
  const old = await kit.opened({ version: 1 });
  await kit.goOffline(old);
  await old.at("cart/a").edit((it) => it.tags.remove("Saw"));
  old.tab.kill();
  const copy = await kit.open({
    version: 2,
    upgrade: (parts) => JSON.parse(JSON.stringify(parts).replace("Saw", "saw")),
  });
  await kit.goOnline(copy);
  expect(slugsOf(copy)).toEqual(["seen-lost"]);
});

test("the edits of an old tab are rewritten by the new one that leads, and replace only what their author saw", async () => {
  const kit = await deviceKit();
  await kit.shop.at("note/a").set("seen");
  const upgrade: OfflineOptions["upgrade"] = (parts) =>
    parts.map((part) => ({ ...part, ops: part.ops.map((op) => ({ ...op, value: `${op.value}!` })) }));
  const copy = await kit.opened({ version: 1, upgrade });
  const old = await kit.opened();
  await kit.goOffline(copy);
  await old.edit((at) => [at("note/a").set("mine"), at("note/b").set("mine")]);
  await kit.shop.at("note/b").set("unseen");
  await kit.goOnline(copy);
  expect([await valuesAt(kit, "note/a"), await valuesAt(kit, "note/b")]).toEqual([["mine!"], ["mine!", "unseen"]]);
  await expect(kit.open({ version: "2" as never })).rejects.toMatchObject({ slug: "bad-option" });
});

test("while an old tab leads, a new tab's removal of what it shows as rewritten is refused", async () => {
  const kit = await deviceKit();
  const old = await kit.opened({ version: 1 });
  await kit.goOffline(old);
  await old.at("count/a").edit((it) => it.increment());
  const copy = await kit.open(V2);
  await copy.at("count/new/a").delete();
  await kit.goOnline(old);
  await kit.until(copy, () => copy.unsent.length === 0);
  expect([copy.entries(), slugsOf(copy)]).toEqual([[["count/a", 1]], ["seen-lost"]]);
  await copy.at("count/a").delete();
  await kit.until(copy, () => copy.unsent.length === 0);
  expect([copy.entries(), slugsOf(copy)]).toEqual([[], ["seen-lost"]]);
});

test("each edit that a restore has lost is listed in the shape of this version", async () => {
  const kit = await deviceKit();
  // This node has no store for chunks, so the file becomes a plain value on its way.
  const { call } = kit.node;
  const asValue = (body: unknown): string => String(body).replace(/"attach".*?}/, '"assign","value":1}');
  Object.assign(kit.node, {
    call: (...[method, path, init]: Parameters<typeof call>) =>
      call(method, path, init?.body ? { ...init, body: asValue(init.body) } : init),
  });
  const old = await kit.opened({ version: 1 });
  await old.at("cart/a").edit((it) => it.milk.increment(1));
  await kit.settled(old);
  old.tab.kill();
  const upgrade: OfflineOptions["upgrade"] = (parts) => JSON.parse(JSON.stringify(parts).replace(/"by":\d+/g, "$&000"));
  const copy = await kit.opened({ version: 2, upgrade });
  await copy.at("cart/a").edit((it) => it.milk.increment(20));
  await copy.at("cart/a").edit((it) => (it.note as unknown as AttachmentEdit).attach(new Uint8Array()));
  await copy.at("cart/a").edit((it) => it.tags.add("after the file"));
  await kit.settled(copy);
  copy.tab.kill();

  const restored = await restoredEmpty(kit);
  const after = await restored.opened({ version: 2, upgrade });
  expect(after.refused.map(({ slug, ops }) => [slug, ...ops.map((op) => op.ops)])).toMatchObject([
    ["restored", [{ by: 1_000 }]],
    ["restored", [{ by: 20 }]],
    ["restored", [{ op: "attach" }]],
    ["restored", [{ op: "add" }]],
  ]);
  await expect(after.arrived()).rejects.toMatchObject({ slug: "restored" });
});

test("a value that upgrade moves replaces none that its new place had, and the device's own follow each other", async () => {
  const kit = await deviceKit();
  await kit.shop.at("note/new/taken").set("of Bob");
  const old = await kit.opened({ version: 1 });
  await kit.goOffline(old);
  for (const key of ["note/taken", "note/free", "note/raced"] as const) await old.at(key).set("of Ada");
  await old.at("note/free").set("her last", { onlyIf: "present" });
  old.tab.kill();
  await kit.shop.at("note/new/raced").set("of Bob");
  const copy = await kit.open({
    version: 2,
    upgrade: (parts) => parts.map((part) => ({ ...part, key: part.key.replace("/", "/new/") })),
  });
  await kit.goOnline(copy);
  const values = await Promise.all(["taken", "free", "raced"].map((name) => valuesAt(kit, `note/new/${name}`)));
  expect([values, copy.refused]).toEqual([[["of Ada", "of Bob"], ["her last"], ["of Ada", "of Bob"]], []]);
});

import { expect, test } from "vitest";
import type { AttachmentEdit } from "../../../src/client/types.ts";
import { asOnlyOwner } from "../served.ts";
import { type Copy, deviceKit, type Kit, problem, type Request } from "./kit.ts";

// How edits get from the queue to a node: once, in order, and never dropped.

const DAY_MS = 86_400_000;
const BOTH = { nodes: ["http://eu", "http://us"] };
const count = (copy: Copy, by = 1): Promise<void> => copy.at("count/a").edit((it) => it.increment(by));

/** eu is down, and us can't decide about old batches, because it has had no contact with eu. */
function withLoneNode({ node, body }: Request): Response | "down" | undefined {
  if (node === "eu") return "down";
  const refusal = { type: "outcome-unknown", detail: "eu may have applied it", unheard: ["eu"] };
  return JSON.stringify(body ?? {}).includes("retryAgeMs") ? Response.json(refusal, { status: 504 }) : undefined;
}

/** A feed that is live, and tells nothing. @param ends gets a function that ends it */
function silentFeed({ time: { nowMs } }: Kit, ends: (() => void)[] = []): Response {
  const start = (out: ReadableStreamDefaultController): void => {
    out.enqueue(new TextEncoder().encode('{"kind":"token","token":"t"}\n'));
    ends.push(() => out.close());
  };
  const headers = { "starling-node": "eu", "starling-ids": "0", "starling-clock": `${nowMs}` };
  return new Response(new ReadableStream({ start }), { headers });
}

test("an edit whose answer was lost counts once, and later edits replace it", async () => {
  const kit = await deviceKit();
  const first = await kit.opened();
  // The device hears nothing more, so all its edits have seen the same.
  await kit.goOffline(first);
  await first.edit((at) => [at("count/a").increment(), at("note/a").set("first")]);
  await first.at("note/a").delete();
  await first.at("note/a").set("last");
  kit.fate = ({ body }) => (body ? "lost" : kit.batches().length > 0 ? "down" : undefined);
  await kit.until(first, () => kit.batches().length > 0 && first.status === "offline");
  first.tab.kill();
  const copy = await kit.open();
  await kit.goOnline(copy);
  expect(await kit.shop.at("count/a").get()).toBe(1);
  expect((await kit.shop.at("note/a").read()).siblings).toEqual(["last"]);
});

test("a refused edit keeps its content and reason, and holds up no other; it can be sent again", async () => {
  const kit = await deviceKit();
  asOnlyOwner(kit.node);
  const stock = (op: object) => kit.node.json("POST", "/v1/ops/shop/count/box", { ops: [op] });
  await stock({ op: "bound", value: 1, min: 0 });
  const copy = await kit.opened();
  await kit.goOffline(copy);
  for (let n = 0; n < 40; n++)
    await (n === 25 ? copy.edit((at) => [at("cart/a").milk.increment(), at("count/box").take()]) : count(copy));
  const arrived = copy.arrived().catch(({ slug }) => slug);
  await stock({ op: "take" });
  await kit.goOnline(copy);
  expect([await arrived, copy.at("count/a").now, copy.at("cart/a").now]).toEqual(["out-of-bounds", 39, undefined]);
  expect(kit.batches().length).toBeLessThan(20);
  const [refused] = (await kit.open()).refused;
  expect(refused).toMatchObject({ key: "count/box", ops: [{ op: "take", by: 1 }], slug: "out-of-bounds" });
  expect(refused?.detail).toBe("the counter is at 0, and must not go below 0");
  expect(refused?.parts.map(({ key }) => key)).toEqual(["cart/a", "count/box"]);

  await expect(refused?.again()).rejects.toMatchObject({ slug: "out-of-bounds" });
  await stock({ op: "giveBack", by: 2 });
  await kit.until(copy, () => copy.at("count/box").now === 2);
  await Promise.all([refused?.again(), refused?.again()]);
  await kit.settled(copy);
  expect([copy.refused, await kit.shop.at("cart/a").get()]).toEqual([[], { milk: 1 }]);
});

test.each([
  [false, "wrong-type"],
  [true, undefined],
])("after a waiting call of arrived has rejected, and a new edit (%s), the next one says %s", async (edits, said) => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await count(copy);
  const abandoned = copy.arrived().catch(({ slug }) => slug);
  await kit.shop.at("count/a" as "note/").set("of another type");
  await kit.goOnline(copy);
  expect(await abandoned).toBe("wrong-type");
  if (edits) await copy.at("note/new").set(1);
  await kit.settled(copy);
  expect(await copy.arrived().catch(({ slug }) => slug)).toBe(said);
});

test.each(["take", "decrement"] as const)("an edit that gives back a refused %s is refused with it", async (verb) => {
  const kit = await deviceKit();
  asOnlyOwner(kit.node);
  const stock = (op: object) => kit.node.json("POST", "/v1/ops/shop/count/box", { ops: [op] });
  await stock({ op: "bound", value: 1, min: 0 });
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.edit((at) => [at("note/booking").set("mine"), at("count/box")[verb]()]);
  await copy.edit((at) => [at("note/booking").delete(), at("count/box").giveBack()]);
  await count(copy);
  await stock({ op: "take" });
  await kit.goOnline(copy);
  expect(copy.refused.map(({ slug }) => slug)).toEqual(["out-of-bounds", "out-of-bounds"]);
  expect([await kit.shop.at("count/box").get(), await kit.shop.at("count/a").get()]).toEqual([0, 1]);
});

test("more records than a node takes in a batch arrive in several", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  for (let n = 0; n < 120; n++) await copy.at(`note/${n}`).set(n);
  const arrived = copy.arrived();
  await kit.goOnline(copy);
  await arrived;
  expect([copy.refused, copy.entries().length]).toEqual([[], 120]);
});

test.each([
  ["401", () => problem(401, "unauthorized")],
  ["429", () => problem(429, "too-many-requests")],
  ["503", () => problem(503, "overloaded")],
  ["an upgrade that is not final", () => problem(409, "level-not-final")],
  ["a proxy's 403", () => Response.json({ message: "no" }, { status: 403 })],
  ["a hotel's page", () => new Response("<h1>Welcome</h1>")],
])("%s takes no edit out of the queue", async (_, answer) => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  kit.fate = ({ body }) => (body ? answer() : undefined);
  await count(copy);
  await kit.until(copy, () => kit.batches().length > 5);
  expect([copy.unsent.length, copy.refused]).toEqual([1, []]);
  await kit.goOnline(copy);
  expect(await kit.shop.at("count/a").get()).toBe(1);
});

test("after 30 s in which nodes lack what the device saw, it says `late`", async () => {
  const kit = await deviceKit(BOTH);
  const copy = await kit.opened();
  kit.fate = ({ body }) => (body && !body.late ? problem(504, "session-not-met") : undefined);
  await count(copy);
  await kit.until(copy, () => kit.batches().length > 5);
  expect(new Set(kit.batches().map(({ node, body }) => `${node} ${body?.late}`)).size).toBe(2);
  kit.time.advance(30_000);
  await kit.settled(copy);
  expect(await kit.shop.at("count/a").get()).toBe(1);
});

test("edits that have waited 30 s together don't wait again one by one, but a new edit does", async () => {
  const kit = await deviceKit(BOTH);
  const copy = await kit.opened();
  const isLacking = ({ items }: NonNullable<Request["body"]>): boolean => items.some(({ key }) => key === "note/lost");
  kit.fate = ({ body }) => (body && isLacking(body) && !body.late ? problem(504, "session-not-met") : undefined);
  await copy.at("note/lost").set(1);
  await kit.until(copy, () => kit.batches().length > 1);
  // A delete travels without other edits of its record, so these are three more batches. The node lacks nothing for the first two.
  await copy.at("note/kept").set(2);
  await copy.at("note/kept").delete();
  await copy.at("note/kept").set(3);
  await copy.at("note/lost").set(4);
  kit.time.advance(30_000);
  await kit.settled(copy);
  expect(await kit.shop.at("note/lost").get()).toBe(4);
  kit.asked = [];
  await count(copy);
  await kit.settled(copy);
  expect(kit.batches().map(({ body }) => body?.late)).toEqual([undefined]);
});

test("a confirmed edit that a disk has lost is sent again as it was, before the edits behind it", async () => {
  const kit = await deviceKit();
  const first = await kit.opened();
  const answer = { results: [{ context: "of-lost-values" }], after: "a-lost-batch" };
  kit.fate = ({ body }) => body && Response.json(answer, { headers: { "starling-node": "eu" } });
  await first.at("note/lost").set(1);
  await first.arrived();
  first.tab.kill();
  kit.fate = () => undefined;
  const copy = await kit.opened();
  await count(copy);
  const reasons: unknown[] = [];
  copy.onChange(() => reasons.push(copy.why));
  await kit.until(copy, () => {
    kit.time.advance(5_000);
    return kit.queued().length === 0 && !copy.why;
  });
  expect(reasons).toContainEqual(expect.stringContaining("lacks an earlier edit"));
  const [lost, again, next] = kit.batches().map(({ body }) => body);
  const ageless = (body: unknown): string => JSON.stringify(body).replaceAll(/(?:ge|sent)Ms":\d+/g, "");
  expect([ageless(again), next?.items[0]?.key]).toEqual([ageless(lost), "count/a"]);
  expect([copy.at("note/lost").now, await kit.shop.at("note/lost").get()]).toEqual([1, 1]);
});

test("a confirmed edit that the feed is late to tell counts once", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.edit((at) => [at("count/a").increment(), at("note/a").set(1)]);
  kit.fate = ({ body }) => (body ? undefined : silentFeed(kit));
  await kit.until(copy, () => {
    if (copy.unsent.length === 0) kit.time.advance(5_000);
    return kit.batches().length > 1 && copy.unsent.length === 0;
  });
  expect([await kit.shop.at("count/a").get(), (await kit.shop.at("note/a").read()).siblings]).toEqual([1, [1]]);
});

test("an old local store lists a batch that has a response but no mark, and sends later edits", async () => {
  const kit = await deviceKit();
  const edit = {
    name: "old",
    parts: [{ key: "note/a", ops: [{ op: "assign", value: 1 }] }],
    seen: "",
    counted: 0,
    atMs: 0,
  };
  const sending = { device: "phone", answered: 1, own: new Map() };
  await kit.device.tab().write([
    ["queue", undefined, edit],
    ["copy", "state", { place: { token: "", serial: 1, counted: 0 }, sending }],
  ]);
  const copy = await kit.opened();
  expect([copy.refused, copy.unsent]).toMatchObject([[{ slug: "outcome-unknown", ops: [{ value: 1 }] }], []]);
  await count(copy);
  await kit.settled(copy);
  expect(await kit.shop.at("count/a").get()).toBe(1);
});

test("an old edit waits for the node that may have it, and is then listed", async () => {
  const kit = await deviceKit(BOTH);
  await kit.shop.at("count/a").edit((it) => it.increment(100));
  const copy = await kit.opened();
  let isAsked = false;
  kit.fate = ({ body }) => {
    isAsked ||= body !== undefined;
    return isAsked ? "down" : undefined;
  };
  await count(copy);
  await kit.until(copy, () => copy.status === "offline");
  await count(copy, 10);
  kit.time.advance(2 * DAY_MS);
  kit.fate = withLoneNode;
  kit.asked = [];
  await kit.until(copy, () => kit.asked.length > 10);
  expect([copy.refused, await kit.shop.at("count/a").get()]).toEqual([[], 100]);
  kit.time.advance(30_000);
  await kit.settled(copy);
  expect(copy.refused).toMatchObject([{ slug: "outcome-unknown", ops: [{ by: 1 }] }]);
  expect(await kit.shop.at("count/a").get()).toBe(110);
});

test("a refusal is not final while another node may have taken the edit; its mark ends the doubt", async () => {
  const kit = await deviceKit(BOTH);
  const copy = await kit.opened();
  kit.fate = ({ node, body }) => {
    if (node === "us") return body ? problem(409, "out-of-bounds") : undefined;
    return "down";
  };
  await count(copy);
  await kit.until(copy, () => kit.batches().length > 3);
  expect(copy.refused).toEqual([]);
  kit.time.advance(30_000);
  await kit.until(copy, () => copy.refused.length > 0);
  expect(copy.refused).toMatchObject([{ slug: "outcome-unknown" }]);
  // The first node had it all along.
  await kit.node.json("POST", "/v1/batch?atomic", kit.batches()[0]?.body);
  await kit.until(copy, () => copy.refused.length === 0);
  expect(copy.at("count/a").now).toBe(1);
});

test("a delete behind a count that went to a second node takes that count", async () => {
  const kit = await deviceKit(BOTH);
  const copy = await kit.opened();
  kit.fate = () => "down";
  await count(copy);
  await copy.at("count/a").delete();
  await kit.until(copy, () => copy.status === "offline");
  kit.fate = ({ node }) => (node === "eu" ? "down" : undefined);
  await kit.settled(copy);
  expect([copy.refused, await kit.shop.at("count/a").get()]).toEqual([[], undefined]);
});

test("a removal of a count whose outcome is unknown is refused with it", async () => {
  const kit = await deviceKit(BOTH);
  await kit.shop.at("count/a").edit((it) => it.increment(100));
  const copy = await kit.opened();
  kit.fate = () => "down";
  await count(copy);
  await copy.at("count/a").edit((it) => it.reset());
  await kit.until(copy, () => copy.status === "offline");
  kit.time.advance(2 * DAY_MS);
  kit.fate = withLoneNode;
  await kit.until(copy, () => {
    kit.time.advance(5_000);
    return copy.unsent.length === 0;
  });
  expect(copy.refused.map(({ slug }) => slug)).toEqual(["outcome-unknown", "outcome-unknown"]);
  expect(await kit.shop.at("count/a").get()).toBe(100);
});

test("a full disk stops new edits, and never the sending", async () => {
  const kit = await deviceKit();
  const first = await kit.opened();
  await kit.goOffline(first);
  for (const by of [1, 2, 4]) await count(first, by);
  kit.device.isFull = true;
  await expect(count(first, 8)).rejects.toMatchObject({ name: "QuotaExceededError" });
  expect([first.status, first.at("count/a").now]).toEqual(["full", 7]);
  expect(first.why).toContain("QuotaExceededError");
  kit.fate = ({ body }) => (body ? "lost" : undefined);
  await kit.until(first, () => kit.batches().length > 0);
  first.tab.kill();

  kit.fate = () => undefined;
  const second = await kit.open();
  await kit.until(second, () => second.status === "full" && second.isLoaded && kit.queued().length === 0);
  expect([second.at("count/a").now, await kit.shop.at("count/a").get()]).toEqual([7, 7]);
  // What the disk refused is written with the next step that it takes.
  kit.device.isFull = false;
  await kit.shop.at("note/a").set(1);
  await kit.until(second, () => second.status === "live");
  await kit.goOffline(second);
  expect((await kit.open()).entries()).toEqual([
    ["count/a", 7],
    ["note/a", 1],
  ]);
});

test("without a connection the pauses grow to 30 s, and an edit ends them", async () => {
  const kit = await deviceKit();
  kit.fate = () => "down";
  const copy = await kit.open();
  const secondsOf: number[] = [];
  for (let second = 0; second < 130; second++) {
    for (let turn = 0; turn < 200; turn++) await Promise.resolve();
    if (kit.asked.splice(0).length > 0) secondsOf.push(second);
    kit.time.advance(1_000);
  }
  expect(secondsOf.slice(1).map((second, at) => second - (secondsOf[at] ?? 0))).toEqual([2, 4, 8, 16, 30, 30, 30]);
  await count(copy);
  await expect.poll(() => kit.asked.length).toBeGreaterThan(0);
});

test("a value that arrives while an edit of its place waits shows as a sibling, and the next edit replaces it", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("note/a").set("first");
  await kit.shop.at("note/a").set("theirs");
  kit.fate = ({ body }) => (body ? problem(503, "overloaded") : undefined);
  await kit.until(copy, () => copy.at("note/a").siblings.length > 0);
  expect(copy.at("note/a").shown).toMatchObject({ value: "first", siblings: [{ value: "theirs" }] });
  await copy.at("note/a").set("second");
  await kit.goOnline(copy);
  expect((await kit.shop.at("note/a").read()).siblings).toEqual(["second"]);
});

test("an edit that counts as having seen an older token still replaces the device's own values", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.edit((at) => [at("count/a").increment(), at("note/a").set("first")]);
  // A reset goes in a batch of its own.
  await copy.at("count/a").edit((it) => it.reset());
  kit.fate = ({ body }) => (body?.items.length === 1 ? "down" : undefined);
  await kit.until(copy, () => kit.queued().length === 1);
  // The node takes the reset, and the feed doesn't tell it yet.
  const ends: (() => void)[] = [];
  kit.fate = ({ body }) => (body ? undefined : silentFeed(kit, ends));
  await kit.until(copy, () => copy.unsent.length === 0);
  await copy.edit((at) => [at("count/a").increment(), at("note/a").set("last")]);
  for (const end of ends) end();
  await kit.goOnline(copy);
  expect((await kit.shop.at("note/a").read()).siblings).toEqual(["last"]);
});

test("a device that is restored from its own backup counts nothing twice, and its queue goes on", async () => {
  const kit = await deviceKit();
  const count = (copy: Copy, by: number): Promise<void> => copy.at("count/a").edit((it) => it.increment(by));
  const first = await kit.opened();
  await count(first, 1);
  await kit.until(first, () => kit.queued().length === 0);
  first.tab.kill();
  kit.fate = () => "down";
  const before = await kit.open();
  await count(before, 10);
  const backup = kit.device.backup();
  await count(before, 100);
  kit.fate = () => undefined;
  await kit.until(before, () => kit.queued().length === 0);
  before.tab.kill();

  const copy = await kit.open({}, backup);
  await kit.until(copy, () => copy.status === "live" && copy.refused.length > 0);
  expect(copy.refused).toMatchObject([{ slug: "outcome-unknown", ops: [{ by: 10 }] }]);
  expect(copy.at("count/a").now).toBe(111);
  await count(copy, 1_000);
  await kit.until(copy, () => kit.queued(backup).length === 1);
  expect([copy.at("count/a").now, await kit.shop.at("count/a").get()]).toEqual([1_111, 1_111]);
});

test("a waiting edit counts once if two copies of its disk connect together", async () => {
  const kit = await deviceKit();
  const count = (copy: Copy, by: number): Promise<void> => copy.at("count/a").edit((it) => it.increment(by));
  const first = await kit.opened();
  await kit.goOffline(first);
  await count(first, 10);
  first.tab.kill();
  const disks = [kit.device.backup(), kit.device.backup()];
  const copies = [await kit.open({}, disks[0]), await kit.open({}, disks[1])] as const;
  await count(copies[0], 100);
  await count(copies[1], 1_000);
  // Neither feed tells of the other's batch before both have chosen theirs.
  kit.fate = ({ body }) => (body ? problem(503, "overloaded") : undefined);
  for (const [at, copy] of copies.entries())
    await kit.until(copy, () => [...(disks[at]?.copy.values() ?? [])].some(({ sending }) => sending?.sent));
  kit.fate = () => undefined;
  for (const copy of copies) await kit.until(copy, () => copy.unsent.length === 0);
  const counted = Number(await kit.shop.at("count/a").get());
  expect(counted % 100).toBe(10);
  // Each of the later edits has counted, or is listed.
  const listed = copies.flatMap(({ refused }) => refused.map(({ ops }) => ops[0]?.by));
  expect([100, 1_000].filter((by) => Math.floor(counted / by) % 10 !== 1 && !listed.includes(by))).toEqual([]);
});

test("a record that an edit has emptied begins anew, without the ttl of before", async () => {
  const kit = await deviceKit();
  kit.fate = () => "down";
  const copy = await kit.open();
  const cart = copy.at("cart/1");
  await cart.edit((it) => it.tags.add("a"), { ttl: "5s" });
  await cart.edit((it) => it.tags.remove("a"));
  await cart.edit((it) => it.milk.increment(40));
  kit.fate = () => undefined;
  await kit.until(copy, () => copy.unsent.length === 0);
  const answer = await kit.node.call("GET", "/v1/kv/shop/cart/1");
  expect([await answer.json(), answer.headers.get("starling-expires")]).toEqual([{ milk: 40 }, null]);
});

test("a value that replaces one with a ttl doesn't expire, though both have waited in the queue", async () => {
  const kit = await deviceKit();
  kit.fate = () => "down";
  const copy = await kit.open();
  await copy.at("note/a").set("draft", { ttl: "5s" });
  await copy.at("note/a").set("final");
  await copy.at("count/a").edit((it) => it.increment(1), { ttl: "1h" });
  await copy.at("count/a").edit((it) => it.increment(2));
  kit.fate = () => undefined;
  await kit.until(copy, () => copy.unsent.length === 0);
  const stored = async (key: string): Promise<unknown[]> => {
    const answer = await kit.node.call("GET", `/v1/kv/shop/${key}`);
    return [await answer.json(), answer.headers.has("starling-expires")];
  };
  expect(await stored("note/a")).toEqual(["final", false]);
  expect(await stored("count/a")).toEqual([3, true]);
});

test("an edit keeps each value as it was when it was set", async () => {
  const copy = await (await deviceKit()).opened();
  const row = { kg: 0 };
  await copy.edit((at) => {
    for (row.kg of [10, 20]) at(`note/${row.kg}`).set(row);
  });
  expect(copy.entries("note/").map(([, value]) => value)).toEqual([{ kg: 10 }, { kg: 20 }]);
});

test("a file comes from the device while its edit waits, and from a node as soon as that has answered", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  const record = copy.at("note/a");
  await record.edit((it) => (it as unknown as AttachmentEdit).attach(new Blob(["score"])));
  const text = async (): Promise<string> => (await record.download(record.now as never)).text();
  expect(await text()).toBe("score");
  // The feed never tells the edit, so it stays in the queue, from which its bytes may go at any moment.
  const ofNode = (body: string): Response => new Response(body, { headers: { "starling-node": "eu" } });
  kit.fate = ({ path }) => {
    if (path.startsWith("/v1/uploads")) return ofNode('{"parts":[0]}');
    if (path.startsWith("/v1/batch")) return ofNode('{"results":[{}]}');
    return path.startsWith("/v1/files") ? ofNode("the node's") : undefined;
  };
  await kit.until(copy, () => copy.unsent.length === 0);
  expect(await text()).toBe("the node's");
});

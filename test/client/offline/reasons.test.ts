import { createElement } from "react";
import { renderToString } from "react-dom/server";
import { expect, test, vi } from "vitest";
import { connect, openOffline } from "../../../src/client/offline/index.ts";
import { useEntries } from "../../../src/client/offline/react.ts";
import { withPersons } from "../../security/oidc/persons.ts";
import { deviceKit } from "./kit.ts";

// A copy follows its token, and says what it can't do.

const DAY_MS = 86_400_000;

async function member() {
  const session = { token: (): string => "" };
  const kit = await deviceKit({ token: () => session.token() });
  const issuer = await withPersons(kit.node.around, [
    { verb: "write", bucketPrefix: "shop", keyPattern: "note/{groups}/" },
  ]);
  const joins = (...groups: string[]): void => {
    const token = issuer.token("ada", { groups });
    session.token = () => token;
  };
  joins("red");
  return { kit, issuer, session, joins };
}

test.each(["an edit", "retry()"])("after %s, the stream has the rights of the newest token", async (how) => {
  const { kit, joins } = await member();
  await kit.shop.at("note/blue/old").set("mill");
  const copy = await kit.opened();
  joins("red", "blue");
  if (how === "retry()") await kit.until(copy, () => copy.entries().length === 1);
  await copy.at("note/blue/new").set("bridge");
  await kit.settled(copy);
  expect(copy.entries().map(([, value]) => value)).toEqual(["bridge", "mill"]);
});

test("edits arrive although each token has other claims", async () => {
  const { kit, issuer, session } = await member();
  let made = 0;
  session.token = () => issuer.token("ada", { groups: ["red"], serial: ++made });
  const copy = await kit.opened();
  await copy.at("note/red/1").set("bridge");
  await kit.settled(copy);
  expect(await kit.shop.at("note/red/1").get()).toBe("bridge");
});

test("a token function that throws means `sign-in` if a node answers, and `offline` if none does", async () => {
  const { kit, session, joins } = await member();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("note/red/1").set("a day's work");
  const refuse = vi.fn((): never => {
    throw new Error("grant request is invalid");
  });
  session.token = refuse;
  await kit.until(copy, () => refuse.mock.calls.length > 2);
  expect(copy.status).toBe("offline");
  kit.fate = () => undefined;
  await kit.until(copy, () => copy.status === "sign-in");
  expect(copy.why).toContain("grant request is invalid");
  joins("red");
  await kit.settled(copy);
  expect([await kit.shop.at("note/red/1").get(), copy.why]).toEqual(["a day's work", undefined]);
});

test("a queue that can't move says why, also while the stream is live", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  kit.fate = ({ body }) => body && new Response("<h1>Forbidden</h1>", { status: 403 });
  await copy.at("note/1").set("words");
  const states = new Set<string>();
  copy.onChange(() => states.add(`${copy.status}: ${copy.why}`));
  await kit.until(copy, () => states.has("live: edits can't be sent: a proxy at http://eu answered 403"));
  expect([copy.unsent.length, copy.refused]).toEqual([1, []]);
  await kit.goOnline(copy);
  await kit.until(copy, () => copy.why === undefined);
});

test("a record that can't be read is marked, and the others show", async () => {
  const kit = await deviceKit();
  await kit.node.json("POST", "/v1/ops/shop/count/large", { ops: [{ op: "increment", by: "9007199254740993" }] });
  await kit.shop.at("note/1").set("words");
  const copy = await kit.opened();
  expect([copy.entries(), copy.unreadable()]).toEqual([[["note/1", "words"]], ["count/large"]]);
  const large = copy.at("count/large");
  expect(large.shown).toMatchObject({ value: undefined, error: { slug: "integer-too-large" } });
  expect(() => large.now).toThrow("2^53");
  await large.delete();
  await kit.settled(copy);
  expect(copy.unreadable()).toEqual([]);
});

test("a value above the node's limit is refused at once, also without a network", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  const fitting = "ü".repeat(2 ** 15 - 1);
  const tooLarge = copy.at("cart/1").edit((it) => it.note.set(`${fitting}x`));
  await expect(tooLarge).rejects.toMatchObject({ slug: "value-too-large" });
  await copy.at("cart/1").edit((it) => it.note.set(fitting));
  await kit.goOnline(copy);
  expect([copy.refused, (await kit.shop.at("cart/1").get())?.note === fitting]).toEqual([[], true]);
});

test("an edit without a network reads and sorts no other edit of the queue", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  const [queued, sort] = [vi.spyOn(copy.tab, "queued"), vi.spyOn(Array.prototype, "sort")];
  for (let n = 0; n < 100; n++) {
    await copy.at("count/1").edit((it) => it.increment());
    await expect.poll(() => queued.mock.settledResults.length, { interval: 1 }).toBeGreaterThan(n);
  }
  // The memory device sorts for each read; the copy's own sorts would come on top.
  expect(sort.mock.contexts.filter((list) => (list as { parts?: unknown }[])[0]?.parts).length).toBeLessThanOrEqual(
    queued.mock.calls.length,
  );
  sort.mockRestore();
  expect(queued.mock.settledResults.flatMap(({ value }) => value ?? []).length).toBeLessThanOrEqual(100);
  expect(copy.at("count/1").now).toBe(100);
});

test("a server can render the hooks, and is told that it can't open a copy", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  expect(renderToString(createElement(() => `${useEntries(copy).length} records`))).toBe("0 records");
  await expect(openOffline(connect({ nodes: [] }).bucket("b"), { person: "ada" })).rejects.toThrow("a browser");
});

test("a prefix under which the person may read nothing is `forbidden`", async () => {
  const { kit } = await member();
  const copy = await kit.open({ prefix: "note/blue/" });
  await kit.until(copy, () => copy.status === "forbidden");
  expect(copy.why).toContain("with this prefix");
});

test("a clock that is ahead hides no record, and one that jumps ahead replaces none that it hides", async () => {
  const kit = await deviceKit();
  kit.time.advance(2 * DAY_MS);
  await kit.shop.at("cart/1").edit((it) => it.note.set("gas leak"), { ttl: "1d" });
  const copy = await kit.opened();
  expect(copy.at("cart/1").now).toEqual({ note: "gas leak" });
  await kit.goOffline(copy);
  kit.time.advance(2 * DAY_MS);
  expect(copy.at("cart/1").now).toBeUndefined();
  await copy.at("cart/1").edit((it) => it.note.set("all fine"));
  await kit.goOnline(copy);
  const { now, siblings } = copy.at("cart/1");
  expect([now?.note, ...siblings.map(({ value }) => value)].sort()).toEqual(["all fine", "gas leak"]);
});

test("an edit that would do something else than it says rejects", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  const [cart, condition] = [copy.at("cart/1"), { onlyIf: "absent" } as object];
  await expect(cart.edit((it) => void Object.assign(it, { note: "crack" }))).rejects.toThrow("note.set(");
  await expect(cart.edit((it) => void Reflect.deleteProperty(it, "note"))).rejects.toThrow("note.drop(");
  await expect(cart.edit((it) => it.milk.increment(1.5))).rejects.toThrow("whole numbers");
  await expect(copy.at("note/1").set(1, { onlyIf: false } as object)).rejects.toThrow("onlyIf needs the online client");
  await expect(copy.at("note/1").set(1, condition)).rejects.toThrow("onlyIf needs the online client");
  await expect(copy.edit((at) => at("note/1").set(1), condition)).rejects.toThrow("onlyIf needs the online client");
  await expect(copy.at("note/1").set(1, { onlyif: "present" } as object)).rejects.toThrow("no option onlyif");
  expect(() => Reflect.apply(copy.at, copy, ["note/1", { onlyIf: "present" }])).toThrow("belong to the write");
  await expect(cart.edit((it) => it.note.set(it.milk as never))).rejects.toThrow("can't read a field");
  await expect(cart.edit((it) => it.note.set(it.milk ? "a" : "b"))).rejects.toThrow("can't read a field");
  await expect(cart.edit((it) => void ("note" in it || cart.now))).rejects.toThrow("can't read a field");
  await expect(cart.edit((it) => void it.milk.increment)).rejects.toThrow("doesn't call it");
  await expect(cart.edit(() => {}, { ttl: "1h" })).rejects.toThrow("a ttl needs a change");
  await expect(cart.edit(() => ({ note: "crack" }) as never)).rejects.toThrow("ignores what its function returns");
  const both = cart.edit((it) => ({ note: "crack", milk: it.milk.increment() }));
  await expect(both).rejects.toThrow("ignores what its function returns");
  const late: (() => void)[] = [];
  await cart.edit((it) => void late.push(() => it.milk.increment()));
  expect(late[0]).toThrow("this edit has ended");
  expect(copy.unsent).toEqual([]);
});

test("the ttl of an edit holds for each of its records that has none of its own", async () => {
  const copy = await (await deviceKit()).opened();
  await copy.edit((at) => [at("note/1").set(1), at("note/2", { ttl: "2h" }).set(2)], { ttl: "1h" });
  expect(copy.unsent[0]?.parts).toMatchObject([{ ttl: "1h" }, { ttl: "2h" }]);
});

test("a value that looks like exact text and names no content type is refused", async () => {
  const kit = await deviceKit();
  await expect(kit.shop.at("note/a").edit((it) => it.set({ $b64: false, text: "hi" }))).rejects.toThrow(/contentType/);
});

test("a key that is no text is refused by name", async () => {
  const record = (await (await deviceKit()).opened()).at(undefined as unknown as "note/a");
  expect(record.shown.error).toMatchObject({ slug: "bad-key" });
  await expect(record.set("text")).rejects.toMatchObject({ slug: "bad-key" });
});

test("a copy has the key and the library of a document, but not its content", async () => {
  const kit = await deviceKit();
  await kit.node.call("PUT", "/v1/documents/shop/note/1", { headers: { "content-type": "text/plain" }, body: "words" });
  const copy = await kit.opened();
  expect(copy.entries()).toEqual([["note/1", { engine: "yjs" }]]);
});

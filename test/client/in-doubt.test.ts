import { expect, test } from "vitest";
import { WritesInDoubt } from "../../src/client/in-doubt.ts";
import { connect, type Options, type OutcomeUnknownError } from "../../src/client/index.ts";
import type { Shop } from "./offline/kit.ts";
import { served } from "./served.ts";

async function lossyCart() {
  const { node } = await served();
  let lost: string | undefined;
  const send: NonNullable<Options["fetch"]> = async (url, init) => {
    if (lost === "request") throw new TypeError("fetch failed");
    const answer = await node.call(init?.method ?? "GET", String(url).slice("http://eu".length), init);
    if (lost) throw new TypeError("fetch failed");
    return answer;
  };
  const cart = connect({ nodes: ["http://eu"], fetch: send })
    .bucket<Shop>("shop")
    .at("cart/a");
  /** Returns the `again` of an edit whose request or answer is lost. */
  const lose = async (change: Parameters<typeof cart.edit>[0], options = {}, what = "request") => {
    lost = what;
    const error = await cart.edit(change, options).catch((error: unknown) => error);
    lost = undefined;
    return (error as Required<OutcomeUnknownError>).again;
  };
  return { cart, lose };
}

test("again() undoes a later write of its session only at its second call", async () => {
  const { cart, lose } = await lossyCart();
  const set = await lose((it) => it.note.set("600"));
  const add = await lose((it) => it.tags.add("zed"));
  const expire = await lose((it) => it.milk.increment(), { ttl: "1m" });
  const later = cart.edit((it) => [it.note.set("60"), it.tags.remove("zed")]);
  for (const again of [set, add, expire]) await expect(again()).rejects.toThrow("could undo a later write");
  expect([await later, await cart.get()]).toEqual([{ note: "60" }, { note: "60" }]);
  await set();
  expect(await cart.get()).toEqual({ note: "600" });
});

test("again() passes writes that commute with it, and earlier ones", async () => {
  const { cart, lose } = await lossyCart();
  const first = await lose((it) => [it.note.set("same"), it.tags.add("zed"), it.milk.increment()]);
  await cart.edit((it) => [it.note.set("same"), it.tags.remove("bob"), it.milk.increment()]);
  const second = await lose((it) => it.note.set("last"));
  await first();
  await second();
  expect(await cart.get()).toEqual({ note: "last", tags: ["zed"], milk: 2 });
});

test.each([
  ["request", "out-of-order", "600"],
  ["answer", undefined, "60"],
])(
  "again() of a write that had arrived tells whether an earlier one has undone it (lost %s)",
  async (what, slug, note) => {
    const { cart, lose } = await lossyCart();
    const first = await lose((it) => it.note.set("600"), {}, what);
    const second = await lose((it) => it.note.set("60"), {}, "answer");
    await first();
    expect([await second().catch((error) => error.slug), await cart.get()]).toEqual([slug, { note }]);
  },
);

test("the last 1,000 writes in doubt are tracked", () => {
  const writes = new WritesInDoubt();
  const begin = () => writes.begin([{ bucket: "b", key: "k" }]);
  const calls = Array.from({ length: 1_001 }, begin);
  for (const call of calls) writes.doubt(call);
  writes.confirm(begin());
  expect(calls.filter(({ isOvertaken }) => isOvertaken)).toEqual(calls.slice(1));
});

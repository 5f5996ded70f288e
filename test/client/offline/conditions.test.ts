import { expect, test } from "vitest";
import { deviceKit, problem } from "./kit.ts";

// Edits that need their record, deletes inside an edit, and the authors of siblings.

const PRESENT = { onlyIf: "present" } as const;

test("an edit that needs its record doesn't bring back a deleted one, and the edits around it count", async () => {
  const kit = await deviceKit();
  for (const key of ["cart/gone", "cart/here"] as const) await kit.shop.at(key).edit((it) => it.note.set("old"));
  await kit.shop.at("count/a").edit((it) => it.increment(100));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/here").edit((it) => it.tags.add("rust"), PRESENT);
  await copy.edit((at) => [at("count/a").increment(10), at("cart/gone", PRESENT).tags.add("rust")]);
  await copy.at("count/a").edit((it) => it.increment(1));
  await kit.shop.at("cart/gone").delete();
  const shown: unknown[] = [];
  copy.onChange(() => copy.status === "live" && shown.push(copy.at("cart/gone").now));
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "precondition-failed", key: "cart/gone" }]);
  expect(new Set(shown)).toEqual(new Set([undefined]));
  expect(copy.entries()).toEqual([
    ["cart/here", { note: "old", tags: ["rust"] }],
    ["count/a", 101],
  ]);
  await expect(copy.refused[0]?.again()).rejects.toMatchObject({ slug: "precondition-failed" });
  expect(copy.refused).toHaveLength(1);
});

test("a delete that names a field is refused, and so is a listing with a limit", async () => {
  const copy = await (await deviceKit()).opened();
  // biome-ignore lint/suspicious/noExplicitAny: these are the mistakes of programs without types
  const untyped: any = copy;
  const cart = untyped.at("cart/1");
  await cart.edit((it: typeof cart) => it.note.set("stays"));
  await expect(cart.edit((it: typeof cart) => it.delete("note"))).rejects.toMatchObject({ slug: "bad-edit" });
  await expect(cart.delete("note")).rejects.toMatchObject({ slug: "bad-option" });
  expect(() => untyped.entries("", { limit: 2 })).toThrow("there is no option limit");
  expect(copy.entries()).toEqual([["cart/1", { note: "stays" }]]);
});

test("the record may be one that an earlier edit of the queue creates", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  const count = copy.at("count/a");
  await expect(count.edit((it) => it.increment(), PRESENT)).rejects.toMatchObject({ slug: "precondition-failed" });
  await count.edit((it) => it.increment());
  for (let i = 0; i < 5; i++) await count.edit((it) => it.increment(), PRESENT);
  await kit.goOnline(copy);
  expect([await kit.shop.at("count/a").get(), copy.refused, kit.batches().length]).toEqual([6, [], 1]);
});

test("an edit with bytes that are no base64 is refused, and the edits behind it count", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("note/photo").set({ $b64: "data:image/jpeg;base64,/9j/4A==" });
  await copy.at("count/a").edit((it) => it.increment());
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "bad-base64", key: "note/photo" }]);
  expect(await kit.shop.at("count/a").get()).toBe(1);
});

test("a draft moves in one step, and stays if the copy is refused", async () => {
  const kit = await deviceKit();
  for (const key of ["note/1", "note/2"] as const) await kit.shop.at(key).set("draft");
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.edit((at) => [at("note/1").delete(), at("cart/1").note.set("draft")], { ttl: "1h" });
  await copy.edit((at) => [at("note/2").delete(), at("cart/2").note.set("draft")]);
  expect(copy.entries("note/")).toEqual([]);
  await kit.shop.at("cart/2" as `note/${string}`).set("no map");
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "wrong-type", key: "cart/2" }]);
  expect([copy.entries("note/"), await kit.shop.at("cart/1").get()]).toEqual([
    [["note/2", "draft"]],
    { note: "draft" },
  ]);
});

test("an edit can't both delete and change a record, but a field may be called delete", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.shop.at("note/a").set(1);
  for (const { edit } of [{ edit: copy.edit.bind(copy) }, { edit: kit.shop.edit as typeof copy.edit }]) {
    const both = edit((at) => {
      const note = at("note/a");
      note.delete();
      note.set(2);
    });
    await expect(both).rejects.toMatchObject({ slug: "bad-edit" });
    await expect(edit((at) => at("note/a", { ttl: "1h" }).delete())).rejects.toMatchObject({ slug: "bad-edit" });
  }
  const inside = kit.shop.at("note/a").edit((it) => (it as unknown as { delete(): void }).delete());
  await expect(inside).rejects.toThrow("call at(key).delete()");
  const apart = copy.edit((at) => [at("note/a").delete(), at("note/a").set(2)]);
  await expect(apart).rejects.toMatchObject({ slug: "bad-edit" });
  const field = (it: unknown): void => (it as { delete: { increment(): void } }).delete.increment();
  await kit.shop.edit((at) => [at("note/a").delete(), field(at("cart/a"))], { ttl: "1h" });
  expect([await kit.shop.at("note/a").get(), await kit.shop.at("cart/a").get()]).toEqual([undefined, { delete: 1 }]);
});

test("a sibling and the value beside it name their authors, and a device's value has the time of its edit", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  const editedMs = kit.time.nowMs;
  await copy.at("cart/a").edit((it) => it.note.set("here"));
  const pass = async (): Promise<void> => {
    kit.time.advance(3_600_000);
    await kit.node.advance(3_600_000);
  };
  await pass();
  const ops = [
    { path: ["note"], slot: { op: "assign", contentType: "text/plain", bytes: Buffer.from("there") } },
  ] as const;
  await kit.node.replica.writeAll([{ bucket: "shop", key: "cart/a", ops, seen: "blind", author: "corp:bob" }], true);
  await pass();
  await kit.goOnline(copy);
  const shown = { by: "corp:bob", at: new Date(editedMs + 3_600_000) };
  expect(copy.at("cart/a").siblings).toEqual([
    { path: ["note"], value: "here", by: "anonymous", at: new Date(editedMs), shown },
  ]);

  const { conflicts } = await kit.node.json("GET", "/v1/conflicts");
  await kit.node.json("POST", `/v1/conflicts/${conflicts[0].id}/resolve`, { value: "settled" });
  await pass();
  await kit.node.json("POST", `/v1/conflicts/${conflicts[0].id}/undo`, {});
  await kit.until(copy, () => copy.at("cart/a").siblings[0]?.shown?.by === "anonymous");
  const undone = { by: "anonymous", at: new Date(editedMs + 3 * 3_600_000) };
  expect(copy.at("cart/a").siblings).toMatchObject([{ ...undone, shown: undone }]);
});

test("a copy that has not loaded refuses a removal of what it hasn't seen, and takes one of its own values", async () => {
  const kit = await deviceKit();
  await kit.shop.at("note/a").set("stored");
  kit.fate = () => "down";
  const copy = await kit.open();
  await expect(copy.at("note/a").delete()).rejects.toMatchObject({ slug: "not-loaded" });
  await expect(copy.at("cart/1").edit((it) => it.tags.remove("x"))).rejects.toMatchObject({ slug: "not-loaded" });
  await copy.at("note/b").set("mine");
  await copy.at("note/b").delete();
  await kit.goOnline(copy);
  await copy.at("note/a").delete();
  await kit.settled(copy);
  expect([await kit.shop.at("note/a").get(), await kit.shop.at("note/b").get()]).toEqual([undefined, undefined]);
});

test("a removal on a copy that had not loaded is refused if it meets a stored value, also behind an edit of its record", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/a").edit((it) => it.tags.add("ada", "bob"));
  kit.fate = () => "down";
  const copy = await kit.open();
  await copy.at("cart/a").edit((it) => it.tags.add("dan", "eve"));
  await copy.at("cart/a").edit((it) => it.tags.remove("bob"));
  await copy.at("cart/a").edit((it) => it.tags.remove("eve"));
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost" }]);
  await copy.refused[0]?.again();
  await kit.settled(copy);
  expect(await kit.shop.at("cart/a").get()).toEqual({ tags: ["ada", "dan"] });
});

test("a file at a key with half a character is refused, and the queue goes on", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  // biome-ignore lint/suspicious/noExplicitAny: the shop has no files
  await copy.at(`note/${"🎵".slice(0, 1)}`).edit((it: any) => it.attach(new Blob(["score"])));
  await copy.at("note/b").set("next");
  await kit.settled(copy);
  expect([copy.refused.map(({ slug }) => slug), await kit.shop.at("note/b").get()]).toEqual([["bad-key"], "next"]);
});

test("a drop of a counter leaves what others have added to the sum that the device saw", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/a").edit((it) => [it.milk.increment(3), it.note.set("stays")]);
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/a").edit((it) => it.milk.drop());
  await kit.shop.at("cart/a").edit((it) => it.milk.increment());
  await kit.goOnline(copy);
  expect([copy.refused, await kit.shop.at("cart/a").get()]).toEqual([[], { milk: 1, note: "stays" }]);
});

test("a draft that somebody has edited meanwhile isn't published, since its rest could be published again", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/draft").edit((it) => it.note.set("draft"));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.edit((at) => [at("note/published").set("draft"), at("cart/draft", PRESENT).delete()]);
  await kit.shop.at("cart/draft").edit((it) => it.tags.add("unseen"));
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost", key: "cart/draft" }]);
  expect(copy.entries()).toEqual([["cart/draft", { note: "draft", tags: ["unseen"] }]]);
  await kit.goOffline(copy);
  await copy.refused[0]?.again();
  await kit.goOnline(copy);
  expect([copy.entries(), copy.refused]).toEqual([[["note/published", "draft"]], []]);
});

test.each([false, true])("a draft isn't published with what others have removed (own draft: %s)", async (isOwn) => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await (isOwn ? copy.at("cart/draft") : kit.shop.at("cart/draft")).edit((it) => it.tags.add("ring", "gold"));
  await kit.until(copy, () => copy.at("cart/draft").now && kit.queued().length === 0);
  await kit.goOffline(copy);
  await copy.edit((at) => [at("cart/published").tags.add("ring", "gold"), at("cart/draft", PRESENT).delete()]);
  await kit.shop.at("cart/draft").edit((it) => it.tags.remove("gold"));
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost", key: "cart/draft" }]);
  expect(copy.entries()).toEqual([["cart/draft", { tags: ["ring"] }]]);
});

test.each([1, 2])("a draft isn't published with what others have removed, behind %i waiting edits", async (edits) => {
  const kit = await deviceKit();
  await kit.shop.at("cart/draft").edit((it) => it.tags.add("ring", "gold"));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  // Edits with different TTLs travel apart.
  for (let n = 1; n <= edits; n++) await copy.at("cart/draft").edit((it) => it.note.set("own"), { ttl: `${n}h` });
  await copy.edit((at) => [at("cart/published").tags.add("ring", "gold"), at("cart/draft", PRESENT).delete()]);
  await kit.shop.at("cart/draft").edit((it) => it.tags.remove("gold"));
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost", key: "cart/draft" }]);
  expect(copy.entries()).toEqual([["cart/draft", { note: "own", tags: ["ring"] }]]);
});

test.each(["offline", "online"])(
  "a device that is %s publishes a draft from which it has just removed",
  async (how) => {
    const kit = await deviceKit();
    await kit.shop.at("cart/draft").edit((it) => it.tags.add("ring", "gold"));
    const copy = await kit.opened();
    if (how === "offline") await kit.goOffline(copy);
    await copy.at("cart/draft").edit((it) => it.tags.remove("gold"));
    await copy.edit((at) => [at("cart/published").tags.add("ring"), at("cart/draft", PRESENT).delete()]);
    await kit.goOnline(copy);
    expect([copy.entries(), copy.refused]).toEqual([[["cart/published", { tags: ["ring"] }]], []]);
  },
);

test("a device's own edits of a draft don't keep it from publishing the draft", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/draft").edit((it) => it.milk.increment());
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/draft").edit((it) => [it.note.set("own"), it.milk.increment()], { ttl: "1h" });
  await copy.edit((at) => [at("note/published").set("own"), at("cart/draft", PRESENT).delete()]);
  await kit.goOnline(copy);
  expect([copy.entries(), copy.refused]).toEqual([[["note/published", "own"]], []]);
});

test("a removal of what the device doesn't show is refused if the node has it", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  for (const key of ["a", "b", "c"]) await kit.shop.at(`cart/${key}`).edit((it) => it.tags.add("zed"));
  await copy.at("cart/a").delete();
  await copy.at("cart/b").edit((it) => it.tags.add("dan"));
  await copy.at("cart/b").edit((it) => it.tags.remove("zed", "dan"));
  await copy.at("cart/c").edit((it) => it.tags.remove("nobody"));
  await copy.at("cart/d").delete();
  await kit.goOnline(copy);
  expect(copy.refused.map(({ key, slug }) => `${key} ${slug}`)).toEqual(["cart/a seen-lost", "cart/b seen-lost"]);
  for (const { again } of copy.refused) await again();
  await kit.settled(copy);
  expect([copy.entries(), copy.refused]).toEqual([[["cart/c", { tags: ["zed"] }]], []]);
});

test.each([false, true])("a drop of a conflict leaves only a later resolution (%s)", async (isSettled) => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/a").edit((it) => it.note.set("own"));
  await kit.shop.at("cart/a").edit((it) => it.note.set("other"));
  await kit.goOnline(copy);
  await kit.goOffline(copy);
  await copy.at("cart/a").edit((it) => it.note.drop());
  await kit.shop.at("cart/a").edit((it) => (isSettled ? it.note.set("other") : it.milk.increment()));
  await kit.goOnline(copy);
  expect([copy.at("cart/a").now, copy.refused.length]).toEqual([isSettled ? { note: "other" } : { milk: 1 }, 0]);
});

test("arrived() rejects for an edit that a listener dismisses at once", async () => {
  const kit = await deviceKit();
  await kit.shop.at("note/a").set("old");
  const copy = await kit.opened();
  copy.onChange(() => void copy.refused[0]?.dismiss());
  await kit.goOffline(copy);
  await copy.at("note/a").set("new", PRESENT);
  await kit.shop.at("note/a").delete();
  const arrival = copy.arrived().catch(({ slug }) => slug);
  await kit.goOnline(copy);
  expect(await arrival).toBe("precondition-failed");
});

test("a refused removal of the device's own value takes that when it is sent again after other work", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/a").edit((it) => it.tags.add("ada"));
  await kit.shop.at("note/needed").set("there");
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/a").edit((it) => it.tags.add("zed"));
  await copy.edit((at) => [at("cart/a").tags.remove("zed"), at("note/needed", PRESENT).set("removed")]);
  await kit.shop.at("note/needed").delete();
  await kit.goOnline(copy);
  await kit.shop.at("note/needed").set("back");
  for (const value of [1, 2]) {
    await copy.at("note/other").set(value);
    await kit.settled(copy);
  }
  await copy.refused[0]?.again();
  await kit.settled(copy);
  expect([copy.at("cart/a").now, copy.refused]).toEqual([{ tags: ["ada"] }, []]);
});

test.each([false, true])(
  "a draft isn't published with a removed value whose answer was lost (new draft: %s)",
  async (isNew) => {
    const kit = await deviceKit();
    if (!isNew) await kit.shop.at("cart/draft").edit((it) => it.note.set("draft"));
    const copy = await kit.opened();
    kit.fate = () => {
      kit.cutStreams();
      kit.fate = () => "down";
      return "lost";
    };
    await copy.at("cart/draft").edit((it) => [it.tags.add("fit"), isNew && it.note.set("draft")]);
    await kit.until(copy, () => copy.status === "offline");
    expect((await kit.shop.at("cart/draft").get())?.tags).toEqual(["fit"]);
    await kit.shop.at("cart/draft").edit((it) => it.tags.remove("fit"));
    await copy.edit((at) => [at("cart/published").tags.add("fit"), at("cart/draft", PRESENT).delete()]);
    await kit.goOnline(copy);
    expect(copy.refused).toMatchObject([{ slug: "seen-lost", key: "cart/draft" }]);
  },
);

test("all later edits of its records are refused with an edit that deletes one of them", async () => {
  const kit = await deviceKit();
  await kit.shop.edit((at) => [at("cart/report").note.set("old"), at("cart/draft").note.set("new")]);
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.edit((at) => [at("cart/report").note.set("new"), at("cart/draft", PRESENT).delete()]);
  await copy.at("cart/report").edit((it) => it.tags.add("approved"));
  await kit.shop.at("cart/draft").edit((it) => it.tags.add("unseen"));
  await kit.goOnline(copy);
  expect([copy.at("cart/report").now, copy.refused.length]).toEqual([{ note: "old" }, 2]);
});

test("a second function of an edit is refused, online and offline", async () => {
  const kit = await deviceKit();
  const second = (() => {}) as never;
  const copy = await kit.opened();
  for (const edit of [
    () => copy.at("count/a").edit((it) => it.increment(), second),
    () => kit.shop.at("count/a").edit((it) => it.increment(), second),
    () => kit.shop.edit((at) => at("count/a").increment(), second),
  ])
    await expect(edit()).rejects.toMatchObject({ slug: "bad-option" });
});

test("an edit that needs its record doesn't land on a new one at its key", async () => {
  const kit = await deviceKit();
  const keys = ["cart/anew", "cart/changed"] as const;
  for (const key of keys) await kit.shop.at(key).edit((it) => [it.note.set("old"), it.milk.increment()]);
  const copy = await kit.opened();
  await kit.goOffline(copy);
  for (const key of keys) await copy.at(key).edit((it) => it.tags.add("approved"), PRESENT);
  await kit.shop.at("cart/anew").delete();
  for (const key of keys) await kit.shop.at(key).edit((it) => [it.note.set("new"), it.milk.increment()]);
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost", key: "cart/anew" }]);
  expect(keys.map((key) => copy.at(key).now?.tags)).toEqual([undefined, ["approved"]]);
  await copy.refused[0]?.again();
  await kit.settled(copy);
  expect(await kit.shop.at("cart/anew").get()).toEqual({ note: "new", milk: 1, tags: ["approved"] });
});

test.each(["tag", "count", "note"])("nor does it behind a %s without a condition", async (first) => {
  const kit = await deviceKit();
  const keys = ["cart/anew", "cart/changed"] as const;
  for (const key of keys) await kit.shop.at(key).edit((it) => [it.note.set("old"), it.tags.add("old")]);
  const copy = await kit.opened();
  await kit.goOffline(copy);
  for (const key of keys) {
    await copy.at(key).edit((it) => {
      if (first === "tag") it.tags.add("read");
      else if (first === "count") it.milk.increment();
      else it.note.set("mine");
    });
    await copy.at(key).edit((it) => it.tags.add("approved"), PRESENT);
  }
  await kit.shop.at("cart/anew").delete();
  for (const key of keys) await kit.shop.at(key).edit((it) => [it.note.set("new"), it.milk.increment()]);
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost", key: "cart/anew" }]);
  expect(keys.map((key) => copy.at(key).now?.tags?.includes("approved") ?? false)).toEqual([false, true]);
});

test("a delete of a counter takes the counts that showed, and leaves those of others and its own later ones", async () => {
  const kit = await deviceKit();
  await kit.shop.at("count/a").edit((it) => it.increment(5));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("count/a").delete();
  await copy.at("count/a").edit((it) => it.increment(100));
  await kit.shop.at("count/a").edit((it) => it.increment());
  await kit.goOnline(copy);
  expect([await kit.shop.at("count/a").get(), copy.refused]).toEqual([101, []]);
});

test("a drop of a field that doesn't show is refused if the node has it, also beside other changes", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await kit.shop.at("cart/a").edit((it) => it.note.set("approved"));
  for (const key of ["a", "b"]) await copy.at(`cart/${key}`).edit((it) => [it.note.drop(), it.tags.add("withdrawn")]);
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost", key: "cart/a" }]);
});

test("the online client refuses the read of another record as a condition", async () => {
  const { shop } = await deviceKit();
  const onlyIf = await shop.at("note/closed").read();
  const refusal = { slug: "bad-option", message: expect.stringContaining("not of note/closed") };
  await expect(shop.at("note/a").set(1, { onlyIf })).rejects.toMatchObject(refusal);
  await expect(shop.edit((at) => at("note/a", { onlyIf }).set(1))).rejects.toMatchObject(refusal);
  await expect(shop.at("note/a").set(1, { onlyIf: { ...onlyIf } })).rejects.toMatchObject(refusal);
  await shop.at("note/closed").set(1, { onlyIf });
});

test("an edit that needs its record is refused behind an own edit that has brought a deleted one back", async () => {
  const kit = await deviceKit();
  const keys = ["cart/revived", "cart/kept", "cart/meant"] as const;
  for (const key of keys) await kit.shop.at(key).edit((it) => it.note.set("old"));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/meant").delete();
  for (const key of keys) {
    // Edits with different TTLs travel apart.
    for (const ttl of ["1h", "2h"]) await copy.at(key).edit((it) => it.note.set("read"), { ttl });
    await copy.at(key).edit((it) => it.tags.add("approved"), PRESENT);
  }
  for (const key of ["cart/revived", "cart/meant"] as const) await kit.shop.at(key).delete();
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost", key: "cart/revived" }]);
  expect(keys.map((key) => copy.at(key).now?.tags)).toEqual([undefined, ["approved"], ["approved"]]);
  await copy.refused[0]?.again();
  await kit.settled(copy);
  expect(copy.refused).toEqual([]);
});

test("an edit inside an edit is refused by name, but a field may be called edit", async () => {
  // biome-ignore lint/suspicious/noExplicitAny: this is a mistake of programs without types
  const shop: any = (await deviceKit()).shop;
  await expect(shop.edit((at: typeof shop) => at("a").edit(() => {}))).rejects.toMatchObject({ slug: "bad-edit" });
  await shop.edit((at: typeof shop) => at("a").edit.set(1));
  expect(await shop.at("a").get()).toEqual({ edit: 1 });
});

test("a second file of attach is refused at once, and so is an option of 0", async () => {
  // biome-ignore lint/suspicious/noExplicitAny: these are the mistakes of programs without types
  const note: any = (await (await deviceKit()).opened()).at("note/a");
  const files = ["before", "after"].map((name) => new File([name], name));
  await expect(note.edit((it: typeof note) => it.attach(...files))).rejects.toThrow("one file");
  await expect(note.set(1, { idempotencyKey: 0 })).rejects.toThrow("needs the online client");
  await expect(note.set(1, { ttl: 0 })).rejects.toThrow("a ttl is a text");
});

test("a delete with a condition is refused if others have removed the record's TTL", async () => {
  const kit = await deviceKit();
  const keys = ["cart/kept", "cart/left"] as const;
  for (const key of keys) await kit.shop.at(key).edit((it) => it.note.set("old"), { ttl: "1h" });
  const copy = await kit.opened();
  await kit.goOffline(copy);
  for (const key of keys) await copy.at(key).delete(PRESENT);
  await kit.shop.at("cart/kept").edit((it) => it.tags.remove("absent"), { ttl: "none" });
  await kit.goOnline(copy);
  expect(copy.refused).toMatchObject([{ slug: "seen-lost", key: "cart/kept" }]);
  expect(copy.entries()).toEqual([["cart/kept", { note: "old" }]]);
});

test.for([
  [422, "forbidden-field"],
  [409, "wrong-type"],
  [413, "value-too-large"],
] as const)(
  "an edit with a condition is refused with an earlier edit of its record (%i), and one without is not",
  async ([status, slug]) => {
    const kit = await deviceKit();
    await kit.shop.at("cart/a").edit((it) => it.note.set("old"));
    const copy = await kit.opened();
    await kit.goOffline(copy);
    const cart = copy.at("cart/a");
    await cart.edit((it) => it.note.set("invalid"), PRESENT);
    await cart.edit((it) => Object(it).approved.enable(), PRESENT);
    await cart.edit((it) => it.milk.increment());
    await cart.edit((it) => it.note.set("valid"));
    kit.fate = ({ body }) => (JSON.stringify(body)?.includes("invalid") ? problem(status, slug) : undefined);
    await kit.settled(copy);
    expect(copy.refused.map(({ ops }) => ops[0]?.field)).toEqual(["note", "approved"]);
    expect(await kit.shop.at("cart/a").get()).toEqual({ note: "valid", milk: 1 });
  },
);

test.for(["kept", "deleted", "replaced"])(
  "an approval behind a count and an unanswered creation needs that record: %s",
  async (fate) => {
    const kit = await deviceKit();
    const copy = await kit.opened();
    const [cart, stored] = [copy.at("cart/a"), kit.shop.at("cart/a")];
    kit.fate = ({ body }) => {
      if (!body) return undefined;
      void kit.goOffline(copy);
      return "lost";
    };
    await cart.edit((it) => it.note.set("mine"));
    await expect.poll(() => stored.get(), { timeout: 20_000 }).toEqual({ note: "mine" });
    await cart.edit((it) => it.milk.increment());
    await cart.edit((it) => Object(it).approved.enable(), PRESENT);
    if (fate !== "kept") await stored.delete();
    if (fate === "replaced") await stored.edit((it) => it.note.set("theirs"));
    kit.fate = () => undefined;
    await kit.settled(copy);
    expect(copy.refused.map(({ ops }) => ops[0]?.field)).toEqual(fate === "kept" ? [] : ["approved"]);
  },
);

test("a removal that is sent again takes the value of an edit that was refused and sent again before it", async () => {
  const kit = await deviceKit();
  await kit.shop.at("cart/a").edit((it) => it.tags.add("stays"));
  const copy = await kit.opened();
  await kit.goOffline(copy);
  await copy.at("cart/a").edit((it) => [it.tags.add("goes"), it.milk.increment(), it.note.set("first")]);
  await copy.at("cart/a").edit((it) => [it.tags.remove("goes"), it.milk.drop(), it.note.set("last")]);
  kit.fate = ({ body }) => body && problem(403, "forbidden");
  await kit.settled(copy);
  expect(copy.refused).toHaveLength(2);
  await kit.goOffline(copy);
  for (const { again } of copy.refused) await again();
  const expected = { value: { tags: ["stays"], note: "last" }, siblings: [] };
  expect(copy.at("cart/a").shown).toEqual({ ...expected, isUnsent: true });
  await kit.goOnline(copy);
  expect([copy.at("cart/a").shown, copy.refused]).toEqual([{ ...expected, isUnsent: false }, []]);
});

test.each([false, true])(
  "a removal of over 20,000 values needs its record unchanged (changed: %s)",
  async (isChanged) => {
    const kit = await deviceKit({}, { rowBytes: 4 * 2 ** 20 });
    const stored = kit.shop.at("cart/a");
    for (let from = 0; from < 21_000; from += 3_000)
      await stored.edit((it) => it.tags.add(...Array.from({ length: 3_000 }, (_, n) => `${from + n}`)));
    const copy = await kit.opened();
    await kit.goOffline(copy);
    await copy.at("cart/a").delete();
    if (isChanged) await stored.edit((it) => it.note.set("unseen"));
    await kit.goOnline(copy);
    expect(copy.refused.map(({ slug }) => slug)).toEqual(isChanged ? ["seen-lost"] : []);
    expect((await stored.get())?.tags?.length).toBe(isChanged ? 21_000 : undefined);
  },
);

import { expect, test } from "vitest";
import { type Copy, deviceKit, type Kit, restoredEmpty } from "./kit.ts";

// The device keeps its confirmed edits, and lists those that a restore has lost.

const DAY_MS = 86_400_000;

async function afterRestore(kit: Kit, copy: Copy): Promise<[Kit, Copy]> {
  await kit.settled(copy);
  copy.tab.kill();
  const restored = await restoredEmpty(kit);
  return [restored, await restored.opened()];
}

test.each([false, true])(
  "lost edits are sent unchanged, and their removals hold (last first: %s)",
  async (isReversed) => {
    const kit = await deviceKit();
    const before = await kit.opened();
    await before.at("cart/a").edit((it) => [it.tags.add("x", "y"), it.milk.increment(3), it.note.set("first")]);
    await kit.settled(before);
    await before.at("cart/a").edit((it) => [it.tags.remove("x"), it.milk.drop(), it.note.set("last")]);
    const [restored, copy] = await afterRestore(kit, before);
    expect([copy.entries(), copy.refused.map(({ slug }) => slug)]).toEqual([[], ["restored", "restored"]]);
    for (const { again } of isReversed ? copy.refused.toReversed() : copy.refused) {
      await again();
      await restored.settled(copy);
    }
    if (isReversed) await copy.refused[0]?.again();
    await restored.settled(copy);
    expect([await restored.shop.at("cart/a").get(), copy.at("cart/a").siblings, copy.refused]).toEqual([
      { tags: ["y"], note: "last" },
      [],
      [],
    ]);
  },
);

test.each([
  ["others had removed its value", "removed or replaced", (kit: Kit) => kit.shop.at("note/a").delete()],
  ["it is over 30 days old", "over 30 days old", (kit: Kit) => kit.time.advance(31 * DAY_MS)],
])("`again` returns a lost edit to the list once if %s", async (name, warning, happen) => {
  const kit = await deviceKit();
  const before = await kit.opened();
  await before.at("note/a").set("mine");
  await kit.settled(before);
  await happen(kit);
  await kit.until(before, () => !name.includes("removed") || before.entries().length === 0);
  const [restored, copy] = await afterRestore(kit, before);
  await copy.refused[0]?.again();
  expect([copy.unsent, copy.entries()]).toEqual([[], []]);
  expect(copy.refused).toMatchObject([{ slug: "restored", detail: expect.stringContaining(warning) }]);
  await copy.refused[0]?.again();
  await restored.settled(copy);
  expect([await restored.shop.at("note/a").get(), copy.refused]).toEqual(["mine", []]);
});

test("the journal keeps the newest 5 MB, and one entry stands for older lost edits", async () => {
  const kit = await deviceKit();
  const before = await kit.opened();
  for (let n = 0; n < 90; n++) {
    await before.at("note/a").set({ n, text: "x".repeat(60_000) });
    if (n % 10 === 9) await kit.settled(before);
  }
  // The journal is trimmed when the feed next brings news.
  await kit.shop.at("note/b").set("news");
  await kit.until(before, () => before.at("note/b").now);
  const journal = [...kit.device.queue.values()];
  expect(JSON.stringify(journal).length).toBeGreaterThan(4_900_000);
  expect(JSON.stringify(journal).length).toBeLessThan(5_001_000);

  const [, copy] = await afterRestore(kit, before);
  const [forgotten, ...lost] = copy.refused.toSorted((a, b) => a.ops.length - b.ops.length);
  expect(lost.map(({ ops }) => Object(ops[0]?.value).n)).toEqual(journal.map((_, at) => 90 - journal.length + at));
  expect(forgotten).toMatchObject({ slug: "restored", ops: [] });
  await expect(forgotten?.again()).rejects.toThrow("no longer has it");
});

import { expect, test } from "vitest";
import { openOn } from "../../../src/client/offline/offline.ts";
import { type Copy, deviceKit } from "./kit.ts";

const draftOf = (copy: Copy) => copy.at("cart/draft");
const publish = (copy: Copy) =>
  copy.edit((at) => [
    at("note/published").set(draftOf(copy).now?.note),
    at("cart/draft", { onlyIf: "present" }).delete(),
  ]);

const EDITS: [string, (copy: Copy) => Promise<void>, isRefused: boolean][] = [
  ["publishes the draft", publish, true],
  ["sets another value", (copy) => draftOf(copy).edit((it) => it.note.set("other")), true],
  ["gives a TTL", (copy) => draftOf(copy).edit((it) => it.tags.add("old"), { ttl: "1h" }), true],
  ["sets the same value", (copy) => draftOf(copy).edit((it) => it.note.set("new")), false],
  ["counts", (copy) => draftOf(copy).edit((it) => it.milk.increment()), false],
];

for (const state of ["waits", "has arrived"])
  test.each(EDITS)(`an edit that ${state} outlasts a blocked tab that %s`, async (_, edit, isRefused) => {
    const kit = await deviceKit();
    await kit.shop.at("cart/draft").edit((it) => it.note.set("old"));
    const first = await kit.opened();
    let dialog = Promise.resolve();
    kit.openOn = (tab, ...rest) =>
      openOn({ ...tab, listen: (hear) => tab.listen((news) => void dialog.then(() => hear(news))) }, ...rest);
    const second = await kit.opened();
    let accept = () => {};
    dialog = new Promise((resolve) => {
      accept = resolve;
    });
    await kit.goOffline(first);
    await draftOf(first).edit((it) => it.note.set("new"));
    if (state === "has arrived") await kit.goOnline(first);
    await edit(second);
    accept();
    await kit.goOnline(first);
    expect([draftOf(second).now?.note, second.refused.map(({ slug }) => slug)]).toEqual([
      "new",
      isRefused ? ["seen-lost"] : [],
    ]);
    await second.refused[0]?.again();
    await kit.settled(first);
    expect(second.refused).toEqual([]);
  });

test("a tab replaces the waiting edits that it shows, its own and those of another tab", async () => {
  const kit = await deviceKit();
  const [first, second] = [await kit.opened(), await kit.opened()];
  await kit.goOffline(first);
  await Promise.all(["old", "new"].map((note) => draftOf(first).edit((it) => it.note.set(note))));
  await kit.until(second, () => draftOf(second).now?.note === "new");
  await publish(second);
  await kit.goOnline(first);
  expect([first.entries(), first.refused]).toEqual([[["note/published", "new"]], []]);
});

test("of two live tabs that set a value at the same moment, the second is refused", async () => {
  const kit = await deviceKit();
  const tabs = [await kit.opened(), await kit.opened()] as const;
  await Promise.all(tabs.map((copy, at) => copy.at("note/a").set(at)));
  await expect(tabs[1].arrived()).rejects.toMatchObject({ slug: "seen-lost" });
  expect(await kit.shop.at("note/a").get()).toBe(0);
});

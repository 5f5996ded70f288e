import { expect, test } from "vitest";
import { kitAtLevel } from "./kit.ts";

const PRESENT = { onlyIf: "present" } as const;

// In `news` the device connects and sends nothing. In `send` one batch arrives, and in `lose` its answer is lost.
const HISTORIES = [
  "tag news",
  "count news tag news",
  "set news tag",
  "tag news set send news tag",
  "tag news count news set send news tag send news count",
  "create news tag send news set news count",
];

const CASES = [
  ...HISTORIES.flatMap((one) => [[one, false] as const, [one, true] as const]),
  ["tag lose", true] as const,
  ["create news", false] as const,
].flatMap((one) => [4, 5].map((level) => [level, ...one] as const));

test.each(CASES)(
  "at level %i after `%s`, a draft is published unless it has changed (%s)",
  async (level, history, isChanged) => {
    const kit = await kitAtLevel(level);
    const stored = kit.shop.at("cart/draft");
    if (!history.startsWith("create")) await stored.edit((it) => it.tags.add("ring", "gold"));
    const copy = await kit.opened();
    const draft = copy.at("cart/draft");
    const connect = async (batches: number, fate?: "lost") => {
      await kit.shop.at("count/news").edit((it) => it.increment());
      const last = kit.batches().length + batches;
      kit.fate = ({ body }) => {
        if (!body) return undefined;
        if (!fate && kit.batches().length <= last) return undefined;
        kit.cutStreams();
        kit.fate = () => "down";
        return fate ?? "down";
      };
      await kit.until(copy, () => kit.batches().length > last && copy.status === "offline");
    };
    const steps: Record<string, (text: string) => Promise<void>> = {
      create: () => draft.edit((it) => it.tags.add("ring", "gold")),
      tag: (text) => draft.edit((it) => it.tags.add(text), PRESENT),
      set: (text) => draft.edit((it) => it.note.set(text), PRESENT),
      count: () => draft.edit((it) => it.milk.increment(), PRESENT),
      news: () => connect(0),
      send: () => connect(1),
      lose: () => connect(0, "lost"),
    };
    await kit.goOffline(copy);
    for (const [at, step] of history.split(" ").entries()) await steps[step]?.(`${at}`);
    if (isChanged) await stored.edit((it) => it.tags.remove("gold"));
    await copy.edit((at) => [at("note/published").set("gold"), at("cart/draft", PRESENT).delete()]);
    await kit.goOnline(copy);
    expect([copy.at("note/published").now, copy.refused.map(({ slug }) => slug)]).toEqual(
      isChanged ? [undefined, ["seen-lost"]] : ["gold", []],
    );
  },
);

test("two counts whose writers know a record only by its revision are taken when they arrive together", async () => {
  const kit = await kitAtLevel(4);
  await kit.shop.at("cart/a").edit((it) => it.note.set("old"));
  const copy = await kit.opened();
  kit.fate = () => "down";
  await copy.at("cart/a").edit((it) => it.milk.increment(), PRESENT);
  await kit.until(copy, () => kit.batches().length > 0);
  const init = {
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ seen: "", items: kit.batches()[0]?.body?.items }),
  };
  const answers = await Promise.all([1, 2].map(() => kit.node.call("POST", "/v1/batch?atomic", init)));
  expect(answers.map(({ status }) => status)).toEqual([200, 200]);
});

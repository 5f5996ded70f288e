import { expect, test } from "vitest";
import { deviceKit } from "./kit.ts";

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
];

test.each(CASES)("after `%s`, a draft is published unless it has changed (%s)", async (history, isChanged) => {
  const kit = await deviceKit();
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
});

import { expect, test } from "vitest";
import { deviceKit } from "./kit.ts";

// A copy notes each batch on its disk before it sends it. These are the cases in which that write fails.

test("a copy that is closed before the note sends nothing, also through a fetch that ignores its signal", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  const { write } = copy.tab;
  copy.tab.write = (changes, ifQueued) => {
    if (changes.some((change) => change[0] === "copy" && change[2]?.sending?.sent)) copy.close();
    return write(changes, ifQueued);
  };
  await copy.at("count/a").edit((it) => it.increment());
  await kit.until(copy, () => copy.status === "closed");
  await kit.settled(await kit.opened());
  expect([kit.batches().length, await kit.shop.at("count/a").get()]).toEqual([1, 1]);
});

test("edits that an earlier tab has sent from a full disk count once", async () => {
  const kit = await deviceKit();
  const first = await kit.opened();
  await kit.goOffline(first);
  for (const by of [1, 2]) await first.at("count/a").edit((it) => it.increment(by));
  await first.at("count/a").edit((it) => it.reset());
  await first.at("count/a").edit((it) => it.increment(4));
  kit.device.isFull = true;
  kit.fate = ({ body }) => void (body && Promise.resolve().then(first.tab.kill));
  await kit.until(first, () => first.status === "closed");
  await expect.poll(() => kit.shop.at("count/a").get()).toBe(3);
  kit.device.isFull = false;
  const next = await kit.open();
  await kit.goOnline(next);
  expect([next.refused, await kit.shop.at("count/a").get()]).toEqual([[], 4]);
});

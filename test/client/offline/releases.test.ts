import { expect, type TestContext, test } from "vitest";
import type { openOn } from "../../../src/client/offline/offline.ts";
import { earlierClient, whyNotBuildable } from "../../e2e/earlier-release.ts";
import { deviceKit, type Kit, kitAtLevel, problem, restoredEmpty } from "./kit.ts";

// A device and its nodes are upgraded at different times.

const RELEASES = ["09f2954", "f0dddec"];

/** Makes the kit open copies with the library of a release. */
async function useRelease(kit: Kit, release: string, skip: TestContext["skip"]): Promise<void> {
  const why = whyNotBuildable(release);
  skip(why !== null, why ?? "");
  kit.openOn = (await import(earlierClient(release, "offline/offline.ts"))).openOn as typeof openOn;
}

/** For each batch so far, whether its edits name their values. */
const areNamed = (kit: Kit): boolean[] => kit.batches().map(({ body }) => "edits" in Object(body));

test.for(RELEASES.flatMap((release) => [4, 5].map((level) => [release, level] as const)))(
  "a copy that %s left with unsent and refused edits sends each once at level %i",
  async ([release, level], { skip }) => {
    const kit = await kitAtLevel(4);
    await kit.shop.at("note/gone").set("old");
    await kit.shop.at("cart/a").edit((it) => it.tags.add("x", "y"));
    await useRelease(kit, release, skip);
    const old = await kit.opened();
    await old.at("count/a").edit((it) => it.increment(1));
    await kit.settled(old);
    kit.fate = ({ body }) => body && problem(422, "invalid-record");
    await old.at("count/a").edit((it) => it.increment(1_000));
    await kit.until(old, () => old.refused.length > 0);
    await kit.goOffline(old);
    await old.edit((at) => [at("count/a").increment(10), at("note/a").set("first")]);
    // This batch arrives, and its tab never hears of that.
    kit.asked = [];
    kit.fate = ({ body }) => (body ? "lost" : kit.batches().length > 0 ? "down" : undefined);
    await kit.until(old, () => kit.batches().length > 0 && old.status === "offline");
    await old.edit((at) => [at("count/a").increment(100), at("note/a").set("last"), at("cart/a").tags.remove("x")]);
    await old.at("note/gone").delete();
    const shown = old.entries();
    old.tab.kill();
    expect(kit.queued().length).toBeGreaterThanOrEqual(4);

    kit.openOn = undefined;
    kit.setLevel(level);
    const copy = await kit.open();
    expect(copy.entries()).toEqual(shown);
    await copy.at("cart/a").edit((it) => it.tags.add("z"));
    await kit.goOnline(copy);
    expect(copy.refused).toMatchObject([{ slug: "invalid-record", ops: [{ by: 1_000 }] }]);
    await copy.refused[0]?.again();
    await kit.settled(copy);
    expect([copy.refused, copy.at("note/a").siblings]).toEqual([[], []]);
    expect(copy.entries()).toEqual([
      ["cart/a", { tags: ["y", "z"] }],
      ["count/a", 1_111],
      ["note/a", "last"],
    ]);
    await copy.at("count/a").delete();
    await kit.settled(copy);
    expect([await kit.shop.at("count/a").get(), areNamed(kit).at(-1)]).toEqual([undefined, level === 5]);
  },
);

test.for(RELEASES)("the library of %s works at level 5", async (release, { skip }) => {
  const kit = await deviceKit();
  await kit.shop.edit((at) => [
    at("cart/a").tags.add("x", "y"),
    at("count/gone").increment(5),
    at("note/a").set("old"),
  ]);
  await useRelease(kit, release, skip);
  const old = await kit.opened();
  await kit.goOffline(old);
  await old.edit((at) => [at("cart/a").tags.remove("x"), at("cart/a").milk.increment(), at("note/a").set("mine")]);
  await old.at("count/gone").delete();
  await kit.shop.at("cart/a").edit((it) => [it.tags.add("z"), it.milk.increment(10)]);
  kit.fate = ({ body }) => (body && kit.batches().length === 1 ? "lost" : undefined);
  await kit.settled(old);
  expect([old.refused, old.at("note/a").siblings, await kit.shop.at("count/gone").get()]).toEqual([[], [], undefined]);
  expect(old.entries()).toEqual([
    ["cart/a", { milk: 11, tags: ["y", "z"] }],
    ["note/a", "mine"],
  ]);
});

test("the work that f0dddec has stored is listed after a restore, and `again` warns once", async ({ skip }) => {
  const kit = await kitAtLevel(4);
  await useRelease(kit, "f0dddec", skip);
  const old = await kit.opened();
  await old.edit((at) => [at("count/a").increment(3), at("note/a").set("mine")]);
  await kit.settled(old);
  old.tab.kill();
  const restored = await restoredEmpty(kit);
  const copy = await restored.opened();
  expect(copy.refused).toMatchObject([{ slug: "restored", parts: [{ key: "count/a" }, { key: "note/a" }] }]);
  await copy.refused[0]?.again();
  expect([copy.unsent, copy.refused[0]?.detail]).toEqual([[], expect.stringContaining("acts on what shows now")]);
  await copy.refused[0]?.again();
  await restored.settled(copy);
  expect([await restored.shop.at("count/a").get(), copy.at("note/a").now, copy.refused]).toEqual([3, "mine", []]);
});

test.each(["live", "offline"])("a copy that is %s while the level rises to 5 goes on with names", async (status) => {
  const kit = await kitAtLevel(4);
  const count = (by: number) => kit.shop.at("count/a").edit((it) => it.increment(by));
  await count(1);
  const copy = await kit.opened();
  await copy.at("count/a").edit((it) => it.increment(10));
  await kit.settled(copy);
  if (status === "offline") await kit.goOffline(copy);
  kit.setLevel(5);
  await copy.edit((at) => [at("count/a").increment(100), at("note/a").set("before")]);
  await kit.goOnline(copy);
  expect(areNamed(kit)).toEqual([false, false]);
  await kit.until(copy, () => kit.device.copy.get("state")?.place?.home);

  await kit.goOffline(copy);
  await copy.edit((at) => [at("count/a").reset(), at("note/a").set("after")]);
  await count(1_000);
  await kit.goOnline(copy);
  expect([areNamed(kit).at(-1), copy.refused, copy.at("note/a").siblings]).toEqual([true, [], []]);
  expect(copy.entries()).toEqual([
    ["count/a", 1_000],
    ["note/a", "after"],
  ]);
});

const UNKNOWN_MEMBER = { type: "bad-item", detail: 'items.0: Unrecognized key: "offline"' };
const NODE = { headers: { "starling-node": "eu" } };

test("a holder of 09f2954 gets batches without the member that it refuses", async () => {
  const kit = await kitAtLevel(3);
  const copy = await kit.opened();
  kit.fate = ({ body }) =>
    /"offline"/.test(JSON.stringify(body)) ? Response.json(UNKNOWN_MEMBER, { status: 400 }) : undefined;
  await copy.at("note/a").set(1);
  await kit.settled(copy);
  expect([await kit.shop.at("note/a").get(), copy.refused]).toEqual([1, []]);
});

test.each([
  ["says afterwards that it may have missed", () => Response.json({ results: [], late: true }, NODE), "seen-lost"],
  ["lacks", () => problem(504, "session-not-met"), "seen-not-here"],
])("a removal is refused if a node of 09f2954 %s what it removes", async (_, answer, slug) => {
  const kit = await kitAtLevel(3);
  await kit.shop.at("note/a").set(1);
  const copy = await kit.opened();
  kit.fate = ({ body }) =>
    body && (/"offline"/.test(JSON.stringify(body)) ? Response.json(UNKNOWN_MEMBER, { status: 400 }) : answer());
  await copy.at("note/a").delete();
  const arrived = copy.arrived().catch((error: { slug: string }) => error.slug);
  await kit.until(copy, () => {
    if (copy.status === "offline") kit.time.advance(10_000);
    return copy.unsent.length === 0;
  });
  expect([await arrived, copy.refused.map(({ key }) => key)]).toEqual([slug, ["note/a"]]);
});

test("such a removal is refused also if the feed tells its batch before the answer comes", async () => {
  const told = { isSo: (): boolean => false };
  const kit = await kitAtLevel(3, {
    async fetch(url, init = {}): Promise<Response> {
      const answer: Response = await kit.node.call(init.method ?? "GET", String(url).slice("http://eu".length), {
        ...init,
        signal: null,
      });
      if (!init.body) return new Response(answer.body, NODE);
      await expect.poll(told.isSo, { timeout: 20_000 }).toBe(true);
      return Response.json({ ...((await answer.json()) as object), late: true }, NODE);
    },
  });
  await kit.shop.at("note/a").set(1);
  const copy = await kit.opened();
  told.isSo = () => copy.unsent.length === 0;
  await copy.at("note/a").delete();
  await expect(copy.arrived()).rejects.toMatchObject({ slug: "seen-lost" });
  expect(kit.queued().map(({ refusal }) => refusal?.slug)).toEqual(["seen-lost"]);
});

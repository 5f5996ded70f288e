import { expect, it } from "vitest";
import { forEachSeed, seedsFor } from "../../seed.ts";
import { type History, violationsIn } from "./history.ts";
import { liveWithUniqueKeys } from "./life.ts";

// `npm run -s sim:unique -- 1..1000` runs the campaign at its full size.

it("a unique key has one owner at a time, through partitions, crashes, skewed clocks and moves", () =>
  forEachSeed(seedsFor("unique", { regression: [3], gate: 1, all: 30 }), liveWithUniqueKeys));

const creation = (name: string, outcome: "won" | "lost" | "refused" | "unknown") => ({
  key: "k",
  name,
  outcome,
  endMs: 5,
});
const read = (names: string[], endMs: number) => ({
  key: "k",
  names,
  session: "s",
  isQuorum: false,
  startMs: endMs,
  endMs,
});

it.each<[RegExp, Partial<History>]>([
  [/both created/, { creations: [creation("a", "won"), creation("b", "won")] }],
  [
    /both created/,
    { creations: [creation("a", "won"), creation("b", "won")], deletes: [{ key: "k", name: "a", startMs: 6 }] },
  ],
  [/after the winner/, { creations: [creation("a", "won")], reads: [read(["a"], 6), read(["b"], 7)] }],
  [/after the winner/, { creations: [creation("a", "won")], reads: [{ ...read([], 6), isQuorum: true }] }],
  [/ends as/, { creations: [creation("a", "won")], finals: [{ key: "k", names: [] }] }],
  [/which was lost/, { creations: [creation("a", "lost")], finals: [{ key: "k", names: ["a"] }] }],
  [/which was refused/, { creations: [creation("a", "refused")], reads: [read(["a"], 1)] }],
  [/never learned/, { creations: [creation("a", "unknown")] }],
  [/side by side/, { reads: [read(["a", "b"], 1)] }],
])("the checker reports %s", (violation, history) => {
  expect(violationsIn({ creations: [], deletes: [], reads: [], finals: [], ...history }).join()).toMatch(violation);
});

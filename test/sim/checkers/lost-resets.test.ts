import { expect, it } from "vitest";
import type { Written } from "./disk-state.ts";
import { resetsCarriedBy } from "./lost-resets.ts";
import { type Copy, type Effect, NamedTwin } from "./named.ts";
import { dotOf, written } from "./written-kit.ts";

const sums = (plus: bigint) =>
  ({ kind: "counter", base: 0, plus, minus: 0n, cancelled: { plus: 0n, minus: 0n } }) as const;
const copyOf = (effect: Effect): Copy => ({ request: { name: "", effects: [effect] }, here: new Set() });

const ofUs = written(dotOf("us", 1, 1), { content: sums(6n) });
const ofEu = written(dotOf("eu", 1, 1), { content: sums(30n) });
const reset = written(dotOf("ap", 1, 1), { here: [ofUs, ofEu] });

/** The counter's value if every disk has lost the reset, and `us` has added 4 in its next run. */
function sumAfter(increment: Written): number {
  const counts = new Map([
    [ofUs, copyOf({ kind: "count", by: 6 })],
    [ofEu, copyOf({ kind: "count", by: 30 })],
    [increment, copyOf({ kind: "count", by: 4 })],
  ]);
  const resets = resetsCarriedBy([...counts.keys()], new Map([...counts, [reset, copyOf({ kind: "reset" })]]));
  return new NamedTwin().sum([...counts.values(), ...resets.map(({ carried }) => carried)]);
}

it("a lost reset still cancels the sums that a later increment has replaced, and no others", () => {
  expect(sumAfter(written(dotOf("us", 2, 1), { content: sums(4n), here: [ofEu, reset], removes: [ofUs] }))).toBe(34);
});

it("a lost reset cancels nothing if the increment's node didn't have it", () => {
  expect(sumAfter(written(dotOf("us", 2, 1), { content: sums(4n), here: [ofEu], removes: [ofUs] }))).toBe(40);
});

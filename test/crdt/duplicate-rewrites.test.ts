import { expect, test } from "vitest";
import type { Content } from "../../crdt/content.ts";
import { countedAgain, counter } from "../../crdt/counter.ts";
import { rejoined, splitAtDuplicates } from "../../crdt/duplicates/duplicate-rewrites.ts";
import type { ActorId } from "../../src/kernel/ids.ts";

const [A, B] = ["a@1.00000000", "b@1.00000000"] as [ActorId, ActorId];
const run = (plus: bigint, cancelled = 0n) => ({
  actor: A,
  base: 1,
  plus,
  minus: 0n,
  cancelled: { plus: cancelled, minus: 0n },
});
const past = (plus: bigint, cancelled = 0n): Content => ({ kind: "past", runs: [run(plus, cancelled)] });
const cellsOf = (...contents: Content[]) => contents.map((content) => ({ dot: null, content }));
const stretches = [A, B].map((actor) => ({ actor, base: 1, plus: 107n, minus: 0n }));
const COPIES = { values: [], counts: [{ path: [], plus: 7n, minus: 0n, stretches }] };

test.each([
  [107n, 0n],
  [107n, 7n],
  [200n, 7n],
  [200n, 150n],
  [100n, 0n],
])("sums of %d with %d cancelled count once after a split, also if the whole run turns up again", (plus, cancelled) => {
  const whole = past(plus, cancelled);
  const split = splitAtDuplicates(whole, [], COPIES);
  const movedAgain = countedAgain(cellsOf(split));
  for (const contents of [[split], [split, split], [split, whole], [...movedAgain, past(plus)]])
    expect(counter.show(cellsOf(...contents) as never)).toBe(plus - cancelled);
  expect(counter.show(cellsOf(...movedAgain, past(plus + 1n)) as never)).toBe(plus - cancelled + 1n);
  expect(splitAtDuplicates(split, [], COPIES)).toEqual(split);
  expect(splitAtDuplicates(split, ["other"], COPIES)).toEqual(split);
  expect(rejoined(split)).toEqual(whole);
});

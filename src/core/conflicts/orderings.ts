import type { Cell, Origin, RegisterContent } from "../../../crdt/index.ts";
import { compareDots, compareHlc } from "../../../crdt/index.ts";
import { assert } from "../kernel/assert.ts";

// Total orders of cells, such as last writer wins. So what shows never depends on the order in which cells arrived.

/** Returns a number above zero if `a` is preferred. */
export type Preference = (a: Cell, b: Cell) => number;

/** When and where a value was written. If a policy settled a conflict with it, this is the origin of the value that it repeats. */
export function originOf(cell: Cell): Origin {
  const { dot, stamp } = cell;
  return repeatedBy(cell) ?? { dot, hlc: stamp.hlc, suspect: stamp.suspect };
}

/** Last writer wins. A stamp from a node whose clock was off loses; then the later HLC wins; then the greater dot. */
export const later: Preference = (a, b) => byClock(a, b) || byTime(a, b) || compareDots(a.dot, b.dot);

/** First writer wins. Here, too, a stamp from a node whose clock was off loses. */
export const earlier: Preference = (a, b) => byClock(a, b) || byTime(b, a) || compareDots(b.dot, a.dot);

const byClock: Preference = (a, b) =>
  Number((repeatedBy(b) ?? b.stamp).suspect) - Number((repeatedBy(a) ?? a.stamp).suspect);

const byTime: Preference = (a, b) => {
  const one = repeatedBy(a);
  const other = repeatedBy(b);
  return (
    compareHlc((one ?? a.stamp).hlc, (other ?? b.stamp).hlc) || compareDots(one?.dot ?? a.dot, other?.dot ?? b.dot)
  );
};

function repeatedBy({ content }: Cell): Origin | undefined {
  return content.kind === "register" ? content.origin : undefined;
}

export function preferred(cells: readonly Cell[], preference: Preference): Cell {
  return cells.reduce((best, cell) => (preference(cell, best) > 0 ? cell : best));
}

export function latest(cells: readonly Cell[]): Cell {
  return preferred(cells, later);
}

/** Sorts cells from the earliest to the latest. */
export function inTime(cells: readonly Cell[]): Cell[] {
  return [...cells].sort(later);
}

export function contentOf({ content }: Cell): RegisterContent {
  assert(content.kind === "register", "a register slot holds registers only");
  return content;
}

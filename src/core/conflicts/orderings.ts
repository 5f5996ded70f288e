import type { Cell, Origin, RegisterContent } from "../../../crdt/index.ts";
import { compareDots, compareHlc } from "../../../crdt/index.ts";
import { assert } from "../../kernel/assert.ts";

// Total orders of cells, such as last writer wins, so that the winner never depends on the order in which cells arrived.

/** Returns a number above zero if `a` is preferred. */
export type Preference = (a: Cell, b: Cell) => number;

/** When and where a value was written. If a policy rewrote the value to resolve a conflict, this is the origin of the original value. */
export function originOf(cell: Cell): Origin {
  const { dot, stamp } = cell;
  return explicitOriginOf(cell) ?? { dot, hlc: stamp.hlc, suspect: stamp.suspect };
}

/** Last writer wins. A stamp from a node whose clock was off loses; then the later HLC wins; then the greater dot. */
export const later: Preference = (a, b) => byClock(a, b) || byTime(a, b) || compareDots(a.dot, b.dot);

/** First writer wins. Here, too, a stamp from a node whose clock was off loses. */
export const earlier: Preference = (a, b) => byClock(a, b) || byTime(b, a) || compareDots(b.dot, a.dot);

const byClock: Preference = (a, b) =>
  Number((explicitOriginOf(b) ?? b.stamp).suspect) - Number((explicitOriginOf(a) ?? a.stamp).suspect);

const byTime: Preference = (a, b) => {
  const originA = explicitOriginOf(a);
  const originB = explicitOriginOf(b);
  return (
    compareHlc((originA ?? a.stamp).hlc, (originB ?? b.stamp).hlc) ||
    compareDots(originA?.dot ?? a.dot, originB?.dot ?? b.dot)
  );
};

function explicitOriginOf({ content }: Cell): Origin | undefined {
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

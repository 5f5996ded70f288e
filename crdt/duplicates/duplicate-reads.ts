import type { SeenSums } from "../count-ranges.ts";
import { baseOf, counter } from "../counter.ts";
import { type DotKey, dotKey } from "../dot.ts";
import { onceOf } from "../hidden-cells.ts";
import { compareHlc, HLC_ZERO, type Stamp } from "../hlc.ts";
import { samePath } from "../path.ts";
import type { Cell, DuplicatedCount, Row } from "../row.ts";

// Reconstructs what a client may have read before all duplicates of a request had arrived, because a duplicate that
// arrives later is not a change for that client. duplicates.ts explains duplicates.

/** How many of the latest entries may be left out. Each additional entry doubles the number of rows. */
const ENTRIES_MAX = 6;

/** The stamp of sums whose last write is left out. It loses against each real stamp. */
const UNKNOWN: Stamp = { hlc: HLC_ZERO, suspect: true, author: "" };

/** The row as it may have been before some of its duplicates arrived. Each of these rows keeps at least one duplicate
 *  of each request. */
export function* rowsBeforeDuplicates(row: Row): Generator<Row, void> {
  const entries = duplicatingEntries(row).slice(0, ENTRIES_MAX);
  for (let choice = 1; choice < 2 ** entries.length; choice++) {
    const absent = new Set(entries.filter((_, i) => (choice >> i) & 1));
    const before = without(row, (cell) => absent.has(entryOf(cell)));
    if (before) yield before;
  }
}

/** Names the entry that wrote a cell. */
function entryOf({ dot, stamp: { hlc } }: Cell): string {
  return `${dot.actor} ${hlc.ms} ${hlc.counter}`;
}

/** The entries that wrote a duplicate which is still in the row, the latest first. */
function duplicatingEntries({ cells, copies }: Row): string[] {
  const values = copies?.values.flatMap(({ dots, isOver }) => (isOver ? [] : dots)) ?? [];
  const counts = copies?.counts.flatMap(({ path, stretches }) =>
    stretches.map((stretch) => sumsAt(cells, path, stretch)),
  );
  const duplicateCells = [...values.map((dot) => cells.get(dotKey(dot))), ...(counts ?? [])].flatMap(
    (cell) => cell ?? [],
  );
  return [...new Set(duplicateCells.sort((a, b) => compareHlc(b.stamp.hlc, a.stamp.hlc)).map(entryOf))];
}

/** The cell of a run that has counted nothing since this stretch. */
function sumsAt(cells: Row["cells"], path: readonly string[], stretch: SeenSums): Cell | undefined {
  for (const cell of cells.values()) {
    const { dot, content } = cell;
    if (content.kind !== "counter" || dot.actor !== stretch.actor || !samePath(cell.path, path)) continue;
    const isSame = content.plus === stretch.plus && content.minus === stretch.minus;
    if (isSame && baseOf({ dot, content }) === stretch.base) return cell;
  }
  return undefined;
}

/** The row without the absent duplicates. Null if no duplicate of some request would be left, or if a counter's value
 *  would change. */
function without(row: Row, isAbsent: (cell: Cell) => boolean): Row | null {
  if (!row.copies) return null;
  const cells = new Map(row.cells);
  for (const { dots, isOver } of row.copies.values) {
    const duplicates = isOver ? [] : dots.flatMap((dot) => row.cells.get(dotKey(dot)) ?? []);
    if (!isOver && duplicates.every(isAbsent)) return null;
    for (const { dot } of duplicates.filter(isAbsent)) cells.delete(dotKey(dot));
  }
  const counts = row.copies.counts.map((count) => uncount(row, cells, count, isAbsent));
  const before = { ...row, cells, copies: { ...row.copies, counts } };
  return counts.every(({ path }) => numberAt(before, path) === numberAt(row, path)) ? before : null;
}

/** Takes the absent duplicates of an increment out of `cells`. Returns the increment with the duplicates that are
 *  left. */
function uncount(
  row: Row,
  cells: Map<DotKey, Cell>,
  count: DuplicatedCount,
  isAbsent: (cell: Cell) => boolean,
): DuplicatedCount {
  const stretches = count.stretches.filter((stretch) => {
    const cell = sumsAt(row.cells, count.path, stretch);
    if (cell?.content.kind !== "counter" || !isAbsent(cell)) return true;
    // The same entry may have gathered the sums of its node's earlier runs.
    for (const [key, other] of row.cells)
      if (other.content.kind === "past" && entryOf(other) === entryOf(cell))
        cells.set(key, { ...other, stamp: UNKNOWN });
    const content = { ...cell.content, plus: stretch.plus - count.plus, minus: stretch.minus - count.minus };
    cells.set(dotKey(cell.dot), { ...cell, content, stamp: UNKNOWN });
    return false;
  });
  return { ...count, stretches };
}

function numberAt(row: Row, path: readonly string[]): bigint {
  return counter.show([...onceOf(row).cells.values()].filter((cell) => samePath(cell.path, path)));
}

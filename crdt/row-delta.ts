import type { Dot, DotKey } from "./dot.ts";
import { dotKey } from "./dot.ts";
import type { Cell, Row } from "./row.ts";
import { closeRow, largeCells, openRow } from "./row.ts";

// Deltas between versions of a large row, so that a store needn't rewrite all of it.

/** Can `changesBetween` describe changes of this row? */
export function canChangeInPart(row: Row): boolean {
  return largeCells(row) !== null && row.stubs.size === 0 && row.copies === undefined;
}

/** The delta from a large row to a later version of it, in the form of a row: its cells are new, and its stubs name
 *  removed cells. If the later row was derived from the earlier row, the cost is proportional to their difference. */
export function changesBetween(before: Row, after: Row): Row {
  const oldCells = largeCells(before);
  const newCells = largeCells(after);
  const { come, gone } =
    oldCells && newCells
      ? newCells.changedSince(oldCells)
      : { come: [...after.cells.values()], gone: [...before.cells.values()] };
  const cells = new Map(come.map((cell): [DotKey, Cell] => [dotKey(cell.dot), cell]));
  const stubs = new Map(gone.map(({ dot }): [DotKey, Dot] => [dotKey(dot), dot]));
  for (const key of cells.keys()) stubs.delete(key);
  return { cells, stubs };
}

export function withChanges(row: Row, changes: Row): Row {
  const open = openRow(row);
  for (const key of changes.stubs.keys()) open.cells.delete(key);
  for (const [key, cell] of changes.cells) open.cells.set(key, cell);
  return closeRow(open);
}

import { copyMap } from "../src/core/kernel/copy-map.ts";
import type { Blocks, Look } from "./blocks.ts";
import type { Content } from "./content.ts";
import type { Dot, DotKey } from "./dot.ts";
import { compareDots, dotKey } from "./dot.ts";
import { DotMap } from "./dot-map.ts";
import type { Copies } from "./duplicate-types.ts";
import type { Stamp } from "./hlc.ts";

// The state of one key. Its causal context is the partition's version vector, so a deleted key needs no tombstone.

/** One live value: its dot, where in the row it stands, what it is and who wrote it. */
export interface Cell {
  readonly dot: Dot;
  /** The fields of (nested) maps that lead to the cell's slot; empty at the root. */
  readonly path: readonly string[];
  readonly content: Content;
  readonly stamp: Stamp;
}

/** What is stored at one key: a dot store (Almeida et al. 2018) of live values, and stubs, which are dots that were removed before they
 *  arrived. A key with neither has no row, so there are no tombstones (docs/internals/design.md, Rows). */
export interface Row {
  /** A DotMap in rows with very many cells. */
  readonly cells: ReadonlyMap<DotKey, Cell>;
  readonly stubs: ReadonlyMap<DotKey, Dot>;
  /** Present only if several nodes took one request. */
  readonly copies?: Copies | undefined;
}

/** A row while a rule changes it. */
export interface OpenRow {
  readonly cells: OpenCells;
  readonly stubs: Map<DotKey, Dot>;
  copies?: Copies | undefined;
}

/** A Map or a DotMap. */
interface OpenCells extends ReadonlyMap<DotKey, Cell> {
  set(key: DotKey, cell: Cell): unknown;
  delete(key: DotKey): boolean;
}

export const EMPTY_ROW: Row = { cells: new Map(), stubs: new Map() };

/** Rows with more cells than this are large: a write to them must not go through all cells. For smaller rows, a Map is faster. */
const LARGE_CELLS = 1_024;

/** The cells of a large row, sorted by dot. */
export type LargeCells = Blocks<Pick<Cell, "dot">, Cell>;

/** Returns null if the row isn't large. */
export function largeCells({ cells }: Pick<Row, "cells">): LargeCells | null {
  return cells instanceof DotMap ? cells.blocks : null;
}

const kindsIn: Look<Cell, ReadonlySet<Content["kind"]>> = (cells) => new Set(cells.map(({ content }) => content.kind));

/** Does the row have a value of this kind? Each row that is written is asked several times. */
export function hasKind(row: Pick<Row, "cells">, kind: Content["kind"]): boolean {
  const large = largeCells(row);
  if (large) return large.each(kindsIn).some((kinds) => kinds.has(kind));
  for (const { content } of row.cells.values()) if (content.kind === kind) return true;
  return false;
}

/** Copies a row to change it. `gone` names dots that will be removed. Most writes replace all values of a row: copying and then deleting
 *  them would take longer than all other work on the row. */
export function openRow(row: Row, gone: readonly Dot[] = []): OpenRow {
  const open = { cells: holdsJust(row, gone) ? new Map() : copyCells(row), stubs: copyMap(row.stubs) };
  return row.copies ? { ...open, copies: row.copies } : open;
}

function copyCells(row: Row): OpenCells {
  return row.cells instanceof DotMap ? row.cells.copy() : copyMap(row.cells);
}

/** Are these very objects its dots? A local write names them so, and to compare them costs nothing. */
function holdsJust({ cells }: Row, dots: readonly Dot[]): boolean {
  if (cells.size !== dots.length) return false;
  let i = 0;
  for (const { dot } of cells.values()) if (dot !== dots[i++]) return false;
  return true;
}

/** The row in the form that is kept. Nearly all rows have no stubs and share one empty map, because objects that live long cost the
 *  garbage collector most. */
export function closeRow({ cells, stubs, copies }: OpenRow): Row {
  const row = { cells: cellsToKeep(cells), stubs: stubs.size === 0 ? EMPTY_ROW.stubs : stubs };
  return copies ? { ...row, copies } : row;
}

/** A row stays large until it has half as many cells as made it large. */
function cellsToKeep(cells: Row["cells"]): Row["cells"] {
  if (cells instanceof DotMap) return cells.size > LARGE_CELLS / 2 ? cells : new Map(cells);
  if (cells.size <= LARGE_CELLS) return cells;
  return new DotMap([...cells.values()].sort((a, b) => compareDots(a.dot, b.dot)));
}

export function isEmptyRow(row: Row): boolean {
  return row.cells.size === 0 && row.stubs.size === 0;
}

export function putCell(row: OpenRow, cell: Cell): void {
  row.cells.set(dotKey(cell.dot), cell);
}

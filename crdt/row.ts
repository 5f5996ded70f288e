import { copyMap } from "../src/kernel/copy-map.ts";
import type { Blocks, Summarizer } from "./blocks.ts";
import type { Content } from "./content.ts";
import type { SeenSums, Sums } from "./count-ranges.ts";
import type { Dot, DotKey } from "./dot.ts";
import { compareDots, dotKey } from "./dot.ts";
import { DotMap } from "./dot-map.ts";
import type { Amounts } from "./escrow/escrow-share.ts";
import type { Stamp } from "./hlc.ts";
import type { TombstoneContent } from "./tombstone.ts";
import { idOfDot, idOfText, type ValueId } from "./value-id.ts";

// The state of one key. Its causal context is the partition's version vector, so most removals need no tombstone. A row
// also records which of its values are duplicates, which one request wrote at several nodes (duplicates.ts).

/** One live value: its dot, its path in the row, its content and its writer. */
export interface Cell {
  readonly dot: Dot;
  /** The fields of (nested) maps that lead to the cell's slot; empty at the root. */
  readonly path: readonly string[];
  readonly content: Content;
  readonly stamp: Stamp;
}

export type TombstoneCell = Cell & { readonly content: TombstoneContent };

export function isTombstone(cell: Cell): cell is TombstoneCell {
  return cell.content.kind === "tombstone";
}

/** The id of a value. Most cells store none, and have the id of the dot with which they were first written. All shares
 *  of a counter with bounds have the id of that counter. Counts have no id: ranges name them (count-ranges.ts). */
export function idOf({ dot, path, content }: Pick<Cell, "dot" | "path" | "content">): ValueId {
  if ("id" in content && content.id !== undefined) return content.id;
  // Bounded counters that were created below feature level 5 have no id, so all their shares get the same one.
  if (content.kind === "share") return idOfText(JSON.stringify(path));
  return idOfDot((content.kind === "register" && content.origin?.dot) || dot);
}

/** What is stored at one key: a dot store (Almeida et al. 2018) of live values, and stubs, which are dots that were
 *  removed before they arrived. A key with neither has no row (docs/internals/data.md, Rows). */
export interface Row {
  /** A DotMap in large rows. */
  readonly cells: ReadonlyMap<DotKey, Cell>;
  readonly stubs: ReadonlyMap<DotKey, Dot>;
  /** The duplicates, present only if several nodes accepted the same request. */
  readonly copies?: Duplicates | undefined;
}

/** A row while a rule changes it. */
export interface OpenRow {
  readonly cells: OpenCells;
  readonly stubs: Map<DotKey, Dot>;
  copies?: Duplicates | undefined;
}

/** A Map or a DotMap. */
interface OpenCells extends ReadonlyMap<DotKey, Cell> {
  set(key: DotKey, cell: Cell): unknown;
  delete(key: DotKey): boolean;
}

/** A row's record of requests that several nodes accepted. */
export interface Duplicates {
  /** Sorted by their first dots. */
  readonly values: readonly DuplicatedValue[];
  /** Sorted by their paths, then by their first stretches. */
  readonly counts: readonly DuplicatedCount[];
  /** Changes of counters with bounds. Absent if there are none. */
  readonly changes?: readonly DuplicatedChange[];
}

/** A register's value, an element of a set or a flag that several nodes wrote for one request. */
export interface DuplicatedValue {
  /** The dots of its live duplicates, in order. */
  readonly dots: readonly Dot[];
  /** True if the value is superseded: another duplicate was removed or replaced. The value is then hidden, unless
   *  `stands` is true. */
  readonly isOver: boolean;
  /** True if the superseded value stays visible: two requests replaced each other, each on a different node, and nobody
   *  removed both. */
  readonly stands: boolean;
}

/** An increment that several nodes counted for one request. */
export interface DuplicatedCount extends Sums {
  readonly path: readonly string[];
  /** The sums of each run right after it had counted the request. They are in order, and there are at least two. */
  readonly stretches: readonly SeenSums[];
}

/** How much a request changed a share, and which version of the share it left. */
export interface ShareChange extends Amounts {
  readonly share: Dot;
  readonly version: number;
}

/** What one request changed in one counter: a list for each node that accepted the request, so at least two. Sorted by
 *  first share. */
export type DuplicatedChange = readonly (readonly ShareChange[])[];

export const EMPTY_ROW: Row = { cells: new Map(), stubs: new Map() };

/** Rows with more cells than this are large: a write to them must not go through all cells. For smaller rows, a Map is
 *  faster. */
const LARGE_CELLS = 64;

/** The cells of a large row, sorted by dot. */
export type LargeCells = Blocks<Pick<Cell, "dot">, Cell>;

/** Returns null if the row isn't large. */
export function largeCells({ cells }: Pick<Row, "cells">): LargeCells | null {
  return cells instanceof DotMap ? cells.blocks : null;
}

const kindsIn: Summarizer<Cell, ReadonlySet<Content["kind"]>> = (cells) =>
  new Set(cells.map(({ content }) => content.kind));

/** Does the row have a value of this kind? Called several times for each row that is written. */
export function hasKind(row: Pick<Row, "cells">, kind: Content["kind"]): boolean {
  const large = largeCells(row);
  if (large) return large.each(kindsIn).some((kinds) => kinds.has(kind));
  for (const { content } of row.cells.values()) if (content.kind === kind) return true;
  return false;
}

/** The cells of these kinds. In a large row, only the blocks that have such a cell are read. */
export function findCells(row: Pick<Row, "cells">, ...kinds: readonly Content["kind"][]): Cell[] {
  const near = largeCells(row)?.inBlocks(kindsIn, (found) => kinds.some((kind) => found.has(kind)));
  return (near ?? [...row.cells.values()]).filter(({ content }) => kinds.includes(content.kind));
}

/** Returns the row with only the cells that stay, and without its record of duplicates. */
export function filterRow(row: Row, stays: (cell: Cell) => boolean): Row {
  const { cells, stubs } = row;
  const large = largeCells(row);
  const kept = large ? new DotMap(large.filter(stays)) : new Map([...cells].filter(([, cell]) => stays(cell)));
  return kept.size === 0 && stubs.size === 0 ? EMPTY_ROW : { cells: kept, stubs };
}

/** Returns the row without these few cells of its own. In a large row, this costs only as much as their blocks. */
export function withoutCells(row: Row, unwanted: readonly Cell[]): Row {
  if (unwanted.length === 0) return row;
  const cells = copyCells(row);
  for (const { dot } of unwanted) cells.delete(dotKey(dot));
  return { ...row, cells };
}

/** Copies a row to change it. `gone` names dots that will be removed. Most writes replace all values of a row: copying
 *  and then deleting them would take longer than all other work on the row. */
export function openRow(row: Row, gone: readonly Dot[] = []): OpenRow {
  const open = { cells: hasExactly(row, gone) ? new Map() : copyCells(row), stubs: copyMap(row.stubs) };
  return row.copies ? { ...open, copies: row.copies } : open;
}

function copyCells(row: Row): OpenCells {
  return row.cells instanceof DotMap ? row.cells.copy() : copyMap(row.cells);
}

/** True if `dots` are the row's own dot objects, in order. A local write passes these objects, and comparing by
 *  identity is cheap. */
function hasExactly({ cells }: Row, dots: readonly Dot[]): boolean {
  if (cells.size !== dots.length) return false;
  let i = 0;
  for (const { dot } of cells.values()) if (dot !== dots[i++]) return false;
  return true;
}

/** Returns the row in its long-lived form. Nearly all rows have no stubs and share one empty map, because long-lived
 *  objects cost the garbage collector most. */
export function closeRow({ cells, stubs, copies }: OpenRow): Row {
  const row = { cells: cellsToKeep(cells), stubs: stubs.size === 0 ? EMPTY_ROW.stubs : stubs };
  return copies ? { ...row, copies } : row;
}

/** A large row stays large until it shrinks to half of LARGE_CELLS. */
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

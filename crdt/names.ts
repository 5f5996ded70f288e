import { toHex } from "../src/kernel/bytes.ts";
import { slotTypeOf } from "./content.ts";
import { type CountRange, subtract } from "./count-ranges.ts";
import { sumsKey } from "./counter.ts";
import { clientsPartOf } from "./escrow/escrow-counter.ts";
import { countersAmong, hasId, hidingIn } from "./hidden-cells.ts";
import { shownRangesOf, sumsKeysOf, withOtherDuplicates } from "./live-counts.ts";
import { sumsKeptByResets } from "./orphan-resets.ts";
import { samePath, startsWith } from "./path.ts";
import { cellsBelow, elementsAt } from "./path-index.ts";
import { type Cell, idOf, largeCells, type Row } from "./row.ts";
import { slotTypeOfOp } from "./types.ts";
import { type IdRange, idOfText, memberOf, type ValueId } from "./value-id.ts";
import type { BackOp, Op } from "./write.ts";

// Names of values: what a reader learns of a record, and what its later write says that it has seen.

export interface Names {
  readonly ids: readonly IdRange[];
  readonly ranges: readonly CountRange[];
  /** The counters with bounds among `ids`. */
  readonly stocks: readonly NamedStock[];
}

export interface NamedStock {
  readonly id: ValueId;
  /** The hash of its path, because the counters that one write creates have the same id. If absent, any path
   *  matches. */
  readonly place?: ValueId | undefined;
  /** The value that the reader saw. */
  readonly value: bigint;
}

function placeOfStock(path: readonly string[]): ValueId {
  return idOfText(JSON.stringify(path));
}

/** The value at which the reader last saw the counter of this share. */
export function seenValueOf(share: Cell, { stocks }: Pick<Names, "stocks">): bigint | undefined {
  const id = idOf(share);
  const here = placeOfStock(share.path);
  return stocks.findLast((stock) => stock.id === id && (stock.place ?? here) === here)?.value;
}

export const NO_NAMES: Names = { ids: [], ranges: [], stocks: [] };

/** @param cells from a row as readers see it */
export function namesOf(cells: readonly Cell[]): Names {
  const ids = [...new Set(cells.filter(hasId).map(idOf))];
  const shares = new Map<string, [Cell, ...Cell[]]>();
  for (const cell of cells.filter(({ content }) => content.kind === "share"))
    shares.set(stockKey(cell), [cell, ...(shares.get(stockKey(cell)) ?? [])]);
  return {
    ids: ids.map((id) => [id, id]),
    ranges: countersAmong(cells).flatMap(shownRangesOf),
    stocks: [...shares.values()].map((all) => ({
      id: idOf(all[0]),
      place: placeOfStock(all[0].path),
      value: clientsPartOf(all).value,
    })),
  };
}

/** Equal for the shares of one counter with bounds. */
export function stockKey(share: Cell): string {
  return `${idOf(share)} ${JSON.stringify(share.path)}`;
}

/** The cells of which the names cover everything. A sum with one unnamed count, or with a duplicate of one, is not
 *  among them, and neither is a sum that an unnamed reset needs.
 *  @param cells from a row as readers see it, with all cells of each counter
 *  @param stored the stored row, which knows the duplicates of increments */
export function namedAmong(cells: readonly Cell[], { ids, ranges }: Names, stored: Row): Cell[] {
  const isNamed = memberOf(ids);
  const named = cells.filter((cell) => hasId(cell) && isNamed(idOf(cell)));
  if (ranges.length === 0) return named;
  const all = withDuplicatesIn(stored, ranges);
  const sums = new Set(all.map(sumsKey));
  for (const counter of countersAmong(cells)) {
    const unnamed = new Set(subtract(withDuplicatesIn(stored, shownRangesOf(counter)), all).map(sumsKey));
    const kept = sumsKeptByResets(
      counter.filter((cell) => hasId(cell) && !isNamed(idOf(cell))),
      all,
    );
    const isWhole = (key: string): boolean => sums.has(key) && !unnamed.has(key) && !kept.has(key);
    named.push(...counter.filter((cell) => !hasId(cell) && sumsKeysOf(cell).every(isWhole)));
  }
  return named;
}

/** These ranges, and the other duplicates of their increments that the stored row knows. */
export function withDuplicatesIn(stored: Row, ranges: readonly CountRange[]): CountRange[] {
  return withOtherDuplicates(
    ranges,
    hidingIn(stored).counters.flatMap(({ duplicates }) => duplicates),
  );
}

const REPLACING: ReadonlySet<string> = new Set(["assign", "reset", "enable", "disable", "add", "remove", "clear"]);

/** True if the operation removes or replaces the values that its writer saw at its place. */
export function replaces(op: Op | BackOp): op is Op {
  return "removeAll" in op || ("slot" in op && REPLACING.has(op.slot.op));
}

export function replacingOps(ops: readonly (Op | BackOp)[]): Op[] {
  return ops.filter(replaces);
}

/** True if the operation removes values of all types at its path and below. */
export function removesAllBelow(op: Op | BackOp): op is Op {
  return "removeAll" in op || ("slot" in op && op.slot.op === "assign" && op.path.length === 0);
}

/** The cells that an operation removes or replaces if its writer has seen them.
 *  @param row without expiries and hidden cells */
export function cellsMetBy(op: Op, row: Pick<Row, "cells">): Cell[] {
  const large = largeCells(row);
  const elements = "slot" in op && "elements" in op.slot ? op.slot.elements : null;
  const near = large && (elements ? elementsAt(large, op.path, elements) : cellsBelow(large, op.path));
  const cells = near ?? [...row.cells.values()];
  if (!("slot" in op) || (op.slot.op === "assign" && op.path.length === 0))
    return cells.filter(({ path }) => startsWith(path, op.path));
  const type = slotTypeOfOp(op.slot);
  const wanted = elements && new Set(elements.map(toHex));
  return cells.filter(
    ({ path, content }) =>
      samePath(path, op.path) &&
      slotTypeOf(content) === type &&
      (!wanted || (content.kind === "element" && wanted.has(toHex(content.element)))),
  );
}

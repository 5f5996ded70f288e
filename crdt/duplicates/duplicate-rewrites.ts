import type { Content, RunSums } from "../content.ts";
import type { Sums } from "../count-ranges.ts";
import { inOrder, isLeft, runsOf, SPLIT_BASE, sumsKey, toKeep } from "../counter.ts";
import { compareDots, type Dot } from "../dot.ts";
import { samePath } from "../path.ts";
import type { Cell, Duplicates, Row } from "../row.ts";
import { EPOCH_VERSIONS } from "./duplicate-shares.ts";

// Keeps a request counted once when a move or an undo rewrites a counter. duplicates.ts explains duplicates.
//
// Both write the counter as readers see it, so its sums already exclude the duplicates that don't count. But the
// request's receipts outlast the row, and a node that receives them in a sync records the duplicates again. Those
// records must not match the rewritten sums, or the node would exclude the request a second time (I14).

const min = (a: bigint, b: bigint): bigint => (a < b ? a : b);
const max = (a: bigint, b: bigint): bigint => (a < b ? b : a);

function combine(join: (a: bigint, b: bigint) => bigint, a: Sums, b: Sums): Sums {
  return { plus: join(a.plus, b.plus), minus: join(a.minus, b.minus) };
}

/** Splits each run's sums after their last duplicated increment. The first part moves to another base and is cancelled
 *  under the old base, so records of duplicates match nothing that still counts. Both parts only grow, so sums that are
 *  written twice are still counted once. */
export function splitAtDuplicates(content: Content, path: readonly string[], copies: Duplicates | undefined): Content {
  if (content.kind !== "past" || !copies) return content;
  const ends = new Map<string, Sums>();
  const stretches = copies.counts.flatMap((count) => (samePath(count.path, path) ? count.stretches : []));
  // A run that is already split is rejoined and split again. Otherwise its part would inherit what is cancelled under
  // the old base.
  for (const stretch of [...stretches, ...partsIn(content.runs)])
    ends.set(sumsKey(stretch), combine(max, stretch, ends.get(sumsKey(stretch)) ?? stretch));
  const runs = rejoinRuns(content.runs).flatMap((run): RunSums[] => {
    const end = ends.get(sumsKey(run));
    if (!end || !isLeft(run)) return [run];
    const first = combine(min, end, run);
    return [
      { ...run, cancelled: combine(max, run.cancelled, first) },
      { ...run, ...first, base: run.base + SPLIT_BASE, cancelled: combine(min, run.cancelled, first) },
    ];
  });
  const kept = toKeep(runsOf([{ dot: null, content: { kind: "past", runs } }], null));
  // A counter at zero is still a counter.
  return kept.length > 0 ? { kind: "past", runs: kept } : content;
}

/** Returns the sums as they were before `splitAtDuplicates`, so that a record keeps its revision when it moves. */
export function rejoined(content: Content): Content {
  if (content.kind !== "past" || content.runs.every(({ base }) => base < SPLIT_BASE)) return content;
  return { kind: "past", runs: rejoinRuns(content.runs) };
}

/** The sums that are split off, under the bases of their runs. */
function partsIn(all: readonly RunSums[]): RunSums[] {
  return all.filter(({ base }) => base >= SPLIT_BASE).map((part) => ({ ...part, base: part.base - SPLIT_BASE }));
}

function rejoinRuns(all: readonly RunSums[]): RunSums[] {
  const runs = new Map(all.filter(({ base }) => base < SPLIT_BASE).map((run) => [sumsKey(run), run]));
  for (const first of partsIn(all)) {
    const rest = runs.get(sumsKey(first));
    const left = combine((a, b) => a - b, first, first.cancelled);
    runs.set(
      sumsKey(first),
      rest ? { ...rest, cancelled: combine((a, b) => max(0n, a - b), rest.cancelled, left) } : first,
    );
  }
  return [...runs.values()].sort(inOrder);
}

/** The same as `splitAtDuplicates`, for a cell that a write removes.
 *  @param row as readers saw it before */
export function splitCell(cell: Cell, row: Pick<Row, "cells">, copies: Duplicates | undefined): Cell {
  const { path, content } = cell;
  if (
    (content.kind !== "counter" && content.kind !== "past") ||
    !copies?.counts.some((count) => samePath(count.path, path))
  )
    return cell;
  const slot = [...row.cells.values()].filter((other) => samePath(other.path, path));
  return { ...cell, content: splitAtDuplicates({ kind: "past", runs: runsOf([cell], null, slot) }, path, copies) };
}

/** The version with which a share is rewritten. If a duplicated request has changed the share, the version is in the
 *  next epoch. */
export function versionPastDuplicates(share: Dot, version: number, copies: Duplicates | undefined): number {
  const isDuplicated = copies?.changes?.flat(2).some((change) => compareDots(change.share, share) === 0);
  return isDuplicated ? version + EPOCH_VERSIONS : version;
}

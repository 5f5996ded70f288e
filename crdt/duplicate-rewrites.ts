import type { Content, RunSums, Sums } from "./content.ts";
import { inOrder, isLeft, runsOf, SPLIT_BASE, sumsKey, toKeep } from "./counter.ts";
import { compareDots, type Dot } from "./dot.ts";
import { EPOCH_VERSIONS } from "./duplicate-shares.ts";
import { samePath } from "./path.ts";
import type { Cell, Copies, Row } from "./row.ts";

// A move and an undo write counters anew as readers see them, so a duplicated request is already left out of their sums. But its receipts
// outlast the row, and a node that gets them by a sync notes the copies again. What is written anew must be out of reach of such notes, or
// that node would leave the request out a second time (I14).

const least = (a: bigint, b: bigint): bigint => (a < b ? a : b);
const most = (a: bigint, b: bigint): bigint => (a < b ? b : a);

function each(join: (a: bigint, b: bigint) => bigint, a: Sums, b: Sums): Sums {
  return { plus: join(a.plus, b.plus), minus: join(a.minus, b.minus) };
}

/** Splits each run's sums after their last duplicated increment. The first part goes on under another base, and is cancelled under the old
 *  one, where notes then find nothing that counts. Both parts only grow, so sums that are written twice still count once. */
export function splitAtCopies(content: Content, path: readonly string[], copies: Copies | undefined): Content {
  if (content.kind !== "past" || !copies) return content;
  const ends = new Map<string, Sums>();
  const stretches = copies.counts.flatMap((count) => (samePath(count.path, path) ? count.stretches : []));
  // A run that is split already is split anew as a whole. Otherwise its part would inherit what is cancelled under the old base.
  for (const stretch of [...stretches, ...partsIn(content.runs)])
    ends.set(sumsKey(stretch), each(most, stretch, ends.get(sumsKey(stretch)) ?? stretch));
  const runs = wholeRuns(content.runs).flatMap((run): RunSums[] => {
    const end = ends.get(sumsKey(run));
    if (!end || !isLeft(run)) return [run];
    const first = each(least, end, run);
    return [
      { ...run, cancelled: each(most, run.cancelled, first) },
      { ...run, ...first, base: run.base + SPLIT_BASE, cancelled: each(least, run.cancelled, first) },
    ];
  });
  const kept = toKeep(runsOf([{ dot: null, content: { kind: "past", runs } }], null));
  // A counter at zero is still a counter.
  return kept.length > 0 ? { kind: "past", runs: kept } : content;
}

/** Returns the sums as they were before `splitAtCopies`, so that a record keeps its revision when it moves. */
export function rejoined(content: Content): Content {
  if (content.kind !== "past" || content.runs.every(({ base }) => base < SPLIT_BASE)) return content;
  return { kind: "past", runs: wholeRuns(content.runs) };
}

/** The sums that are split off, under the bases of their runs. */
function partsIn(all: readonly RunSums[]): RunSums[] {
  return all.filter(({ base }) => base >= SPLIT_BASE).map((part) => ({ ...part, base: part.base - SPLIT_BASE }));
}

function wholeRuns(all: readonly RunSums[]): RunSums[] {
  const runs = new Map(all.filter(({ base }) => base < SPLIT_BASE).map((run) => [sumsKey(run), run]));
  for (const first of partsIn(all)) {
    const rest = runs.get(sumsKey(first));
    const left = each((a, b) => a - b, first, first.cancelled);
    runs.set(
      sumsKey(first),
      rest ? { ...rest, cancelled: each((a, b) => most(0n, a - b), rest.cancelled, left) } : first,
    );
  }
  return [...runs.values()].sort(inOrder);
}

/** The same as `splitAtCopies`, for a cell that a write removes.
 *  @param row as readers saw it before */
export function splitCell(cell: Cell, row: Pick<Row, "cells">, copies: Copies | undefined): Cell {
  const { path, content } = cell;
  if (
    (content.kind !== "counter" && content.kind !== "past") ||
    !copies?.counts.some((one) => samePath(one.path, path))
  )
    return cell;
  const slot = [...row.cells.values()].filter((other) => samePath(other.path, path));
  return { ...cell, content: splitAtCopies({ kind: "past", runs: runsOf([cell], null, slot) }, path, copies) };
}

/** The version with which a share is written anew. If a duplicated request has changed the share, that begins the next epoch. */
export function versionPastCopies(share: Dot, version: number, copies: Copies | undefined): number {
  const isCopied = copies?.changes?.flat(2).some((change) => compareDots(change.share, share) === 0);
  return isCopied ? version + EPOCH_VERSIONS : version;
}

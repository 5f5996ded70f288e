import type { ActorId } from "../../src/kernel/ids.ts";
import { type CountRange, hasCounts, rangesOfSums, type SeenSums, sizeOf } from "../count-ranges.ts";
import { sumsKey } from "../counter.ts";
import { type Dot, dotKey } from "../dot.ts";
import type { Add } from "../entry.ts";
import { countersAmong, countersIn, onceOf, rangesIn } from "../hidden-cells.ts";
import { HLC_ZERO } from "../hlc.ts";
import { shownRangesOf } from "../live-counts.ts";
import { cellsMetBy, type Names, removesAllBelow } from "../names.ts";
import { samePath, startsWith } from "../path.ts";
import { type Cell, findCells, isTombstone, type Row } from "../row.ts";
import { EMPTY_TOMBSTONE } from "../tombstone.ts";
import type { BackOp, Op } from "../write.ts";
import { foldAmong, foldIn, holdExactly, isBefore, isFold, isSameName, type SumsName } from "./fold.ts";
import { cutoffAmong } from "./fold-cutoff.ts";
import { countsBefore, type FoldIntent, foldIntentsIn } from "./fold-plan.ts";

// Checks and completes the writes that meet a fold or a fold intent. fold.ts explains their rules.

/** A write needs single counts that a fold has replaced. `removal`: it has seen a part of them, or can't show that it
 *  has seen all. `repeat`: it sends a lost count again. `undo`: it restores counts. */
export class FoldedCounts extends Error {
  override name = "FoldedCounts";
  readonly need: "removal" | "repeat" | "undo";

  constructor(need: FoldedCounts["need"]) {
    super("this write needs single counts that were folded into one sum");
    this.need = need;
  }
}

interface Rows {
  readonly stored: Row;
  /** The row as readers see it now. */
  readonly shown: Row;
}

function intentsMetBy(ops: readonly Op[], stored: Row): FoldIntent[] {
  const meets = (op: Op, { path }: FoldIntent): boolean =>
    isReset(op) ? samePath(path, op.path) : removesAllBelow(op) && startsWith(path, op.path);
  return foldIntentsIn(stored).filter((intent) => ops.some((op) => meets(op, intent)));
}

const isReset = (op: Op): boolean => "slot" in op && op.slot.op === "reset";

/** Adds the name of a fold if the writer saw the counts in it, and the names of these counts if the writer saw a fold
 *  that has not arrived. Throws FoldedCounts. */
export function namesAcrossFolds({ stored, shown }: Rows, op: Op, names: Names): Names {
  const folds = foldsSeenInParts(shown, op, names.ranges).flatMap((fold) => rangesOfSums(fold));
  const ranges = [...names.ranges, ...folds];
  const isNamed = ({ fold }: FoldIntent): boolean =>
    ranges.some((range) => isSameName(range, fold) && (hasCounts(range) || fold.plus + fold.minus === 0n));
  const parts = intentsMetBy([op], stored)
    .filter(isNamed)
    .flatMap(({ path, fold }) => countsBefore(shown, path, fold));
  return { ...names, ranges: [...ranges, ...parts] };
}

/** Names have no paths, so the names that the row no longer has must match all folds that the operation meets, or all
 *  of the record. */
function foldsSeenInParts(shown: Row, op: Op, ranges: readonly CountRange[]): SeenSums[] {
  const counters = countersIn(shown);
  const here = counters.flatMap(shownRangesOf);
  const stored = new Set(here.map(sumsKey));
  const named = new Set(ranges.map(sumsKey));
  const absent = ranges.filter((range) => !stored.has(sumsKey(range)));
  const before = (folds: readonly SeenSums[]): CountRange[] =>
    absent.filter((range) => folds.some((fold) => isBefore(range, fold)));
  const unnamedIn = (all: readonly Cell[][]): SeenSums[] =>
    all
      .flatMap((cells) => foldAmong(cells) ?? [])
      .filter((fold) => !named.has(sumsKey(fold)) && before([fold]).length > 0);
  const met = unnamedIn(countersAmong(cellsMetBy(op, shown)));
  if ([met, unnamedIn(counters)].some((folds) => holdExactly(folds, before(folds)))) return met;
  const live = met.filter((fold) => here.some((range) => isSameName(range, fold) && hasCounts(range)));
  if (before(live).some(hasCounts)) throw new FoldedCounts("removal");
  return [];
}

/** For a writer that names only dots, and may have seen dots that the row doesn't have. If it has seen no dot with the
 *  counts of a fold, it may have seen these counts under other dots. Throws FoldedCounts. */
export function mustHaveSeenFolds({ stored, shown }: Rows, ops: readonly Op[], seen: readonly Dot[]): void {
  const known = new Set(seen.map(dotKey));
  const intents = intentsMetBy(ops, stored);
  for (const cells of countersAmong(ops.flatMap((op) => cellsMetBy(op, shown)))) {
    const { path } = cells[0] as Cell;
    const holders = [
      cells.filter(({ content }) => foldIn(content)),
      ...intents
        .filter((intent) => samePath(intent.path, path))
        .map(({ fold }) => cells.filter((cell) => rangesIn(cell).some((range) => isBefore(range, fold)))),
    ];
    if (holders.some((all) => all.length > 0 && !all.some(({ dot }) => known.has(dotKey(dot)))))
      throw new FoldedCounts("removal");
  }
}

interface Plan {
  readonly adds: readonly Add[];
  readonly removes: readonly Dot[];
}

/** Another owner may be writing the announced fold just now. So a removal that takes the counts before a fold intent
 *  also names that fold. Returns what to add to the plan. Throws FoldedCounts if the removal takes a part of these
 *  counts. */
export function planAtIntents(stored: Row, ops: readonly Op[], plan: Plan, actor: ActorId): Plan {
  const intents = plan.adds.length + plan.removes.length > 0 ? intentsMetBy(ops, stored) : [];
  if (intents.length === 0) return { adds: [], removes: [] };
  const rows = [onceOf(stored), onceOf(rowAfter(stored, plan, actor))];
  const emptied = intents.filter(({ path, fold }) => {
    const [had = 0n, has = 0n] = rows.map((row) => sizeOf(countsBefore(row, path, fold))).map((n) => n.plus + n.minus);
    if (has > 0n && has < had) throw new FoldedCounts("removal");
    return has === 0n;
  });
  // A counter keeps one such tombstone for each fold intent, however often it is removed.
  const isRepeated = ({ path, content }: Cell): boolean =>
    content.kind === "tombstone" &&
    content.ranges.length > 0 &&
    content.ids.length === 0 &&
    !content.isLasting &&
    emptied.some(
      (intent) => samePath(intent.path, path) && content.ranges.every((range) => isSameName(range, intent.fold)),
    );
  const gone = new Set(plan.removes.map(dotKey));
  return {
    adds: emptied.map(({ path, fold }) => ({ path, content: { ...EMPTY_TOMBSTONE, ranges: rangesOfSums(fold) } })),
    removes: findCells(stored, "tombstone")
      .filter((cell) => isRepeated(cell) && !gone.has(dotKey(cell.dot)))
      .map(({ dot }) => dot),
  };
}

/** No run has so many dots. */
const DRAFT_SEQ = 2 ** 46;

function rowAfter(stored: Row, { adds, removes }: Plan, actor: ActorId): Row {
  const cells = new Map(stored.cells);
  for (const dot of removes) cells.delete(dotKey(dot));
  for (const [at, add] of adds.entries()) {
    const dot = { actor, seq: DRAFT_SEQ + at };
    cells.set(dotKey(dot), { ...add, dot, stamp: { hlc: HLC_ZERO, suspect: false, author: "" } });
  }
  return { cells, stubs: stored.stubs, copies: stored.copies && { values: [], counts: stored.copies.counts } };
}

/** Throws FoldedCounts if the operation brings back counts that a fold would ignore, or a fold that would ignore other
 *  counts. */
export function mustFollowCutoff(stored: Row, op: Op | BackOp): void {
  const repeated = "slot" in op && op.slot.op === "increment" ? op.slot.repeats?.ranges : undefined;
  const restored = "back" in op ? op.back.flatMap((content) => (content.kind === "past" ? content.runs : [])) : [];
  const names: readonly SumsName[] = repeated ?? restored;
  if (names.length === 0) return;
  const applies = (cell: Cell): boolean => (isTombstone(cell) ? startsWith : samePath)(op.path, cell.path);
  const cutoff = cutoffAmong(findCells(stored, "past", "tombstone").filter(applies));
  if (names.some((name) => isFold(name) || isBefore(name, cutoff)))
    throw new FoldedCounts(repeated ? "repeat" : "undo");
}

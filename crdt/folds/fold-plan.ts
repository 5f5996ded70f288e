import { startOfActor } from "../../src/kernel/ids.ts";
import { type Content, isOfCounter } from "../content.ts";
import { type CountRange, rangesOfSums, type SeenSums } from "../count-ranges.ts";
import { inOrder, runsOf, sumsKey } from "../counter.ts";
import type { Dot } from "../dot.ts";
import type { Add } from "../entry.ts";
import { countersIn, garbageIn, hidingIn, onceOf, rangesIn } from "../hidden-cells.ts";
import { type DuplicatedRanges, duplicatedRangesOf, shownRangesOf } from "../live-counts.ts";
import { cellsMetBy } from "../names.ts";
import { samePath } from "../path.ts";
import { type Cell, findCells, isTombstone, type Row } from "../row.ts";
import { EMPTY_TOMBSTONE } from "../tombstone.ts";
import { mayExpire } from "../ttl/ttl.ts";
import { foldAmong, foldOf, higher, holdExactly, isBefore, isSameName, type SumsName } from "./fold.ts";

// Plans the two writes that fold a counter: the fold intent, and then the fold. fold.ts explains both steps.

type Path = readonly string[];

/** True if all owners have this dot, and this node has all that they wrote before. */
type IsStable = (dot: Dot) => boolean;

/** The most fold intents of one write. The other counters of the record follow later. */
const INTENTS_MAX = 64;

export interface FoldIntent extends Cell {
  readonly fold: SeenSums;
}

export function foldIntentsIn(row: Row): FoldIntent[] {
  return findCells(row, "tombstone").flatMap((cell) =>
    isTombstone(cell) && cell.content.seal ? { ...cell, fold: cell.content.seal } : [],
  );
}

function counterAt(row: Row, path: Path): Cell[] {
  const below = cellsMetBy({ path, removeAll: true }, row);
  return below.filter((cell) => cell.path.length === path.length && isOfCounter(cell.content));
}

/** The live counts of a counter that this fold would replace. Sums without a live count have an empty range.
 *  @param shown a row from `onceOf` */
export function countsBefore(shown: Row, path: Path, fold: SumsName): CountRange[] {
  return shownRangesOf(counterAt(shown, path)).filter((range) => isBefore(range, fold));
}

function duplicatesOf(row: Row, path: Path, cells: readonly Cell[]): DuplicatedRanges[] {
  return duplicatedRangesOf(cells, row.copies?.counts.filter((count) => samePath(count.path, path)) ?? []);
}

/** A fold must not separate the duplicates of an increment, because it can't tell later which of its counts is the
 *  duplicate. */
function separates(fold: SumsName, duplicates: DuplicatedRanges): boolean {
  return new Set(duplicates.map((duplicate) => isBefore(duplicate, fold))).size > 1;
}

function namesBefore(cells: readonly Cell[], fold: SumsName | undefined): Set<string> {
  return new Set(
    cells
      .flatMap(rangesIn)
      .filter((range) => isBefore(range, fold))
      .map(sumsKey),
  );
}

export interface FoldTerms {
  /** The cutoff. */
  readonly cutoffMs: number;
  /** A counter folds once so many of its sums lie before the cutoff. */
  readonly leastSums: number;
}

/** A quick test of one counter, before `planFoldIntents`. */
export function mayFold(row: Row, path: Path, { cutoffMs, leastSums }: FoldTerms): boolean {
  return namesBefore(counterAt(row, path), foldOf(cutoffMs, [])).size >= leastSums;
}

/** Plans a fold intent for each counter of a record that has enough sums before the cutoff. A record with a TTL doesn't
 *  fold, because its sums may expire at different times. `isPending`: another counter can get its fold intent after another round. */
export function planFoldIntents(row: Row, terms: FoldTerms, isStable: IsStable): { adds: Add[]; isPending: boolean } {
  const plan = { adds: [] as Add[], isPending: false };
  if (mayExpire(row)) return plan;
  const shown = onceOf(row);
  const intents = foldIntentsIn(row);
  const { hidden } = hidingIn(row);
  for (const cells of countersIn(row)) {
    const { path } = cells[0] as Cell;
    const cutoffMs = cutoffBetween(duplicatesOf(row, path, cells), terms.cutoffMs);
    const cutoff = foldOf(cutoffMs, []);
    const fold = foldAmong(cells);
    if (fold && cutoffMs <= startOfActor(fold.actor)) continue;
    const old = cells.filter((cell) => !hidden.has(cell.dot) && namesBefore([cell], cutoff).size > 0);
    if (namesBefore(old, cutoff).size < terms.leastSums || !old.some(holdsCounts)) continue;
    const isAnnounced = intents.some((intent) => samePath(intent.path, path));
    if (isAnnounced || plan.adds.length === INTENTS_MAX || !old.every(({ dot }) => isStable(dot)))
      plan.isPending = true;
    else {
      const intent = foldOf(cutoffMs, countsBefore(shown, path, cutoff));
      plan.adds.push({ path, content: { ...EMPTY_TOMBSTONE, seal: intent } });
    }
  }
  return plan;
}

/** The latest cutoff up to this one that separates no duplicates. */
function cutoffBetween(all: readonly DuplicatedRanges[], latestMs: number): number {
  const spans = all.map((duplicates) => duplicates.map(({ actor }) => startOfActor(actor)));
  let cutoff = latestMs;
  for (const starts of spans.sort((a, b) => Math.max(...b) - Math.max(...a)))
    if (Math.max(...starts) >= cutoff) cutoff = Math.min(cutoff, ...starts);
  return cutoff;
}

function holdsCounts({ content }: Cell): boolean {
  return content.kind !== "reset";
}

/** One entry for one counter. */
export interface FoldStep {
  readonly adds: readonly Add[];
  readonly removes: readonly Cell[];
  /** The removed cells that readers saw. The new cells take their place. */
  readonly replaced: readonly Cell[];
}

/** Carries out or drops the fold intents that all owners have, and removes the sums that a fold ignores. */
export function planFolds(row: Row, isStable: IsStable): FoldStep[] {
  const paths = new Map(garbageIn(row).folding.map(({ path }) => [JSON.stringify(path), path]));
  const shown = onceOf(row);
  const all = foldIntentsIn(row);
  return [...paths.values()].flatMap((path): FoldStep | [] => {
    const cells = counterAt(row, path);
    const intents = all.filter((intent) => samePath(intent.path, path));
    const stored = foldAmong(cells);
    const fold = intents.map((intent) => intent.fold).reduce<SeenSums | undefined>(higher, undefined);
    if (!fold) return stored ? withoutSumsBefore(stored, row, path, cells) : [];
    if (!intents.some((intent) => isSameName(intent.fold, fold) && isStable(intent.dot))) return [];
    const rest = withoutSumsBefore(fold, row, path, cells);
    const isUnchanged =
      holdExactly([fold], countsBefore(shown, path, fold)) &&
      !duplicatesOf(row, path, cells).some((duplicates) => separates(fold, duplicates));
    const isDue = (!stored || isBefore(stored, fold)) && rest.replaced.some(holdsCounts) && !mayExpire(row);
    if (!isUnchanged || !isDue) return { adds: [], removes: intents, replaced: [] };
    const content: Content = { kind: "past", runs: [{ ...fold, cancelled: { plus: 0n, minus: 0n } }] };
    return { ...rest, adds: [{ path, content }, ...rest.adds], removes: [...intents, ...rest.removes] };
  });
}

/** Removes each cell that has a sum before the fold, and writes its other sums again. A reset stays if it also names
 *  later sums. */
function withoutSumsBefore(fold: SumsName, row: Row, path: Path, cells: readonly Cell[]): FoldStep {
  const isOld = (name: SumsName): boolean => isBefore(name, fold);
  const removes = cells.filter((cell) => {
    const ranges = rangesIn(cell);
    if (cell.content.kind === "reset") return ranges.length > 0 && ranges.every(isOld);
    return ranges.some(isOld) || duplicatedRangesOf([cell], []).some((group) => group.every(isOld));
  });
  const { hidden } = hidingIn(row);
  const replaced = removes.filter(({ dot }) => !hidden.has(dot));
  const runs = runsOf(replaced, null, cells).filter((run) => !isOld(run));
  const ranges = replaced
    .flatMap(({ content }) => (content.kind === "ranges" ? content.ranges : []))
    .filter((range) => !isOld(range));
  const copies = duplicatedRangesOf(replaced, []).filter((group) => !group.every(isOld));
  const adds: Add[] = [];
  if (runs.length > 0) adds.push({ path, content: { kind: "past", runs: runs.sort(inOrder) } });
  if (ranges.length + copies.length > 0) adds.push({ path, content: { kind: "ranges", ranges, copies } });
  return { adds, removes, replaced };
}

/** Counts that have arrived after the fold of their run. The fold may have the first part of a range already. */
export function ignoredIn(row: Row): CountRange[] {
  if (garbageIn(row).folding.every(isTombstone)) return [];
  return countersIn(row).flatMap((cells) => {
    const fold = foldAmong(cells);
    const apart = cells.flatMap(({ content }) => (content.kind === "ranges" ? content.ranges : []));
    const all = [...runsOf(cells, null).flatMap((run) => rangesOfSums(run)), ...apart];
    return all.filter((range) => isBefore(range, fold));
  });
}

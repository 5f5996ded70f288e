import { startOfActor } from "../src/core/kernel/ids.ts";
import { type Content, isOfCounter } from "./content.ts";
import { type CountRange, rangesOfSums, type SeenSums } from "./count-ranges.ts";
import { inOrder, runsOf, sumsKey } from "./counter.ts";
import type { Dot } from "./dot.ts";
import type { Add } from "./entry.ts";
import { foldAmong, foldOf, higher, holdExactly, isBefore, isSameName, type SumsName } from "./fold.ts";
import { countersIn, garbageIn, hidingIn, onceOf, rangesIn } from "./hidden-cells.ts";
import { type CopiedRanges, copiedRangesOf, shownRangesOf } from "./live-counts.ts";
import { cellsMetBy } from "./names.ts";
import { samePath } from "./path.ts";
import { type Cell, findCells, hasKind, isTombstone, type Row } from "./row.ts";
import { EMPTY_TOMBSTONE } from "./tombstone.ts";

// Plans the two writes that fold a counter. Each follows a round of causal stability (replica/gc/tombstone-gc.ts).
//
// 1. A seal announces the fold. A node that has the seal adds nothing before its line, and removes the counts before it all together or not
//    at all (fold-removal.ts).
// 2. Once all owners have the seal, and this node has all that they wrote before, the fold replaces these counts, unless they have changed.

type Path = readonly string[];

/** True if all owners have this dot, and this node has all that they wrote before. */
type IsStable = (dot: Dot) => boolean;

/** The most seals of one write. The other counters of the record follow later. */
const SEALS_MAX = 64;

export interface Seal extends Cell {
  readonly fold: SeenSums;
}

export function sealsIn(row: Row): Seal[] {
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

function copiesOf(row: Row, path: Path, cells: readonly Cell[]): CopiedRanges[] {
  return copiedRangesOf(cells, row.copies?.counts.filter((count) => samePath(count.path, path)) ?? []);
}

/** A fold must not separate the copies of an increment, because it can't tell later which of its counts is the copy. */
function separates(fold: SumsName, copies: CopiedRanges): boolean {
  return new Set(copies.map((copy) => isBefore(copy, fold))).size > 1;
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
  readonly lineMs: number;
  /** A counter folds once so many of its sums lie before the line. */
  readonly leastSums: number;
}

/** A quick test of one counter, before `planSeals`. */
export function mayFold(row: Row, path: Path, { lineMs, leastSums }: FoldTerms): boolean {
  return namesBefore(counterAt(row, path), foldOf(lineMs, [])).size >= leastSums;
}

/** Seals the counters of a record that have enough sums before the line. A record with a TTL doesn't fold, because an expiry covers dots.
 *  `isPending`: another counter can be sealed after another round. */
export function planSeals(row: Row, terms: FoldTerms, isStable: IsStable): { adds: Add[]; isPending: boolean } {
  const plan = { adds: [] as Add[], isPending: false };
  if (hasKind(row, "expiry")) return plan;
  const [shown, seals, { hidden }] = [onceOf(row), sealsIn(row), hidingIn(row)];
  for (const cells of countersIn(row)) {
    const { path } = cells[0] as Cell;
    const lineMs = lineBetween(copiesOf(row, path, cells), terms.lineMs);
    const [line, fold] = [foldOf(lineMs, []), foldAmong(cells)];
    if (fold && lineMs <= startOfActor(fold.actor)) continue;
    const old = cells.filter((cell) => !hidden.has(cell.dot) && namesBefore([cell], line).size > 0);
    if (namesBefore(old, line).size < terms.leastSums || !old.some(holdsCounts)) continue;
    const isSealed = seals.some((seal) => samePath(seal.path, path));
    if (isSealed || plan.adds.length === SEALS_MAX || !old.every(({ dot }) => isStable(dot))) plan.isPending = true;
    else {
      const seal = foldOf(lineMs, countsBefore(shown, path, line));
      plan.adds.push({ path, content: { ...EMPTY_TOMBSTONE, seal } });
    }
  }
  return plan;
}

/** The latest line up to this one that separates no copies. */
function lineBetween(all: readonly CopiedRanges[], lineMs: number): number {
  const spans = all.map((copies) => copies.map(({ actor }) => startOfActor(actor)));
  let line = lineMs;
  for (const starts of spans.sort((a, b) => Math.max(...b) - Math.max(...a)))
    if (Math.max(...starts) >= line) line = Math.min(line, ...starts);
  return line;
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

/** Ends the seals that all owners have, and removes the sums that a fold ignores. */
export function planFolds(row: Row, isStable: IsStable): FoldStep[] {
  const paths = new Map(garbageIn(row).folding.map(({ path }) => [JSON.stringify(path), path]));
  const [shown, all] = [onceOf(row), sealsIn(row)];
  return [...paths.values()].flatMap((path): FoldStep | [] => {
    const [cells, seals] = [counterAt(row, path), all.filter((seal) => samePath(seal.path, path))];
    const stored = foldAmong(cells);
    const fold = seals.map((seal) => seal.fold).reduce<SeenSums | undefined>(higher, undefined);
    if (!fold) return stored ? withoutSumsBefore(stored, row, path, cells) : [];
    if (!seals.some((seal) => isSameName(seal.fold, fold) && isStable(seal.dot))) return [];
    const rest = withoutSumsBefore(fold, row, path, cells);
    const isUnchanged =
      holdExactly([fold], countsBefore(shown, path, fold)) &&
      !copiesOf(row, path, cells).some((copies) => separates(fold, copies));
    const isDue = (!stored || isBefore(stored, fold)) && rest.replaced.some(holdsCounts) && !hasKind(row, "expiry");
    if (!isUnchanged || !isDue) return { adds: [], removes: seals, replaced: [] };
    const content: Content = { kind: "past", runs: [{ ...fold, cancelled: { plus: 0n, minus: 0n } }] };
    return { ...rest, adds: [{ path, content }, ...rest.adds], removes: [...seals, ...rest.removes] };
  });
}

/** Removes each cell that has a sum before the fold, and writes its other sums again. A reset stays if it also names later sums. */
function withoutSumsBefore(fold: SumsName, row: Row, path: Path, cells: readonly Cell[]): FoldStep {
  const isOld = (name: SumsName): boolean => isBefore(name, fold);
  const removes = cells.filter((cell) => {
    const ranges = rangesIn(cell);
    if (cell.content.kind === "reset") return ranges.length > 0 && ranges.every(isOld);
    return ranges.some(isOld) || copiedRangesOf([cell], []).some((copies) => copies.every(isOld));
  });
  const { hidden } = hidingIn(row);
  const replaced = removes.filter(({ dot }) => !hidden.has(dot));
  const runs = runsOf(replaced, null, cells).filter((run) => !isOld(run));
  const ranges = replaced
    .flatMap(({ content }) => (content.kind === "ranges" ? content.ranges : []))
    .filter((range) => !isOld(range));
  const copies = copiedRangesOf(replaced, []).filter((group) => !group.every(isOld));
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

import type { Content, RunSums } from "./content.ts";
import type { SeenSums } from "./count-ranges.ts";
import {
  type CountRange,
  compareRanges,
  emptyRange,
  hasCounts,
  intersect,
  rangesOfSums,
  SIDES,
  sizeOf,
  subtract,
} from "./count-ranges.ts";
import { runsOf, sumsKey } from "./counter.ts";
import { foldAmong, isBefore, type SumsName } from "./folds/fold.ts";
import type { Cell, DuplicatedCount } from "./row.ts";

// Which counts of one counter are live. The stored sums stay as each run wrote them. Three things cancel ranges of
// them: resets (counter.ts), tombstones (tombstone.ts) and duplicates (duplicates.ts).

/** One run's sums, as far as all cells of the counter tell. */
export interface LiveSums extends SeenSums {
  readonly live: readonly CountRange[];
  /** True if a tombstone names these sums, they have no live count and no duplicate of one, and no reset needs them.
   *  Neither readers nor writers see them. */
  readonly isRemoved: boolean;
  /** True if nothing is live but a duplicate of an increment whose other duplicate was deleted. Readers don't see these
   *  sums. */
  readonly isLeftover: boolean;
}

/** A group: the range of each duplicate of one increment. */
export type DuplicatedRanges = readonly CountRange[];

/** @param cells the cells of one counter
 *  @param removed the ranges of the tombstones at its path and above
 *  @param ofResets the keys of the sums that a reset needs (orphan-resets.ts)
 *  @returns the sums by `sumsKey`, without those before the fold */
export function liveSumsOf(
  cells: readonly Cell[],
  removed: readonly CountRange[],
  groups: readonly DuplicatedRanges[],
  ofResets: ReadonlySet<string>,
): Map<string, LiveSums> {
  const fold = foldAmong(cells);
  const counts = (name: SumsName): boolean => !isBefore(name, fold);
  const runs = runsOf(cells, null).filter(counts);
  const apart = cells.flatMap(({ content }) => (content.kind === "ranges" ? content.ranges.filter(counts) : []));
  const totals = totalsOf(runs, apart);
  const cancelled = [
    ...runs.flatMap((run) => rangesOfSums({ ...run, ...run.cancelled })),
    ...cells.flatMap(({ content }) =>
      content.kind === "reset" ? content.seen.flatMap((seen) => rangesOfSums(seen)) : [],
    ),
    ...removed,
  ];
  const counted = subtract([...runs.flatMap((run) => rangesOfSums(run)), ...apart], cancelled);
  const { excluded, ofDeleted } = excludedAmong(counted, cancelled, groups, totals);
  const counting = subtract(counted, excluded);
  const live = groupedBySums(counting);
  // Without one of its duplicates, a live increment would look like the duplicate of a deleted one.
  const needed = new Set(withOtherDuplicates(counting, groups).map(sumsKey));
  const named = new Set(removed.map(sumsKey));
  const leftovers = new Set(ofDeleted.map(sumsKey));
  return new Map(
    [...totals].map(([key, sums]) => {
      const left = live.get(key) ?? [];
      const isEmpty = !needed.has(key);
      const isRemoved = isEmpty && named.has(key) && !ofResets.has(key);
      return [key, { ...sums, live: left, isRemoved, isLeftover: isEmpty && leftovers.has(key) }];
    }),
  );
}

function totalsOf(runs: readonly RunSums[], apart: readonly CountRange[]): Map<string, SeenSums> {
  const totals = new Map(runs.map(({ cancelled: _, ...sums }): [string, SeenSums] => [sumsKey(sums), sums]));
  for (const { actor, base, side, to } of apart) {
    const known = totals.get(sumsKey({ actor, base })) ?? { actor, base, plus: 0n, minus: 0n };
    totals.set(sumsKey(known), to > known[side] ? { ...known, [side]: to } : known);
  }
  return totals;
}

function groupedBySums(ranges: readonly CountRange[]): Map<string, CountRange[]> {
  const groups = new Map<string, CountRange[]>();
  for (const range of ranges) groups.set(sumsKey(range), [...(groups.get(sumsKey(range)) ?? []), range]);
  return groups;
}

/** The duplicates that must not count, and those among them whose other duplicate was deleted with its sums. */
function excludedAmong(
  counted: readonly CountRange[],
  cancelled: readonly CountRange[],
  groups: readonly DuplicatedRanges[],
  totals: ReadonlyMap<string, SeenSums>,
): { excluded: CountRange[]; ofDeleted: CountRange[] } {
  const excluded: CountRange[] = [];
  const ofDeleted: CountRange[] = [];
  const bySums = groupedBySums(counted);
  // An undo or a rolled-back node may bring back the sums that a run had before the request. A removal that has seen the
  // duplicate still holds then.
  const isReached = (duplicate: CountRange): boolean =>
    (totals.get(sumsKey(duplicate))?.[duplicate.side] ?? duplicate.to) >= duplicate.to ||
    subtract([duplicate], cancelled).length === 0;
  for (const all of groups) {
    const reached = all.filter(isReached);
    const counting = reached.filter(
      (duplicate) => intersect([duplicate], bySums.get(sumsKey(duplicate)) ?? []).length > 0,
    );
    excluded.push(...(counting.length === reached.length ? counting.slice(1) : counting));
    if (reached.some((duplicate) => !totals.has(sumsKey(duplicate)))) ofDeleted.push(...counting);
  }
  return { excluded, ofDeleted };
}

/** The duplicates of increments in one counter: those that its row records, and those that came with a move or from a
 *  device. */
export function duplicatedRangesOf(cells: readonly Cell[], counts: readonly DuplicatedCount[]): DuplicatedRanges[] {
  const recorded = counts.flatMap((count) =>
    SIDES.filter((side) => count[side] > 0n).map((side) =>
      count.stretches.map(({ actor, base, [side]: to }) => ({ actor, base, side, from: to - count[side], to })),
    ),
  );
  const stored = cells.flatMap(({ content }) => (content.kind === "ranges" ? content.copies : []));
  return [...recorded, ...stored].map((group) => group.toSorted(compareRanges));
}

/** These ranges, and the other duplicates of the increments in them. */
export function withOtherDuplicates(ranges: readonly CountRange[], groups: readonly DuplicatedRanges[]): CountRange[] {
  return [...ranges, ...groups.filter((group) => intersect(group, ranges).length > 0).flat()];
}

/** The sums that a stored cell has a part of. */
export function sumsKeysOf(cell: Cell): string[] {
  const { content } = cell;
  return (content.kind === "ranges" ? content.ranges : runsOf([cell], null)).map(sumsKey);
}

/** The live ranges behind the contents that `contentForReaders` has made. They are no member of those contents, because
 *  an undo or a move may store such a content, and later removals would outdate the ranges. */
const liveRanges = new WeakMap<Content, readonly CountRange[]>();

/** A cell's sums as readers see them: `cancelled` is the amount that doesn't count, wherever in the sums it lies. Null
 *  if none is left. */
export function contentForReaders(cell: Cell, all: ReadonlyMap<string, LiveSums>): Content | null {
  const shown = [...new Set(sumsKeysOf(cell))]
    .flatMap((key) => all.get(key) ?? [])
    .filter(({ isRemoved, isLeftover }) => !isRemoved && !isLeftover);
  const runs = shown.map(({ actor, base, plus, minus, live }): RunSums => {
    const size = sizeOf(live);
    return { actor, base, plus, minus, cancelled: { plus: plus - size.plus, minus: minus - size.minus } };
  });
  const [first] = runs;
  if (!first) return null;
  const content: Content =
    cell.content.kind === "counter"
      ? { ...cell.content, plus: first.plus, minus: first.minus, cancelled: first.cancelled }
      : { kind: "past", runs };
  liveRanges.set(
    content,
    shown.flatMap((sums) => (sums.live.length > 0 ? sums.live : emptyRange(sums))),
  );
  return content;
}

/** The ranges that name what readers see of a counter. Sums without a live count have an empty range.
 *  @param cells of one counter, from a row that `onceOf` has returned at this node */
export function shownRangesOf(cells: readonly Cell[]): CountRange[] {
  const known = cells.flatMap(({ content }) => liveRanges.get(content) ?? []);
  if (known.length === 0) return runsOf(cells, null).flatMap((run) => rangesOfSums(run, run.cancelled));
  const empty = new Map(known.filter((range) => !hasCounts(range)).map((range) => [sumsKey(range), range]));
  return [...subtract(known, []), ...empty.values()];
}

import type { Summarizer } from "./blocks.ts";
import { isOfCounter } from "./content.ts";
import { type CountRange, hasCounts, type SeenSums } from "./count-ranges.ts";
import { sumsKey } from "./counter.ts";
import type { Add } from "./entry.ts";
import { type Cell, findCells, largeCells, type Row } from "./row.ts";

// A reset and a delete of a counter leave nothing, in either order. If they are concurrent, the delete removes the sums,
// but not the reset, which it hasn't seen. So a reset with `needsSums` is hidden while its counter has no sums (I16).

function needsSums({ content }: Add): boolean {
  return content.kind === "reset" && content.needsSums === true;
}

/** The resets that need sums, and the paths that have sums, as JSON. */
interface Counters {
  readonly resets: readonly Cell[];
  readonly withSums: ReadonlySet<string>;
}

const countersIn: Summarizer<Cell, Counters> = (cells) => {
  const sums = cells.filter(({ content }) => isOfCounter(content) && content.kind !== "reset");
  const withSums = new Set(sums.map(placeOf));
  return { resets: cells.filter((cell) => needsSums(cell) && !withSums.has(placeOf(cell))), withSums };
};

function placeOf({ path }: Cell): string {
  return JSON.stringify(path);
}

/** The resets among these cells that need sums, and have none. */
export function orphanResetsAmong(cells: readonly Cell[]): readonly Cell[] {
  return cells.some(needsSums) ? countersIn(cells).resets : [];
}

export function hasOrphanReset(row: Row): boolean {
  const parts = largeCells(row)?.each(countersIn) ?? [countersIn([...row.cells.values()])];
  return parts.some(({ resets }) => resets.map(placeOf).some((at) => !parts.some(({ withSums }) => withSums.has(at))));
}

/** A delete that names only counts after a reset has seen neither the reset nor what it cancelled, so the 0 stays. Returns
 *  the keys of the sums that must be neither hidden nor removed for that reason.
 *  @param removed the ranges that deletes name */
export function sumsKeptByResets(cells: readonly Cell[], removed: readonly CountRange[]): Set<string> {
  const isUntouched = (seen: SeenSums): boolean =>
    removed.every((range) => sumsKey(range) !== sumsKey(seen) || (hasCounts(range) && range.from >= seen[range.side]));
  const seen = cells.flatMap(({ content }) => (content.kind === "reset" && content.needsSums ? content.seen : []));
  return new Set(seen.filter(isUntouched).map(sumsKey));
}

/** A sum that a tombstone names is hidden once a reset has cancelled the rest of it. Such a reset must show by itself.
 *  Returns `adds` if they have no such reset. */
export function withResetsOfHiddenSums(stored: Row, adds: readonly Add[]): readonly Add[] {
  if (!adds.some(needsSums)) return adds;
  const tombstones = [...findCells(stored, "tombstone"), ...adds];
  const named = new Set(
    tombstones.flatMap(({ content }) => (content.kind === "tombstone" ? content.ranges.map(sumsKey) : [])),
  );
  if (named.size === 0) return adds;
  return adds.map((add) => {
    if (add.content.kind !== "reset" || !add.content.seen.some((sums) => named.has(sumsKey(sums)))) return add;
    const { needsSums: _, ...content } = add.content;
    return { ...add, content };
  });
}

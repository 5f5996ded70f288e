import type { SeenSums } from "../count-ranges.ts";
import { runsOf, sumsKey } from "../counter.ts";
import type { Row } from "../row.ts";

// Finds the duplicate of an increment that has outlived the delete of its counter. duplicates.ts explains duplicates.

/** True if this stretch of a run's sums is a duplicate of an increment, and another of its duplicates was deleted. Sums
 *  that a later run has taken over don't count as deleted. */
export function isDeletedDuplicate(row: Row, path: readonly string[], stretch: SeenSums): boolean {
  const at = JSON.stringify(path);
  const cells = [...row.cells.values()].filter((cell) => JSON.stringify(cell.path) === at);
  const runs = new Set(runsOf(cells, null).map(sumsKey));
  const pasts = cells.filter(({ content }) => content.kind === "past");
  if (runsOf(pasts, null).some((run) => sumsKey(run) === sumsKey(stretch))) return false;
  const isSameStretch = (other: SeenSums): boolean =>
    sumsKey(other) === sumsKey(stretch) && other.plus === stretch.plus && other.minus === stretch.minus;
  return (row.copies?.counts ?? []).some(
    (count) =>
      JSON.stringify(count.path) === at &&
      count.stretches.some(isSameStretch) &&
      count.stretches.some((other) => !runs.has(sumsKey(other))),
  );
}

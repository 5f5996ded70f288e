import type { RunSums, SeenSums, Sums } from "./content.ts";
import { baseOf, runsOf, sumsKey } from "./counter.ts";
import type { DotKey } from "./dot.ts";
import { withoutCopies } from "./duplicates.ts";
import type { Cell, CopiedCount, Row } from "./row.ts";

// Deduplication of increments. An increment is a stretch of its run's sums. If several runs counted one request, only one of their
// stretches counts when the counter is read. None counts if a reset or a delete had seen any of them. The stored sums stay as each run
// wrote them, because a later reset needs them, and so does a run that turns out to have counted more.

interface LeftOut extends Sums {
  /** The counter that another copy was in was deleted: what is left of this one keeps no counter there. */
  readonly wasDeleted: boolean;
}

/** Returns the row as readers see it: each request counts once. */
export function onceOf(row: Row): Row {
  return row.copies ? countOnce(withoutCopies(row)) : row;
}

/** Does this stretch of a run's sums repeat an increment of which a delete has removed another copy? Sums that a later run has taken
 *  over don't count as deleted. */
export function isDeletedDuplicate(row: Row, path: readonly string[], stretch: SeenSums): boolean {
  const at = JSON.stringify(path);
  const cells = [...row.cells.values()].filter((cell) => JSON.stringify(cell.path) === at);
  const runs = new Set(runsOf(cells, null).map(sumsKey));
  const pasts = cells.filter(({ content }) => content.kind === "past");
  if (runsOf(pasts, null).some((run) => sumsKey(run) === sumsKey(stretch))) return false;
  const isIt = (one: SeenSums): boolean =>
    sumsKey(one) === sumsKey(stretch) && one.plus === stretch.plus && one.minus === stretch.minus;
  return (row.copies?.counts ?? []).some(
    (count) =>
      JSON.stringify(count.path) === at &&
      count.stretches.some(isIt) &&
      count.stretches.some((one) => !runs.has(sumsKey(one))),
  );
}

/** Writers go on with the sums as they are. */
function countOnce(row: Row): Row {
  const byPath = new Map<string, CopiedCount[]>();
  for (const count of row.copies?.counts ?? []) {
    const at = JSON.stringify(count.path);
    byPath.set(at, [...(byPath.get(at) ?? []), count]);
  }
  if (byPath.size === 0) return row;
  const cells = new Map(row.cells);
  for (const [at, counts] of byPath) {
    const slot = [...row.cells].filter(([, { path }]) => JSON.stringify(path) === at);
    countSlotOnce(cells, slot, counts);
  }
  return { ...row, cells };
}

function countSlotOnce(
  cells: Map<DotKey, Cell>,
  slot: readonly (readonly [DotKey, Cell])[],
  counts: readonly CopiedCount[],
): void {
  const counted = slot.filter(([, { content }]) => ["counter", "past", "reset"].includes(content.kind));
  const runs = new Map(
    runsOf(
      counted.map(([, cell]) => cell),
      null,
    ).map((run) => [sumsKey(run), run]),
  );
  const out = leftOut(counts, runs);
  if (out.size === 0) return;
  const without = (run: RunSums): RunSums | null => {
    const left = out.get(sumsKey(run));
    const known = runs.get(sumsKey(run));
    if (!left || !known) return run;
    const cancelled = { plus: known.cancelled.plus + left.plus, minus: known.cancelled.minus + left.minus };
    const isNothing = cancelled.plus >= known.plus && cancelled.minus >= known.minus;
    return isNothing && left.wasDeleted ? null : { ...run, cancelled };
  };
  for (const [key, cell] of counted) {
    const { dot, content } = cell;
    if (content.kind === "past") {
      const left = content.runs.flatMap((run) => without(run) ?? []);
      if (left.length === 0) cells.delete(key);
      else cells.set(key, { ...cell, content: { ...content, runs: left } });
    } else if (content.kind === "counter") {
      const run = without({
        ...content,
        actor: dot.actor,
        base: baseOf(cell as { dot: typeof dot; content: typeof content }),
      });
      if (run === null) cells.delete(key);
      else cells.set(key, { ...cell, content: { ...content, cancelled: run.cancelled } });
    }
  }
}

/** By run, what of its sums doesn't count. */
function leftOut(counts: readonly CopiedCount[], runs: ReadonlyMap<string, RunSums>): Map<string, LeftOut> {
  const out = new Map<string, LeftOut>();
  // An undo may bring back the sums that a run had before the request.
  const isReached = (stretch: SeenSums): boolean => {
    const run = runs.get(sumsKey(stretch));
    return !run || (run.plus >= stretch.plus && run.minus >= stretch.minus);
  };
  for (const { plus, minus, stretches: all } of counts) {
    const stretches = all.filter(isReached);
    const counting = stretches.filter((stretch) => {
      const run = runs.get(sumsKey(stretch));
      if (!run) return false;
      const isCancelled = plus > 0n ? run.cancelled.plus >= stretch.plus : run.cancelled.minus >= stretch.minus;
      return !isCancelled;
    });
    const areAllThere = counting.length === stretches.length;
    const wasDeleted = stretches.some((stretch) => !runs.has(sumsKey(stretch)));
    for (const stretch of areAllThere ? counting.slice(1) : counting) {
      const key = sumsKey(stretch);
      const before = out.get(key) ?? { plus: 0n, minus: 0n, wasDeleted: false };
      out.set(key, {
        plus: before.plus + plus,
        minus: before.minus + minus,
        wasDeleted: before.wasDeleted || wasDeleted,
      });
    }
  }
  return out;
}

import type { Edit } from "../device.ts";

// A batch of edits without names had a name, `FIRST_N.LAST`: the names of its first and last edit, and the last edit's
// number. The oldest releases left the number out. Nodes keep the name of a device's last batch in each shard, and send
// it in the event `mark`.

/** Stands for these marks in `Place.dropped`. */
export const BATCH_MARK = -1;

/** The number of a batch's last edit; NaN if its name has none. */
export function numberIn(batch: string): number {
  return Number(/_(\d+)\./.exec(batch)?.[1]);
}

/** The number of the queue's last edit with which one of these batches ends, or 0. */
export function lastMarked(queue: readonly Edit[], batches: readonly string[]): number {
  return queue.findLast(({ name }) => batches.some((batch) => batch.endsWith(name)))?.n ?? 0;
}

/** Returns the listed edits whose batch was applied after all. */
export function appliedAfterAll(refused: readonly Edit[], batches: readonly string[]): Edit[] {
  return refused.filter(({ refusal: { batch: end } = {} }) => end && batches.some((batch) => batch.endsWith(end)));
}

import { type Group, MAX_EARLY_REMOVES, MAX_GROUP, type SeqRange } from "../../../crdt/index.ts";
import { InputError, InternalError } from "../../kernel/assert.ts";
import type { LogRecord } from "../../storage/store.ts";
import type { Transaction } from "./transaction.ts";

// Makes several writes one atomic group, which every node applies as a whole (crdt/atomic-group.ts).

/** Makes writes atomically. A trial on copies runs first, so that a refusal leaves nothing behind, and each entry can
 *  name the other entries of its group. `write` must do the same both times. */
export function together<T>(batch: Transaction, rows: readonly string[], write: (batch: Transaction) => T): T {
  const trial = batch.trial(rows);
  const tried = write(trial);
  mustFitGroup(trial);
  return trial.log.length === 0 ? tried : repeatTrial(batch, trial, write);
}

export function mustFitGroup({ places }: Transaction): void {
  if (places > MAX_GROUP)
    throw new InputError(
      "too-many-items",
      `writes that count together are at most ${MAX_GROUP}, not ${places}; each ${MAX_EARLY_REMOVES} values that one replaces or removes count as one`,
    );
}

/** The real run of `together`. `write` must make the entries that the trial has. */
export function repeatTrial<T>(batch: Transaction, trial: Transaction, write: (batch: Transaction) => T): T {
  try {
    return batch.together(groupsOf(trial.log), () => write(batch));
  } catch (cause) {
    throw new InternalError("an atomic write was refused after its trial had succeeded", { cause });
  }
}

/** By partition: the group that names all entries in the other partitions. A single entry needs no group. */
function groupsOf(log: readonly LogRecord[]): ReadonlyMap<number, Group> {
  if (log.length < 2) return new Map();
  const ranges = new Map<number, SeqRange>();
  for (const { partition, first, last } of log)
    ranges.set(partition, { partition, first: ranges.get(partition)?.first ?? first, last });
  const inOrder = [...ranges.values()].sort((a, b) => a.partition - b.partition);
  return new Map(
    inOrder.map(({ partition, first, last }) => [
      partition,
      { first, last, elsewhere: inOrder.filter((range) => range.partition !== partition) },
    ]),
  );
}

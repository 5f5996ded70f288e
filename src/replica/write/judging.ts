import { applyEntry, closeRow, copyPartition, type Entry, openRow, type TtlOptions } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { ClientWrite, Judge, WriteEffect } from "../types/records.ts";
import { MissingWrites } from "./causal-wait.ts";
import type { Transaction, WorkingRow } from "./transaction.ts";

// Validates a client's write inside the transaction. Its validator (`Judge`) gets the record before the write, and a
// copy of it after.

interface Judging extends Pick<WriteEffect, "overBudget"> {
  readonly request: ClientWrite;
  readonly judge: Judge;
  readonly ttlOptions: TtlOptions;
}

/** Throws what the validator throws. Returns the entry to write. */
export function judged<T extends Entry>(batch: Transaction, working: WorkingRow, judging: Judging, entry: T): T {
  const { request, judge } = judging;
  const { partition } = working.place;
  const { vector } = batch.stateNow(partition);
  const absent = judge.asksWhatGoes ? entry.removes.filter((dot) => !vector.covers(dot)) : [];
  if (absent.length === 0) {
    runValidator(batch, working, judging, entry);
    return entry;
  }
  // The removal of values that haven't arrived can't be validated. The write waits for them; after that, it keeps them
  // as siblings.
  if (!request.hasWaited || entry.adds.length === 0) throw new MissingWrites(partition, absent);
  const nonRemoving = { ...entry, removes: entry.removes.filter((dot) => vector.covers(dot)) };
  try {
    runValidator(batch, working, judging, nonRemoving);
  } catch (error) {
    // A node that has those values may allow the write, so the client must get an error that it can retry.
    throw error instanceof InputError ? new MissingWrites(partition, absent) : error;
  }
  return nonRemoving;
}

function runValidator(
  batch: Transaction,
  { row, place }: WorkingRow,
  { request, judge, ttlOptions, overBudget }: Judging,
  entry: Entry,
): void {
  const { expiryFilter } = batch.context;
  const before = expiryFilter.show(row, ttlOptions.nowMs);
  let after = before;
  if (entry.adds.length + entry.removes.length > 0) {
    const open = openRow(row, entry.removes);
    applyEntry(copyPartition(batch.stateNow(place.partition)), open, entry, place.leaf);
    after = expiryFilter.show(closeRow(open), ttlOptions.nowMs);
  }
  const endMs = before.expiresMs ?? Number.POSITIVE_INFINITY;
  // An undo restores the expiry times that the values had.
  const endsSooner = !request.settles && typeof ttlOptions.endMs === "number" && ttlOptions.endMs < endMs;
  const lasting = endsSooner && after.expiresMs === undefined ? after.phases?.at(-1)?.row : undefined;
  judge.check(request, { before: before.row, after: after.row, endsSooner, lasting, overBudget });
}

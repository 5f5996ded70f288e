import { assert, InternalError } from "../kernel/assert.ts";
import { isWellFormed } from "../kernel/bytes.ts";
import type { Commit } from "./store.ts";

// The preconditions of a commit, shared by all stores so that they refuse the same mistakes.

export const DELTA_BYTES = 16;

/** The highest log position and the highest journal seq ever used. */
export interface HighWater {
  readonly lastPos: number;
  readonly lastJournalSeq: number;
}

/** Checks a commit before anything is written. Throws InternalError if the caller has broken the contract of `commit`. Returns the
 *  highest numbers after this commit. */
export function checkCommit(commit: Commit, previous: HighWater): HighWater {
  // The messages are constants, not closures, because a closure would be allocated for each row and each record.
  for (const row of commit.rows) {
    checkKey(row);
    assert(isU32(row.slot), "a row's slot is an unsigned 32-bit integer");
  }
  let lastPos = previous.lastPos;
  for (const record of commit.log) {
    if (!isCount(record.pos) || record.pos <= lastPos)
      throw new InternalError(`log position ${record.pos} comes after ${lastPos}`);
    assert(isCount(record.first) && isCount(record.last), "a log record's seqs are safe integers");
    assert(record.first <= record.last, "a log record doesn't end before it begins");
    assert(isU32(record.slot) && isCount(record.partition), "a log record has a possible place");
    assert(Number.isFinite(record.atMs), "a log record has a time");
    assert(
      record.digestDelta.length === DELTA_BYTES && record.inventoryDelta.length === DELTA_BYTES,
      "a log record's deltas have 16 bytes",
    );
    assert(Math.abs(record.recordDelta) <= 1, "a log record changes one record at most");
    lastPos = record.pos;
  }
  for (const { partition, seq } of [...commit.vectors, ...commit.floors])
    assert(isCount(partition) && isCount(seq), "a vector's partition and seq are non-negative safe integers");
  for (const keyed of [...commit.deletions, ...commit.openings]) checkKey(keyed);
  let lastJournalSeq = previous.lastJournalSeq;
  for (const record of commit.journal) {
    checkKey(record);
    assert(
      isCount(record.seq) && record.seq > lastJournalSeq,
      () => `journal seq ${record.seq} comes after ${lastJournalSeq}`,
    );
    lastJournalSeq = record.seq;
  }
  return { lastPos, lastJournalSeq };
}

// Two keys that differ only in a lone surrogate would be one key as UTF-8.
function checkKey({ bucket, key }: { readonly bucket: string; readonly key: string }): void {
  assert(isWellFormed(key) && isWellFormed(bucket) && !bucket.includes("\0"), "keys and buckets are Unicode text");
}

function isU32(value: number): boolean {
  return Number.isInteger(value) && value >= 0 && value <= 0xffff_ffff;
}

function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}

/** Keeps only the last item of each name, in the order in which the names first appear. This has the same effect as the whole list, applied
 *  in order. */
export function lastOfEach<T>(items: readonly T[], nameOf: (item: T) => string): readonly T[] {
  if (items.length < 2) return items;
  const last = new Map<string, T>();
  for (const item of items) last.set(nameOf(item), item);
  return last.size === items.length ? items : [...last.values()];
}

/** A name for each (bucket, key). No bucket contains NUL, so no two of them share a name. */
export function nameOfKey({ bucket, key }: { readonly bucket: string; readonly key: string }): string {
  return `${bucket}\0${key}`;
}

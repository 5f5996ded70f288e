import type { Row } from "../../../crdt/index.ts";
import { endsOf } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Commit, RowKey } from "../../storage/store.ts";
import { auxPrefix, recordOfAuxRow } from "../rows/aux-rows.ts";

// A secondary index by expiry time, so that expired records are found without a scan. Index rows are stored next to the
// records, ordered by time, and written in the same transaction. Each node builds them from its own records, and never
// sends them. An expiring record has an index row at or before its expiry time, and the reaper moves a row that is too
// early to the right time. So extending a TTL repeatedly costs nothing extra. If a record expires in parts, each later
// part has its own index row.

export const dueBucket = "$due";

/** True for the rows of this index, and for those of the index of tombstones (gc/tombstone-index.ts). */
export function isDue({ bucket }: Pick<RowKey, "bucket">): boolean {
  return bucket.startsWith(dueBucket);
}

type DueRow = Commit["rows"][number];
type RecordKey = RowKey & { readonly slot: number };

const SOME = Uint8Array.of(1);
/** The digits of the latest time that a clock here can show. */
const DIGITS = 15;

/** A key that comes before all that is due from this time on, and after all that is due earlier. */
export function dueFrom(atMs: number): string {
  return `@${String(atMs).padStart(DIGITS, "0")}`;
}

export function dueKey(record: RowKey, atMs: number): string {
  return `${dueFrom(atMs)}/${auxPrefix(record)}`;
}

export function dueMs({ key }: Pick<RowKey, "key">): number {
  return Number(key.slice(1, 1 + DIGITS));
}

export function dueRow(record: RecordKey, atMs: number, isThere = true): DueRow {
  const { slot } = record;
  return { bucket: dueBucket, key: dueKey(record, atMs), slot, body: isThere ? SOME : null, conflict: false };
}

/** What replaces a row of one of these indexes that has a bad checksum. Its key is all that it says, so the row is written
 *  again if the key still names a record of its slot. Otherwise it is removed. */
export function repairedDueRow({ bucket, key, slot }: RecordKey, slotOf: (record: RowKey) => number): DueRow {
  const row = { bucket, key, slot, conflict: false };
  try {
    return { ...row, body: slotOf(recordOfAuxRow(row).record) === slot ? SOME : null };
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    return { ...row, body: null };
  }
}

/** The index changes for a change of a record. There are none if the record has no expiry. */
export function dueRows(record: RecordKey, before: Row, after: Row): DueRow[] {
  const were = endsOf(before);
  const are = endsOf(after);
  if (were.length + are.length === 0) return [];
  const [wasMs = null, ...had] = were;
  const [isMs = null, ...has] = are;
  // The reaper finds the later expiry time through the earlier index row, unless the later time has its own row.
  const stays = wasMs === isMs || (wasMs !== null && isMs !== null && wasMs < isMs && !had.includes(isMs));
  const [old, wanted] = stays ? [had, has] : [were, are];
  const removed = old.filter((ms) => !wanted.includes(ms));
  const added = wanted.filter((ms) => !had.includes(ms));
  return [...removed.map((ms) => dueRow(record, ms, false)), ...added.map((ms) => dueRow(record, ms))];
}

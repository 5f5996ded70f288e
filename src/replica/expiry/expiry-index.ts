import type { Row } from "../../../crdt/index.ts";
import { endsOf } from "../../../crdt/index.ts";
import type { Commit, RowKey } from "../../storage/store.ts";
import { auxPrefix } from "../rows/aux-rows.ts";

// A secondary index by expiry time, so that expired records are found without a scan. Its rows lie beside the records. They are in the
// order of their times, and written together with the records. Each node makes them from its own records, and never sends them. A record
// with an end has such a row at its end or before: a row that is found too early is moved to the right time. So a record that is
// prolonged again and again costs no more than another one. If a record ends part by part, each later part has a row of its own.

export const dueBucket = "$due";

export function isDue({ bucket }: Pick<RowKey, "bucket">): boolean {
  return bucket === dueBucket;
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

/** How a change of a record changes these rows: not at all if the record has no end. */
export function dueRows(record: RecordKey, before: Row, after: Row): DueRow[] {
  const [were, are] = [endsOf(before), endsOf(after)];
  if (were.length + are.length === 0) return [];
  const [[wasMs = null, ...had], [isMs = null, ...has]] = [were, are];
  // Whoever looks too early finds the later end, unless that has a row.
  const stays = wasMs === isMs || (wasMs !== null && isMs !== null && wasMs < isMs && !had.includes(isMs));
  const [old, wanted] = stays ? [had, has] : [were, are];
  const gone = old.filter((ms) => !wanted.includes(ms));
  const come = wanted.filter((ms) => !had.includes(ms));
  return [...gone.map((ms) => dueRow(record, ms, false)), ...come.map((ms) => dueRow(record, ms))];
}

import { deletesOver, garbageIn, isPresent, keptUntilMs, type Row } from "../../../crdt/index.ts";
import { type NodeId, nodeOfActor } from "../../kernel/ids.ts";
import type { Commit, KeyRange, RowKey, RowRead } from "../../storage/store.ts";
import { dueBucket, dueKey } from "../expiry/expiry-index.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";

// A secondary index of the records that store fold intents, or hidden cells or tombstones without need, by the time
// from which these may go. Like the expiry index, each node builds it from its own records, in the transactions that
// change them.

export const tombstoneBucket: string = `${dueBucket}-tombstones`;

/** The node that wrote a tombstone removes it. The other nodes wait this much longer, in case that the writer has
 *  left. */
const OTHERS_WAIT_MS = 60_000;

const NEVER_DUE_MS = 2 ** 47;

const PRESENT = 1;
const DELETED = 2;

type IndexRow = Commit["rows"][number];
type RecordKey = RowKey & { readonly slot: number };

/** The index row that a record should have at this node. Null for nearly all records. */
export function tombstoneRowOf(record: RecordKey, row: Row, node: NodeId): IndexRow | null {
  const { hidden, idle, folding } = garbageIn(row);
  // A remainder is never due. Its index row keeps it out of the counts of records.
  if (hidden.length + idle.length + folding.length + deletesOver(row).length === 0) return null;
  const isOwn = [...idle, ...hidden, ...folding].some(({ dot }) => nodeOfActor(dot.actor) === node);
  const times = [...[...hidden, ...folding].map(({ stamp }) => stamp.hlc.ms), ...idle.map(keptUntilMs)];
  const dueMs = times.reduce((a, b) => Math.min(a, b), NEVER_DUE_MS) + (isOwn ? 0 : OTHERS_WAIT_MS);
  const body = Uint8Array.of(isPresent(row) ? PRESENT : DELETED);
  return { bucket: tombstoneBucket, key: dueKey(record, dueMs), slot: record.slot, body, conflict: false };
}

/** The index changes for a change of a record. */
export function tombstoneRows(record: RecordKey, before: Row, after: Row, node: NodeId): readonly IndexRow[] {
  const old = tombstoneRowOf(record, before, node);
  const wanted = tombstoneRowOf(record, after, node);
  if (!old) return wanted ? [wanted] : NONE;
  if (old.key !== wanted?.key) return [{ ...old, body: null }, ...(wanted ? [wanted] : [])];
  return old.body?.[0] === wanted.body?.[0] ? NONE : [wanted];
}

const NONE: readonly IndexRow[] = [];

export const INDEX_PAGE: KeyRange = { bucket: tombstoneBucket, prefix: "", limit: 1_000, maxBytes: 2 ** 20 };

/** The records of these index rows that are deleted, and still have a row because of their tombstones. */
export function deletedRecords(rows: readonly RowRead[]): RowKey[] {
  return rows.filter(({ body }) => body?.[0] === DELETED).map((row) => recordOfAuxRow(row).record);
}

import { countersToMerge, type Row } from "../../../crdt/index.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Commit, RowKey } from "../../storage/store.ts";
import { dueBucket, dueKey } from "../expiry/expiry-index.ts";

// A secondary index of the records in which this node has shares to merge, so that it finds them after a start without
// a scan. Like the expiry index, each node builds it from its own records, in the transactions that change them.

export const mergeBucket: string = `${dueBucket}-shares`;

type IndexRow = Commit["rows"][number];

const SOME = Uint8Array.of(1);
const NONE: readonly IndexRow[] = [];

/** The index changes for a change of a record. */
export function mergeRows(
  record: RowKey & { readonly slot: number },
  before: Row,
  after: Row,
  self: NodeId,
): readonly IndexRow[] {
  // The index row is written again with each change, because the record may be older than the index.
  const isDue = countersToMerge(after, self).length > 0;
  if (!isDue && countersToMerge(before, self).length === 0) return NONE;
  return [
    { bucket: mergeBucket, key: dueKey(record, 0), slot: record.slot, body: isDue ? SOME : null, conflict: false },
  ];
}

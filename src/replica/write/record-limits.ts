import {
  applyEntry,
  copyPartition,
  type Entry,
  encodeEntry,
  encodeRow,
  openRow,
  type RegisterContent,
  type Row,
} from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Limits } from "../../runtime/config/types.ts";
import { MAX_FRAME_BYTES } from "../../runtime/transport/frames.ts";
import { checkGrowth, checkRowSize } from "../limits/admission.ts";
import type { ClientWrite } from "../types/records.ts";
import type { Transaction, WorkingRow } from "./transaction.ts";

// Checks the entry of a client's write against the limits on a record's size and on its number of siblings.

/** The largest entry: what a frame to a peer holds, minus room for the rest of the frame. */
const MAX_ENTRY_BYTES = MAX_FRAME_BYTES - 2 ** 20;

/** Refuses a write that would grow a record above its limits. The write is tried, on a copy of all that it changes,
 *  only if the record comes near them. */
export function checkRecordLimits(batch: Transaction, working: WorkingRow, entry: Entry, request: ClientWrite): void {
  const { limits } = batch.context;
  const bytesMax = entry.adds.reduce((sum, add) => sum + roughSize(add), working.bytesMax);
  const mayBeTooLarge = bytesMax > limits.rowBytes;
  if (mayBeTooLarge || working.row.cells.size >= limits.siblings) {
    const open = openRow(working.row);
    applyEntry(copyPartition(batch.state(working.place.partition)), open, entry, working.place.leaf);
    checkGrowth(working.row, open, request.ops, limits);
    if (mayBeTooLarge) {
      checkSize(working, open, entry, limits);
      return;
    }
  }
  working.bytesMax = bytesMax;
}

function checkSize(working: WorkingRow, after: Row, entry: Entry, limits: Limits): void {
  const rowBytes = encodeRow(after).length;
  checkRowSize(encodeRow(working.row).length, rowBytes, limits);
  working.bytesMax = rowBytes;
  // A record that siblings had grown may be replaced by one above the size limit, but an entry must fit in one frame.
  // Only its adds matter, and they are in the record: large removals are split over several entries.
  if (rowBytes < MAX_ENTRY_BYTES / 2) return;
  const entryBytes = encodeEntry({ ...entry, removes: [] }).length;
  if (entryBytes > MAX_ENTRY_BYTES)
    throw new InputError(
      "write-too-large",
      `a write has at most ${MAX_ENTRY_BYTES} bytes, not ${entryBytes}: write its fields one by one`,
    );
}

/** The most bytes that the trace of a value's fields takes (core/conflicts/field-provenance.ts). */
const TRACE_BYTES = 49_152;

const ORIGIN_BYTES = 80;
const RANGE_BYTES = 128;

function metadataBytes({ trace, origin }: RegisterContent): number {
  return (trace ? TRACE_BYTES : 0) + (origin ? ORIGIN_BYTES : 0);
}

/** Errs on the high side. The path counts for each add, because a request can name a long path once for a thousand
 *  adds. */
function roughSize({ path, content }: Entry["adds"][number]): number {
  let bytes = 112;
  for (const field of path) bytes += 3 * field.length;
  if (content.kind === "register")
    return bytes + content.bytes.length + content.contentType.length + metadataBytes(content);
  if (content.kind === "tombstone")
    return (
      bytes +
      16 * (content.ids.length + content.elements.length) +
      RANGE_BYTES * (content.ranges.length + (content.stock?.shares.length ?? 0))
    );
  return bytes + (content.kind === "element" ? content.element.length : 192); // a document's bytes are stored elsewhere
}

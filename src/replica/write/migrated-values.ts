import type { Entry, Hlc, Stamp } from "../../../crdt/index.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import type { CarriedWrite, WriteRequest } from "../types/records.ts";
import type { Batch, WorkingRow } from "./transaction.ts";

/** Writes values that come from another replica, or removes those that went there (carrying/). No limit of a record refuses them: they
 *  were accepted once. Returns the last entry; null if nothing changes. */
export function writeCarried(
  batch: Batch,
  working: WorkingRow,
  { bucket, key, mark }: WriteRequest,
  { plan }: CarriedWrite,
  { actor, stampOf }: { readonly actor: ActorId; readonly stampOf: (last: Hlc) => Stamp },
): Entry | null {
  const now = (): Stamp => {
    const stamp = stampOf(batch.hlc);
    batch.hlc = stamp.hlc;
    return stamp;
  };
  const next = (): number => batch.stateNow(working.place.partition).vector.seq(actor) + 1;
  const editsBefore = batch.edits.length;
  let last: Entry | null = null;
  for (const { adds, removes, stamp = now() } of plan(working.row, { actor, seq: next() })) {
    last = { actor, first: next(), bucket, key, adds, removes, stamp };
    batch.apply(working, last);
  }
  for (const edit of batch.edits.slice(editsBefore)) edit.isCarried = true;
  if (mark) {
    last = { actor, first: next(), bucket, key, adds: [], removes: [], stamp: now(), request: mark };
    batch.apply(working, last);
  }
  return last;
}

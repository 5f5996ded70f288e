import type { Entry, Stamp } from "../../../crdt/index.ts";
import type { Receipt } from "../idempotency/receipts.ts";
import type { MigrationWrite } from "../types/records.ts";
import { type Author, mustBeWritable, nextSeq } from "./local-write.ts";
import type { Transaction, WorkingRow } from "./transaction.ts";

// Turns a write of a bucket migration (replica/migration/) into log entries of this node.

/** No limit of a record refuses migrated values, because another replica has accepted them. Returns the last entry,
 *  null if nothing changes, or the receipt if the write was already applied. */
export function writeForMigration(
  batch: Transaction,
  working: WorkingRow,
  write: MigrationWrite,
  { actor, stampOf }: Author,
): Entry | Receipt | null {
  mustBeWritable(batch, working, write);
  const receipt = batch.receipts.ofRequest(write);
  if (receipt) return receipt;
  const { bucket, key } = write;
  const now = (): Stamp => {
    const stamp = stampOf(batch.hlc);
    batch.hlc = stamp.hlc;
    return stamp;
  };
  const next = (): number => nextSeq(batch, working, actor);
  const editsBefore = batch.edits.length;
  let last: Entry | null = null;
  for (const { adds, removes, stamp = now() } of write.plan(working.row, { actor, seq: next() })) {
    last = { actor, first: next(), bucket, key, adds, removes, stamp };
    batch.apply(working, last);
  }
  for (const edit of batch.edits.slice(editsBefore)) edit.isCarried = true;
  if (write.idempotencyKey) {
    last = { actor, first: next(), bucket, key, adds: [], removes: [], stamp: now(), request: write.idempotencyKey };
    if (write.digest) last = { ...last, alike: { hasSameValues: false, digest: write.digest, counted: [] } };
    batch.apply(working, last);
  }
  return last;
}

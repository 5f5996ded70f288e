import type { Entry } from "../../../crdt/index.ts";
import type { GcWrite } from "../types/records.ts";
import { type Author, applyInParts, mustBeWritable, nextSeq, writeOwn } from "./local-write.ts";
import type { Transaction, WorkingRow } from "./transaction.ts";

// Turns a write of the garbage collector (replica/gc/) into log entries of this node.

/** No limit of a record refuses the write. Returns the last entry; null if nothing changes. */
export function writeForGc(batch: Transaction, working: WorkingRow, write: GcWrite, author: Author): Entry | null {
  mustBeWritable(batch, working, write);
  const { bucket, key } = working.place;
  const { actor } = author;
  let last: Entry | null = null;
  for (const { stamp, ...plan } of write.plan(working.row)) {
    const first = nextSeq(batch, working, actor);
    if (stamp) last = applyInParts(batch, working, { actor, first, bucket, key, ...plan, stamp }, []);
    else last = writeOwn(batch, working, plan, author) ?? last;
  }
  return last;
}

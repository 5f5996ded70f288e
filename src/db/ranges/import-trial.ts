import type { Row } from "../../../crdt/index.ts";
import { InputError, InternalError, present } from "../../core/kernel/assert.ts";
import { RefusedItem, type ReplicaApi, type WriteRequest } from "../../replica/api.ts";

// The dry run of an import. Each record is sent as an atomic batch whose last item always refuses. So the replica judges the record's
// writes with all its checks, on a copy of the row, and commits nothing.

/** The record that writes leave, or why they are refused. */
export type Outcome = { readonly row: Row } | Error;

/** Tries each record on what the replica has now. The records don't see each other. */
export function tryRecords(replica: ReplicaApi, records: readonly (readonly WriteRequest[])[]): Promise<Outcome[]> {
  return Promise.all(records.map((writes) => tryRecord(replica, writes)));
}

/** Carries the row out of the batch that it stops. */
class Tried extends InputError {
  readonly row: Row;
  constructor(row: Row) {
    super("bad-record", "this is a dry run");
    this.row = row;
  }
}

function stopWith(row: Row): never {
  throw new Tried(row);
}

async function tryRecord(replica: ReplicaApi, writes: readonly WriteRequest[]): Promise<Outcome> {
  const { bucket, key, author } = present(writes[0], "a record has a write");
  const last: WriteRequest = { bucket, key, author, ops: [], seen: "blind", guard: stopWith };
  const [result] = await replica.writeAll([...writes, last], true);
  if (!(result instanceof Error)) throw new InternalError("a batch was written although its last item refused");
  const refusal = result instanceof RefusedItem ? result.refusal : result;
  return refusal instanceof Tried ? { row: refusal.row } : refusal;
}

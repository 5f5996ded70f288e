import type { Row } from "../../../crdt/index.ts";
import { conflictId, conflictsOf, keyHashOfConflict, type Settling } from "../../core/conflicts/conflict.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite, ReadResult, WriteResult } from "../../replica/api.ts";
import type { AuditEvent } from "../../security/audit/line.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { type LocalShard, livesHere } from "../local-shard.ts";
import { judgedBy, judgeOf } from "../rules/judge.ts";
import { bareId, idIn } from "../tokens/conflict-ids.ts";
import type { View } from "../values/json.ts";
import type { RecordView } from "../values/record-view.ts";

// Optimistic concurrency for conflicts: an id names a set of values, and the write that resolves the conflict checks inside its
// transaction that the set is still the same.

export interface OpenConflict {
  readonly row: RowKey & ReadResult;
  readonly recordView: RecordView;
  /** The conflict's current id. */
  readonly id: string;
}

/** The result of a call that resolves one conflict, or undoes a resolution. */
export interface Outcome {
  readonly view: View;
  /** The write, if this node has made one. */
  readonly written?: { readonly key: RowKey; readonly result: WriteResult; readonly recordView: RecordView | null };
}

/** Finds the conflict that an id names, or the current conflict of the same key. Throws `unknown` (also if the caller may not see
 *  the record) and `settled`. */
export async function findConflict(local: LocalShard, { caller }: Context, id: string): Promise<OpenConflict> {
  const found = await local.replica.findByHash(keyHashOfConflict(bareId(id)));
  const row = found && caller.mayRecord("read", found.bucket, found.key) ? found : undefined;
  let recordView = row ? local.recordViewOf(row, row) : null;
  if (row && recordView?.lacksDocument) ({ recordView } = await local.loadDocuments(row, { read: row, recordView }));
  if (!row || !recordView || !livesHere(local, row.bucket))
    throw new ProblemError(
      "unknown",
      "this node has no record with this conflict's key: the record never existed, or was deleted",
    );
  if (recordView.conflict === null)
    throw new ProblemError("settled", `the conflict of ${row.bucket}/${row.key} is settled`, {
      members: { bucket: row.bucket, key: row.key },
    });
  return { row, recordView, id: recordView.conflict };
}

export function changed(current: string): ProblemError {
  return new ProblemError("conflict-changed", `the siblings changed meanwhile; look at ${current} and choose again`, {
    members: { current },
  });
}

/** The write that resolves exactly the values that the operator saw. */
export function settlingRequest(
  local: LocalShard,
  { caller, requestId }: Context,
  { row, id }: Pick<OpenConflict, "row" | "id">,
  { ops, dots, repeats }: Settling,
  reason: string | undefined,
): ClientWrite {
  const { bucket, key, keyHash } = row;
  return {
    bucket,
    key,
    ops,
    seen: { dots },
    settles: true,
    repeats,
    author: caller.name,
    requestId,
    ...(reason !== undefined && { reason }),
    ...judgedBy(judgeOf(local, caller, row, "resolve")),
    guard: (now, _alike, shown) => mustStillBe(local, id, keyHash, shown?.remainder ?? now),
  };
}

/** Runs inside the transaction, so that it can't remove values that arrived after the operator read the conflict. */
function mustStillBe(local: LocalShard, id: string, keyHash: Uint8Array, row: Row): void {
  const conflicts = conflictsOf(row);
  if (conflicts.length === 0) throw new ProblemError("settled", "the conflict was settled meanwhile");
  const current = idIn(local.shard, conflictId(local.env.sha256, keyHash, conflicts));
  if (current !== id) throw changed(current);
}

/** Writes to the audit log of the node that has made the write. */
export function noteAct(
  { audit }: LocalShard,
  { requestId, caller, from }: Context,
  what: string,
  details: Omit<AuditEvent, "what" | "by">,
): void {
  audit.note({ what, by: caller.name, from, request: requestId, ...details });
}

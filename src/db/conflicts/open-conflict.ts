import type { Row } from "../../../crdt/index.ts";
import { conflictId, conflictsOf, keyHashOfConflict, type Settling } from "../../core/conflicts/conflict.ts";
import { ProblemError } from "../../core/kernel/problem-error.ts";
import { bareId, idIn } from "./ids.ts";
import { livesHere } from "../local-shard.ts";
import type { RecordView } from "../values/record-view.ts";
import type { ReadResult, WriteRequest } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { type Api } from "../../api/http/handler/api.ts";
import type { HttpRequest } from "../../api/http/request/request.ts";

export interface OpenConflict {
  readonly row: RowKey & ReadResult;
  readonly facts: RecordView;
  /** The conflict's present id. */
  readonly id: string;
}

/** Finds the conflict that an id names, or the present conflict of the same key. Throws `unknown` (also if the caller may not see
 *  the record) and `settled`. */
export async function findConflict(api: Api, { caller }: HttpRequest, id: string): Promise<OpenConflict> {
  const found = await api.replica.findByHash(keyHashOfConflict(bareId(id)));
  const row = found && caller.mayRecord("read", found.bucket, found.key) ? found : undefined;
  let facts = row ? api.factsOf(row, row) : null;
  if (row && facts?.lacksDocument) ({ facts } = await api.loadDocuments(row, { read: row, facts }));
  if (!row || !facts || !livesHere(api, row.bucket))
    throw new ProblemError("unknown", "no record here has this conflict's key: it never had, or it was deleted");
  if (facts.conflict === null)
    throw new ProblemError("settled", `the conflict of ${row.bucket}/${row.key} is settled`, {
      members: { bucket: row.bucket, key: row.key },
    });
  return { row, facts, id: facts.conflict };
}

export function changed(current: string): ProblemError {
  return new ProblemError("conflict-changed", `the siblings changed meanwhile; look at ${current} and choose again`, {
    members: { current },
  });
}

/** The write that settles exactly the values that the operator looked at. */
export function settlingRequest(
  api: Api,
  { caller, id: requestId }: HttpRequest,
  { row, id }: Pick<OpenConflict, "row" | "id">,
  { ops, dots }: Settling,
  reason: string | undefined,
): WriteRequest {
  const { bucket, key, keyHash } = row;
  return {
    bucket,
    key,
    ops,
    seen: { dots },
    settles: true,
    author: caller.name,
    requestId,
    ...(reason !== undefined && { reason }),
    guard: (now) => mustStillBe(api, id, keyHash, now),
  };
}

/** Runs inside the transaction: values that arrived since the operator looked must not be settled unseen. */
function mustStillBe(api: Api, id: string, keyHash: Uint8Array, row: Row): void {
  const conflicts = conflictsOf(row);
  if (conflicts.length === 0) throw new ProblemError("settled", "the conflict was settled meanwhile");
  const current = idIn(api.shard, conflictId(api.env.sha256, keyHash, conflicts));
  if (current !== id) throw changed(current);
}

import type { Dot, Row } from "../../../crdt/index.ts";
import { applyEntry, emptyPartition, openRow, planWrite } from "../../../crdt/index.ts";
import { project } from "../../core/conflicts/projection.ts";
import type { ClientWrite, Judge, ReadResult } from "../../replica/api.ts";
import { ANONYMOUS } from "../../security/auth/principal.ts";
import type { RowKey } from "../../storage/store.ts";
import type { LocalShard } from "../local-shard.ts";
import type { View } from "../values/json.ts";
import { type DocumentsJson, withJson } from "../values/record-view.ts";
import { shownView } from "../values/values.ts";

/** Dry run: the record as these writes would leave it. They are applied to a copy of the row. */
function tryWrites(
  local: LocalShard,
  read: RowKey & ReadResult,
  writes: readonly { readonly ops: ClientWrite["ops"]; readonly dots: readonly Dot[] }[],
): Row {
  const { bucket, key } = read;
  const actor = local.replica.actor();
  const partition = emptyPartition();
  partition.vector.join(read.sessionVector);
  const row = openRow(read.row);
  const stamp = { hlc: { ms: local.env.clock.wallMs(), counter: 0 }, author: ANONYMOUS, suspect: false };
  for (const { ops, dots } of writes) {
    const plan = planWrite(row, ops, dots, actor);
    applyEntry(partition, row, { actor, first: partition.vector.seq(actor) + 1, bucket, key, ...plan, stamp });
  }
  return row;
}

/** Like `tryWrites`, but throws if the judge (rules and schema) would refuse these writes. */
export function tryJudged(
  local: LocalShard,
  read: RowKey & ReadResult,
  writes: Parameters<typeof tryWrites>[2],
  judge: Judge | undefined,
): Row {
  const after = tryWrites(local, read, writes);
  const request = { bucket: read.bucket, ops: writes.flatMap(({ ops }) => ops) };
  judge?.check(request, { before: read.row, after, endsSooner: false });
  return after;
}

/** The current value of a row, using documents that were loaded earlier. */
export function shownIn(local: LocalShard, { bucket, key }: RowKey, row: Row, documents?: DocumentsJson): View {
  const shown = project(row, local.policies.of(bucket, key));
  return shown && shownView(withJson(shown, documents));
}

import { decodeRow, encodePartialRow } from "../../../../crdt/index.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { type ActorId, nodeOfActor, startOfActor } from "../../../kernel/ids.ts";
import type { MigratedRecord } from "../../../replica/migration/source.ts";
import type { LocalReplica } from "../migration/replicas.ts";

// Finds writes to the shards of a retired generation. Each member's folders were empty at the retirement. But a member whose disk is
// rolled back has such a folder again, and takes writes there until it gets the current state. The folder's older values moved long ago,
// and must not come back.

/** The values that this node has written to a shard since its generation was retired, page by page. Nothing for a home that was removed. */
export async function* lateWritesIn(
  { sharding }: ControlState,
  { shard, replica }: LocalReplica,
): AsyncIterable<{ readonly bucket: string; readonly records: readonly MigratedRecord[] }> {
  const retired = sharding?.retired?.find(({ first }) => first === shard.number - shard.index);
  if (!retired) return;
  const isLate = (actor: ActorId): boolean =>
    actor === replica.actor() || (nodeOfActor(actor) === replica.node && startOfActor(actor) > retired.atMs);
  const { source } = replica.bucketTransfer;
  await replica.alone(async () => {});
  for (const { bucket } of await replica.buckets(true))
    for (let after: string | null = null; !replica.owners.destroyed.has(bucket);) {
      const page = await source.page(bucket, after);
      const records: MigratedRecord[] = [];
      for (const record of page.records) {
        const row = record.body?.length ? decodeRow(record.body) : null;
        const cells = new Map([...(row?.cells ?? [])].filter(([, { dot }]) => isLate(dot.actor)));
        if (!row || cells.size === 0) continue;
        const receipts = await source.receiptsOf({ bucket, key: record.key });
        records.push({ ...record, body: encodePartialRow({ ...row, cells }), receipts });
      }
      if (records.length > 0) yield { bucket, records };
      after = page.next;
      if (after === null) break;
    }
}

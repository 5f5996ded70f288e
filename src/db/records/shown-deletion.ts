import type { Deletion } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import type { LocalShard } from "../local-shard.ts";

/** The last deletion of a record, unless that record belonged to a dropped bucket. */
export async function shownDeletion(
  { replica }: Pick<LocalShard, "replica">,
  key: RowKey,
  partition: number,
): Promise<Deletion | undefined> {
  const deletion = await replica.deletion(key);
  if (!deletion) return undefined;
  const { actor, first: seq } = deletion.entry;
  return replica.historyFloors.hidesWrite(key.bucket, partition, { actor, seq }) ? undefined : deletion;
}

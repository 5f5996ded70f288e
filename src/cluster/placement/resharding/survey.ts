import { MAX_CHARACTER } from "../../../kernel/max-character.ts";
import { Unavailable } from "../../../replica/api.ts";
import { receiptBuckets } from "../../../replica/idempotency/receipts.ts";
import { recordOfAuxRow } from "../../../replica/rows/aux-rows.ts";
import type { Store } from "../../../storage/store.ts";
import { shardsNamed } from "../migration/homes.ts";
import type { LocalReplica, Replicas } from "../migration/replicas.ts";
import { allOf } from "../migration/rpc-client.ts";
import type { MigrationRequest } from "../migration/rpc-messages.ts";
import type { Shards } from "../shards/shards.ts";

// A member's part in a resharding: it reports which buckets it has in the shards of the old generation.

const PAGE = { limit: 64, maxBytes: 2 ** 16 } as const;

/** The member saves its state and raises its fences first. So it takes no write afterwards that this state forbids, even after a crash.
 *  Rejects with Unavailable. */
export async function bucketsHere(
  replicas: Replicas,
  shards: Pick<Shards, "find">,
  { home, withReceipts }: MigrationRequest<"buckets">,
): Promise<string[]> {
  replicas.raiseFences();
  await replicas.keepState();
  const bucketNames = new Set<string>();
  const search = async ({ shard, replica }: LocalReplica): Promise<void> => {
    // Writes that were admitted by an earlier state are committed first.
    await replica.alone(async () => {});
    if (replica.status().partitions.some(({ damagedLeaves }) => damagedLeaves > 0))
      throw new Unavailable("move-waits", `${shard.name} is damaged, and may lack records`);
    for (const { bucket } of await replica.buckets(true)) {
      if (bucketNames.has(bucket) || replica.owners.destroyed.has(bucket)) continue;
      if (withReceipts || (await replica.bucketTransfer.source.has(bucket))) bucketNames.add(bucket);
    }
    const held = shards.find(shard.number);
    if (!held) throw new Unavailable("move-waits", `it is closing shard ${shard.name}`);
    if (withReceipts) await allOf(receiptBuckets.map((among) => addBucketsOfReceipts(held.store, among, bucketNames)));
  };
  await allOf((await replicas.among(shardsNamed(replicas.state, home))).map(search));
  return [...bucketNames];
}

/** A bucket whose records are all deleted must move, too, or a repeated request would be applied again (I14). */
async function addBucketsOfReceipts(store: Store, among: string, bucketNames: Set<string>): Promise<void> {
  for (let after: string | undefined; ;) {
    const rows = await store.scanKeys({ bucket: among, prefix: "", ...PAGE, ...(after !== undefined && { after }) });
    const buckets = rows.map((row) => recordOfAuxRow(row).record.bucket);
    if (buckets.length === 0) return;
    for (const bucket of buckets) bucketNames.add(bucket);
    after = `${buckets.at(-1)}/${MAX_CHARACTER}`;
  }
}

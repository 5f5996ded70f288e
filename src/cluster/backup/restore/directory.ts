import type { VersionVector } from "../../../../crdt/index.ts";
import { present } from "../../../kernel/assert.ts";
import type { Replica } from "../../../replica/replica.ts";
import { DiskFullError } from "../../../storage/store.ts";
import { folderOf, folderTagOf, SHARD_NOTE, WHOLE_NOTE } from "../../placement/shards/folders.ts";
import type { ShardPlan } from "./bucket-locations.ts";
import { restoredState, withFormerMembers } from "./configuration.ts";
import { type BoundedCounter, countersWithBounds, reopen } from "./counters.ts";
import { type MadeData, makeData, type RestoreDataOptions, type RestoreTarget } from "./data.ts";
import { type ClusterPlan, withHomesOf } from "./homes.ts";
import { bootstrapState, bootstrapWith } from "./init-cluster.ts";
import { type ObjectRecord, objectsIn, restoreChunks } from "./objects.ts";
import type { Plan } from "./plan.ts";

// Restores a whole cluster into a new data directory, with the folders of its shards.

export interface DirectoryOptions extends Pick<RestoreDataOptions<unknown>, "only" | "onRow" | "onEntry"> {
  /** Also restores the tokens of clients. */
  readonly withTokens?: boolean;
  /** Recreates counters with bounds with their current values. */
  readonly reopens?: boolean;
  /** Records the old nodes as former members, so that `region-order` picks the same winners. They can't rejoin under their ids then. */
  readonly ranksOldNodes?: boolean;
}

export interface RestoredShard extends Pick<MadeData<unknown>, "digest" | "records" | "waiting"> {
  readonly shard: string;
  /** The objects with a chunk that is missing or damaged in the archive. */
  readonly lacking: readonly ObjectRecord[];
  readonly counters: readonly BoundedCounter[];
}

/** `digest` and `partitions` describe only `everywhere`. The counts include the shards. */
export interface RestoredDirectory extends Omit<MadeData<unknown>, "result"> {
  readonly counters: readonly BoundedCounter[];
  /** One sentence for each part of the configuration that is not restored. */
  readonly leftOut: readonly string[];
  readonly shards: readonly RestoredShard[];
  /** The records in `everywhere` that refer to chunks. The directory has none of these chunks yet. */
  readonly objects: readonly ObjectRecord[];
}

/** Builds the data directory of a new cluster's first node from backups. The caller writes `cluster.json`.
 *  @param plan with the plan of a single replica, the new cluster has no homes, and every node holds that replica's data */
export async function makeDirectory(
  plan: Plan | ClusterPlan,
  target: RestoreTarget,
  { withTokens = false, reopens = false, ranksOldNodes = false, ...options }: DirectoryOptions = {},
): Promise<RestoredDirectory> {
  let vectors: readonly VersionVector[] = [];
  let objects: readonly ObjectRecord[] = [];
  const { result, ...restored } = await makeData(plan, target, {
    ...options,
    finally: async (replica) => {
      if ("shards" in plan) await removeLeftovers(replica, plan);
      const counters = await countersOf(replica, reopens);
      objects = await objectsIn(replica, target.env, plan);
      vectors = replica.written();
      return counters;
    },
  });
  const shards: RestoredShard[] = [];
  for (const shardPlan of "shards" in plan ? plan.shards : []) shards.push(await makeShard(shardPlan, target, reopens));
  const nowMs = target.env.clock.wallMs();
  const bootstrapped = bootstrapState(target, plan.layout.partitionBits);
  const base = ranksOldNodes ? withFormerMembers(bootstrapped, plan, nowMs) : bootstrapped;
  const { state, leftOut } = restoredState(base, { ...plan, withTokens, nowMs });
  await bootstrapWith(target, "shards" in plan ? withHomesOf(state, plan, target.config.node.id) : state, vectors);
  const sum = (of: "records" | "waiting"): number => shards.reduce((all, shard) => all + shard[of], restored[of]);
  const counters = [...(result ?? []), ...shards.flatMap((shard) => shard.counters)];
  return { ...restored, records: sum("records"), waiting: sum("waiting"), counters, leftOut, shards, objects };
}

/** Makes the folder of one shard in a data directory. */
export async function makeShard(
  plan: ShardPlan,
  { config, env }: RestoreTarget,
  reopens: boolean,
): Promise<RestoredShard> {
  const { shard } = plan;
  const inFolder = { ...config, node: { ...config.node, dataDir: folderOf(config, shard.name) } };
  let objects: readonly ObjectRecord[] = [];
  const finish = async (replica: Replica): Promise<BoundedCounter[]> => {
    await removeLeftovers(replica, plan);
    objects = await objectsIn(replica, env, plan);
    const counters = await countersOf(replica, reopens);
    if ((await replica.remember(WHOLE_NOTE, "yes")) && (await replica.remember(SHARD_NOTE, folderTagOf(config, shard))))
      return counters;
    throw new DiskFullError(`the disk has no room for shard ${shard.name}`);
  };
  const target = { config: inFolder, env, use: "shard" } as const;
  const { digest, records, waiting, result } = await makeData(plan, target, { finally: finish });
  const blobs = env.disk.openBlobs(inFolder.node.dataDir);
  const lacking = await restoreChunks(objects, () => blobs);
  return { shard: shard.name, lacking, digest, records, waiting, counters: present(result, "it was finished") };
}

async function removeLeftovers(replica: Replica, { leftovers }: ShardPlan): Promise<void> {
  if (leftovers.size === 0) return;
  for (const { bucket } of await replica.buckets()) {
    if (!leftovers.has(bucket)) continue;
    let after: string | null = null;
    do ({ next: after } = await replica.bucketTransfer.clear(bucket, after, { attempt: 0, upTo: null }));
    while (after !== null);
  }
}

async function countersOf(replica: Replica, reopens: boolean): Promise<BoundedCounter[]> {
  const counters = await countersWithBounds(replica);
  if (reopens) await reopen(replica, counters);
  return counters;
}

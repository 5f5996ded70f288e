import { z } from "zod";
import { generationId } from "./generations.ts";
import type { Pin } from "./moves.ts";
import { causeSchema, PLACING_CAUSES, rebalancingFields } from "./rebalancing.ts";
import { count, MAX, name, text, timeMs } from "./schemas.ts";

// Homes: where buckets live, and which nodes hold each shard (docs/internals/placement.md, Homes and shards).

/** The name of the replica that every node holds. Buckets live there unless a home names them. */
export const EVERYWHERE_NAME = "everywhere";

export const HOMES_MAX = 32;
export const REGIONS_OF_HOME_MAX = 8;
export const REPLICAS_OF_REGION_MAX = 9;
export const PREFIXES_OF_HOME_MAX = 64;
export const SHARDS_OF_HOME_MAX = 256;
export const SHARDS_USUAL = 16;
/** Shards of all homes together. */
export const SHARDS_MAX = 1_024;
/** Each shard costs its holder files, links and some MiB of memory. */
export const SHARDS_OF_NODE_MAX = 128;
/** No shard number is used twice. These last for 8 million reshardings to the largest home. */
export const SHARD_NUMBER_MAX: number = 2 ** 31 - 1;
/** The limit for commands that were logged below feature level 5 (old-levels.ts). */
export const SHORT_SHARD_NUMBER_MAX: number = 2 ** 15 - 1;
/** The space in the state for all homes at their limits. */
export const HOMES_BYTES_MAX: number = 2 * 2 ** 20;

/** How many retired generations are kept, for members whose disks are restored from an older copy. */
export const RETIRED_MAX = 256;

export const homeName = name.refine((value) => value !== EVERYWHERE_NAME, "is the name for buckets without a home");

const bucketPrefix = z.string().regex(/^[a-z0-9._-]{1,64}$/, "must be 1 to 64 of a-z 0-9 . _ -");
export const copiesSchema = z.union([z.int().min(1).max(REPLICAS_OF_REGION_MAX), z.literal("all")]);

export const homeSettingsSchema = z.strictObject({
  /** The home has the buckets whose names begin with one of these. Among all homes, the longest match wins. */
  buckets: z.array(bucketPrefix).max(PREFIXES_OF_HOME_MAX),
  /** How many nodes of each region hold each shard. */
  regions: z
    .array(z.strictObject({ region: name, copies: copiesSchema }))
    .min(1)
    .max(REGIONS_OF_HOME_MAX),
  shards: z
    .int()
    .min(1)
    .max(SHARDS_OF_HOME_MAX)
    .refine((shards) => (shards & (shards - 1)) === 0, "must be a power of two, such as 16"),
  /** What nodes of other regions do with a request. */
  outside: z.enum(["send-on", "refuse"]),
  /** Keys that are equal up to the first occurrence of this text share a shard, also in different buckets. */
  together: text(8).min(1).nullable(),
  /** With `together` as the separator: keys share a shard if this segment is equal, counted from 1. Absent: the first. */
  segment: z.int().min(2).max(MAX.segment).exactOptional(),
});
export type HomeSettings = z.infer<typeof homeSettingsSchema>;

/** `segment` as users give it. The first segment is stored as none. */
export const givenSegment = z.int().min(1).max(MAX.segment);

export function storedSegment(segment: number | undefined): Pick<HomeSettings, "segment"> {
  return segment === undefined || segment === 1 ? {} : { segment };
}

export const nodesSchema = z.array(name).max(MAX.owners);

/** `since` is the version in which the change began. It distinguishes this change from an earlier one of the same node. */
const changeFields = { node: name, since: count, cause: causeSchema.exactOptional() };
const changeSchema = z.discriminatedUnion("kind", [
  /** The node is copying the shard, and is not a holder yet. `instead`: the holder that leaves afterwards. */
  z.strictObject({ kind: z.literal("coming"), ...changeFields, instead: name.nullable(), atMs: timeMs }),
  /** The node still holds the shard, until every other holder has all of its data. */
  z.strictObject({ kind: z.literal("going"), ...changeFields }),
]);

/** The most former holders that a shard remembers. Beyond that, it forgets the earliest. */
export const FORMER_HOLDERS_MAX = 8;

const holdersSchema = z.strictObject({
  /** Sorted. */
  holds: nodesSchema,
  /** Initial holders of a new home that have not created their folder yet. Any other holder without a folder has lost its replica. */
  unopened: nodesSchema.min(1).exactOptional(),
  /** The cluster was restored without this shard. No holder starts it empty: the node that gets its folder from a restore holds it. */
  awaitsRestore: z.literal(true).exactOptional(),
  /** The last holder that was added on an operator's request or for load, and when it began to join. */
  placed: z.strictObject({ node: name, cause: z.enum(PLACING_CAUSES), atMs: timeMs }).exactOptional(),
  /** Members that have left the holders or were given up, each with the version in which that happened. They accept
   *  writes until they learn of it, and stay listed until they have handed these over. */
  former: z
    .array(z.strictObject({ node: name, since: count }))
    .min(1)
    .max(FORMER_HOLDERS_MAX)
    .exactOptional(),
  /** One change at a time, so that majorities before and after the change always share a node. */
  change: changeSchema.exactOptional(),
});
export type Holders = z.infer<typeof holdersSchema>;

export const homeSchema = homeSettingsSchema.extend({
  /** The id of this generation of the home. `nameOfHome` gives the name for users. */
  home: generationId.refine((value) => value !== EVERYWHERE_NAME, "is the name for buckets without a home"),
  /** The version in which the settings changed last. */
  version: count,
  /** The number of the home's first shard. The others follow. No number is ever used again. */
  first: z.int().min(1),
  /** Keys are assigned to shards by a hash that clients can compute. If absent, by the secret hash. This never changes. */
  publicHash: z.literal(true).exactOptional(),
  /** One entry for each shard. */
  holders: z.array(holdersSchema).min(1).max(SHARDS_OF_HOME_MAX),
});
export type Home = z.infer<typeof homeSchema>;

/** Which holder gets a read that a node can't serve itself. `nearest`: always the same one of the nearest holders. `by-load`: any of the
 *  nearest holders, preferring the less busy. */
export const READS_BY = ["nearest", "by-load"] as const;

const reshardingSchema = z.strictObject({
  from: generationId,
  to: generationId,
  /** The version in which the resharding began or was reversed. Reports with another version are refused. */
  since: count,
  startedAtMs: timeMs,
  /** The prefixes are about to switch, so the old generation takes writes only to buckets with a pin. */
  isClosed: z.literal(true).exactOptional(),
});
export type Resharding = z.infer<typeof reshardingSchema>;

/** State that is common to all homes. It exists once the first home is created. */
export const shardingSchema = z.strictObject({
  /** The highest shard number assigned so far. */
  made: count,
  /** The version in which a home or a holder changed last. */
  version: count,
  /** The version in which the home of some bucket changed last. */
  mapVersion: count,
  /** Left out: `nearest`. */
  reads: z.enum(READS_BY).exactOptional(),
  ...rebalancingFields,
  resharding: reshardingSchema.exactOptional(),
  /** How many reshardings have begun. */
  reshardings: count.exactOptional(),
  /** The last generations that were retired, each by its first shard. */
  retired: z
    .array(z.strictObject({ first: count, atMs: timeMs }))
    .min(1)
    .max(RETIRED_MAX)
    .exactOptional(),
});
export type Sharding = z.infer<typeof shardingSchema>;

/** The part of the control plane state that says where buckets live. */
export interface HomeMap {
  readonly homes: ReadonlyMap<string, Readonly<Home>>;
  /** By bucket, for buckets that have moved or are moving. */
  readonly pins?: ReadonlyMap<string, Readonly<Pin>>;
}

/** The home of a bucket; null if the bucket lives everywhere. */
export function homeOf({ homes, pins }: HomeMap, bucket: string): Readonly<Home> | null {
  const pin = pins?.get(bucket);
  if (pin) return homes.get(pin.home) ?? null;
  let match: Readonly<Home> | null = null;
  let longest = 0;
  for (const home of homes.values())
    for (const prefix of home.buckets)
      if (prefix.length > longest && bucket.startsWith(prefix)) [match, longest] = [home, prefix.length];
  return match;
}

/** May nodes of this region have the home's data on their disks? */
export function isInside({ regions }: Pick<HomeSettings, "regions">, region: string): boolean {
  return regions.some((entry) => entry.region === region);
}

/** The nodes that have a folder of the shard, or are to make one. */
export function nodesOf({ holds, change }: Holders): readonly string[] {
  return change?.kind === "coming" ? [...holds, change.node] : holds;
}

/** The version in which the node left the holders, if it has yet to report that it has handed over its last writes. */
export function formerSince(holders: Holders | undefined, node: string): number | undefined {
  return holders?.former?.find((entry) => entry.node === node)?.since;
}

/** How many shards each node holds or is getting. */
export function shardsByNode({ homes }: HomeMap): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { holders } of homes.values())
    for (const node of holders.flatMap(nodesOf)) counts.set(node, (counts.get(node) ?? 0) + 1);
  return counts;
}

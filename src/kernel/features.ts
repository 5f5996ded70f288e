import { InputError } from "./assert.ts";

// The table of features, and the only code that compares a cluster's feature level with the level of a feature.
//
// During a rolling upgrade, old and new nodes run side by side. A new node must not write or send anything that an old
// node can't read. So the cluster agrees on a feature level, which an operator raises after the last node is upgraded.
// Code asks for a feature by its name, and never for a number:
//
//   if (hasFeature(owners, "requestIds")) entry.requestId = requestId;   // chooses between the old and the new form
//   requireFeature(state, "homes", "homes");                             // refuses a request that has no old form
//
// To add a feature, give it a level that no release has yet. When no supported cluster can be below a level, search for
// the names of that level's features: each check can go, with the code in `legacy` folders that it guards.

/** The level of each feature. The comments are Markdown, from which `npm run reference` generates
 *  docs/reference/feature-levels.md. */
export const FEATURES = {
  /** Records, conflicts, conflict policies, members and API tokens. */
  basics: 1,

  /** [Documents](docs/build/documents.md). */
  documents: 2,
  /** [TTLs](docs/build/ttl.md). */
  expiry: 2,
  /** [Bounded counters](docs/concepts/bounded-counters.md). */
  boundedCounters: 2,
  /** Atomic batches. */
  atomicBatches: 2,
  /** The header [`Idempotency-Key`](docs/build/retries.md#idempotency-keys). */
  idempotencyKeys: 2,
  /** [SQL tables](docs/build/queries.md). */
  tables: 2,
  /** Limits for callers. */
  rateLimits: 2,
  /** [Encrypted buckets](docs/operate/encryption.md). */
  encryptedBuckets: 2,
  /** A certificate authority that the members agree on, and its rotation. */
  agreedSecurity: 2,
  /** Policies for key prefixes, policies that resolve conflicts, and a default `w`. */
  policyOptions: 2,
  /** Writes under the policy `json-merge` record the value that they replace. */
  mergeAncestors: 2,
  /** If you [undo a resolution](docs/concepts/conflicts.md#undo-a-resolution) and the record hasn't changed since, the
   *  bucket's policy ranks and merges the old values as it did before the resolution. */
  rankedUndo: 2,
  /** A counter keeps the sums of a node's earlier runs in one value. */
  pastSums: 2,
  /** Log entries and changes of the configuration record the id of their request. */
  requestIds: 2,
  /** Nodes report the end of their audit log to each other. */
  auditHeads: 2,
  /** The cluster remembers the region of a member that has left. */
  formerMemberRegions: 2,

  /** [Retries](docs/build/retries.md) across a network partition: if both sides accepted the same request, it is
   *  applied once after the two sides have merged. */
  duplicates: 3,
  /** [Holds](docs/concepts/bounded-counters.md#holds-or-reservations-with-a-ttl). */
  holds: 3,
  /** [Homes](docs/concepts/homes.md), and moves of buckets between them. */
  homes: 3,
  /** The type, quota and history of a [bucket](docs/concepts/buckets.md). Nodes of earlier levels would not enforce
   *  them. */
  bucketRules: 3,
  /** Drops of buckets. */
  bucketDrops: 3,
  /** [Sign-in through issuers](docs/build/users.md). */
  issuers: 3,
  /** [Rules on keys](docs/build/rules.md). */
  keyRules: 3,
  /** Versions of roles. */
  roleVersions: 3,
  /** [Texts with your application's settings](docs/operate/configuration.md#store-your-applications-configuration). */
  texts: 3,
  /** A default `r` in a policy. */
  defaultReadLevels: 3,
  /** Autopilot can remove members that have been down for long. */
  automaticRemoval: 3,
  /** More than 512 tokens, 256 policies and 256 buckets with settings. */
  largeTables: 3,
  /** Offline edits, and
   *  [writing with a change feed's token](docs/reference/sync-protocol.md#writing-with-a-feed-token). */
  offlineEdits: 3,
  /** Session tokens stay short however often nodes restart, if no owner is down. */
  retiredRuns: 3,
  /** A write to a large record stores only the change, as a delta row. */
  deferredRows: 3,

  /** [`maxStaleness`](docs/concepts/consistency.md#bounded-staleness). Also, a node that gets `giveBack` for a hold
   *  that it hasn't received waits up to 1 s for the other replicas. */
  watermarks: 4,
  /** [Relays and detours](docs/concepts/regions.md). Below this level, each node sends each write to all others. */
  relays: 4,
  /** [Followers](docs/operate/followers.md). */
  followers: 4,
  /** [Schemas](docs/build/schemas.md). */
  schemas: 4,
  /** [Rules](docs/build/rules.md) with the verbs `create`, `update` and `delete`, and with conditions on fields. */
  checkedWrites: 4,
  /** [Sharing](docs/build/sharing.md): rules that refer to sets. */
  setRules: 4,
  /** [Files](docs/build/files.md). Below this level, an import refuses CouchDB attachments that are larger than
   *  `limits.value_bytes`. */
  files: 4,
  /** S3 [bucket settings](docs/protocols/bucket-settings.md), tags, access lists, and full-object checksums of
   *  multipart uploads. */
  objectSettings: 4,
  /** Homes for [objects](docs/protocols/objects-in-homes.md), services, [locks](docs/protocols/locks.md#advisory-locks)
   *  and the buckets of the [key server](docs/protocols/key-server.md#records). */
  gatewayHomes: 4,
  /** Gateways can read and write records in shards that only other nodes hold. */
  remoteRecords: 4,
  /** [Resharding](docs/operate/shards.md#resharding). */
  resharding: 4,
  /** [Balancing by load, and `rebalance move`](docs/operate/shards.md). */
  shardPlacing: 4,
  /** [Token-aware routing](docs/concepts/homes.md#token-aware-routing) for homes that you create from then on. Older
   *  homes keep their keys where they are. */
  publicHash: 4,
  /** [Encryption of all new buckets](docs/operate/encryption.md#encrypt-all-new-buckets). */
  defaultKey: 4,
  /** A drain can leave fewer than three replicas. */
  shrinking: 4,
  /** Shorter tokens. Below this level, a session token reaches its limit of 700 characters once it covers about 40 of
   *  the 64 hash partitions of one writer, and each run of a node is a writer. Also, the change feed sends no tokens
   *  once there are about 20 to 40 writers. */
  shortTokens: 4,

  /** [Exact deletes of counters](CHANGELOG.md#deletes-of-counters), and a `Starling-Context` that stays
   *  valid when its bucket [moves](docs/operate/shards.md#moving-a-bucket). Below this level, such a context gets 400
   *  `bad-context`. */
  valueIds: 5,
  /** [Offline edits that name their values](CHANGELOG.md#offline-clients), and so keep their meaning through
   *  moves, network partitions and restores. */
  namedEdits: 5,
  /** Counters [fold their old counts](docs/concepts/types.md#old-counts-are-folded). */
  folds: 5,
  /** Nodes merge the shares that restarts have added to a bounded counter. */
  shareMerges: 5,
  /** [Restarts without a limit](docs/operate/upgrade.md#restarts-and-the-growth-of-version-vectors), and backups that
   *  earlier releases can't read. */
  packedVectors: 5,
  /** Tokens and contexts whose size doesn't depend on the number of restarts, even while a member is down. */
  vectorSummaries: 5,
  /** [Schemas](docs/build/schemas.md) with an annotation from Zod, Pydantic or OpenAPI such as `x-…`, an integer beyond
   *  2^53, an empty `enum`, a lookahead or lookbehind, or a pattern with a literal that the flag `u` forbids, such as
   *  `\@`. */
  exactSchemas: 5,
  /** The status of an [upload](docs/build/files.md) has the size and hash of each part in `details`, which `kv attach`
   *  needs to resume. A node of an earlier release may refuse the `hash` of `attach` with 400, but no node ignores
   *  it. */
  partDetails: 5,
  /** A drop [frees the place of an encrypted bucket](docs/operate/encryption.md#drop-an-encrypted-bucket), and closes
   *  its name until you encrypt the bucket again. */
  droppedKeys: 5,
  /** [Redis commands](docs/protocols/redis.md) on buckets in homes, and a `SET` or `DEL` that removes exactly the
   *  increments that its node has seen. */
  redisInHomes: 5,
  /** More than 32,767 shards over the life of a cluster. */
  longShardNumbers: 5,

  /** [A TTL applies to concurrent operations](docs/build/ttl.md#concurrent-writes). Below this level, it applies only to
   *  the values that its node had. */
  lifetimes: 6,
  /** A counter that one node resets and another deletes is absent. Below this level, it is 0. */
  dependentResets: 6,
  /** Bounded counters that are [created concurrently](docs/concepts/bounded-counters.md#concurrent-creations) have one
   *  initial stock. Below this level, their stocks add up. */
  stockOpening: 6,
  /** A merge patch that both sides of a network partition accepted is applied once, if both results are equal. Below this
   *  level, that holds only for a patch of a map that has no nested objects. */
  valueDigests: 6,
  /** [`SET NX` with a majority](docs/protocols/redis.md#set-nx) reserves its key before it writes. Below this level,
   *  the value of a client that loses can be read until its node has withdrawn it. */
  keyReservations: 6,
  /** A shard keeps its tombstones, and doesn't fold counters, until a holder that has left or was replaced has handed
   *  over its last writes. Below this level, such a holder can bring deleted counts back. */
  formerHolders: 6,
  /** A `Starling-Context` names the counts of a counter however often nodes have restarted. Below this level, a delete
   *  or reset gets 400 `bad-context` if its context had no room for the counts, and the counter has changed since. */
  compactNames: 6,
  /** Under the policy `json-merge`, an offline edit merges field by field after a move or a restore, and at a node that
   *  is missing the value that the device saw. Below this level, the latest value then wins each field that differs. */
  provenanceNames: 6,
  /** A `default` for a column of an [SQL table](docs/build/queries.md#declare-a-table). */
  columnDefaults: 6,
  /** A part of an upload can be [sent in fragments](docs/build/files.md#send-a-part-in-fragments). Below this level, a
   *  client repeats an interrupted part of 4 MiB from its start. */
  partFragments: 6,
  /** [Pub/sub](docs/protocols/redis.md#pubsub) at the Redis port. */
  pubSub: 6,
  /** Scripts, `WATCH` and `RENAME` at the [Redis port](docs/protocols/redis.md), on buckets in homes. */
  redisPrograms: 6,

  /** [Rights](docs/operate/access.md) on exactly one bucket, such as `read:shop`. Below this level, a right covers a
   *  prefix of bucket names, and must be written as `read:shop*`. */
  exactBuckets: 7,
  /** An unencrypted [backup](docs/operate/backup.md) has nothing from which the S3 secret of a token can be derived. */
  backupsWithoutSecrets: 7,
  /** The [last issuer](docs/build/users.md) stays even if two nodes remove the last two issuers at the same time. */
  lastIssuer: 7,
} as const;

export type Feature = keyof typeof FEATURES;

/** The newest feature level that this version knows. It can't read commands or states of a later level. */
export const LEVEL_KNOWN: number = Math.max(...Object.values(FEATURES));

/** Anything that knows the cluster's feature level: the agreed state, a replica's owners, a backup's manifest. */
export interface AtLevel {
  readonly featureLevel: number;
}

/** True if all members can read what the feature writes. False while this node has not received the cluster's level. */
export function hasFeature(cluster: AtLevel | null | undefined, feature: Feature): boolean {
  return (cluster?.featureLevel ?? 0) >= FEATURES[feature];
}

/**
 * Throws `level-not-final` if the cluster's level is too low for the feature. Unlike `hasFeature`, it accepts a request
 * while this node has not received the cluster's level, because data never waits for Raft.
 * @param what what the user asked for, in the plural, such as "atomic batches"
 */
export function requireFeature(cluster: AtLevel | null, feature: Feature, what: string): void {
  if (cluster === null || hasFeature(cluster, feature)) return;
  throw new InputError(
    "level-not-final",
    `${what} take feature level ${FEATURES[feature]}: run \`starling upgrade finalize\` first`,
  );
}

/** The lowest level that has all these features. */
export function levelWith(...features: readonly Feature[]): number {
  return Math.max(FEATURES.basics, ...features.map((feature) => FEATURES[feature]));
}

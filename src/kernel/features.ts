// The table of features, and the code that compares a cluster's feature level with the level of a feature.
//
// During a rolling upgrade, old and new nodes run side by side. A new node must not write or send anything that an old
// node can't read. So the cluster agrees on a feature level, which an operator raises after the last node is upgraded.
// Code asks for a feature by its name, and never for a number:
//
//   const unlessLast = hasFeature(state, "lastIssuer");   // chooses between the old and the new form
//
// To add a feature, give it a level that no release has yet. When the base level rises to that level, delete the feature
// and its checks. Keep only the code that reads what earlier levels have stored, in a folder named `old-formats`.

/** The lowest level at which a node serves data. All code may use what this level has, without a check. A cluster at a
 *  lower level raises itself to this one first (cluster/control-plane/base-level.ts). */
export const BASE_LEVEL = 6;

/** The level of each feature above the base level. The comments are Markdown, from which `npm run reference` generates
 *  docs/reference/feature-levels.md. */
export const FEATURES = {
  /** [Rights](docs/operate/access.md) on exactly one bucket, such as `read:shop`. Below this level, a right covers a
   *  prefix of bucket names, and must be written as `read:shop*`. */
  exactBuckets: 7,
  /** An unencrypted [backup](docs/operate/backup.md) has nothing from which the S3 secret of a token can be derived. */
  backupsWithoutSecrets: 7,
  /** The [last issuer](docs/build/users.md) stays even if two nodes remove the last two issuers at the same time. */
  lastIssuer: 7,
  /** Concurrent [merge patches](docs/concepts/types.md#merge-patches) of different members give both changes. Below this
   *  level, they are a conflict. */
  mergedPatches: 7,
  /** A [delete beside an edit](docs/concepts/conflicts.md#a-delete-beside-an-edit) of a record with required fields ends
   *  as absent, with a conflict. Below this level, the edited fields remain. */
  hiddenRemainders: 7,
  /** [Unique keys](docs/build/unique-keys.md): a bucket names the prefixes under which a majority of the replicas decides each creation. */
  uniqueKeys: 7,
  /** A [conflict policy](docs/concepts/conflicts.md) can name fields. */
  fieldPolicies: 7,
  /** A column of a [table](docs/build/queries.md) can come from a segment of the key. */
  segmentColumns: 7,
  /** A cluster can have more than 32 [tables](docs/build/queries.md). */
  manyTables: 7,
  /** A [home](docs/concepts/homes.md) can keep keys together by another segment than the first. */
  segmentGroups: 7,
  /** A cluster can refuse writes to [buckets](docs/concepts/buckets.md) that nobody has declared or created. */
  declaredBuckets: 7,
  /** A [listing](docs/build/http.md#list-keys) of a bucket in a home can be in reverse order. */
  reverseListings: 7,
  /** A [deletion job](docs/build/writes.md#delete-many-records) can select keys by a segment, and covers what each replica had accepted
   *  before it received the job. Below this level, a job covers only what its first node had. */
  deletionJobs: 7,
} as const;

export type Feature = keyof typeof FEATURES;

/** The newest feature level that this version knows. It can't read commands or states of a later level. */
export const LEVEL_KNOWN: number = Math.max(BASE_LEVEL, ...Object.values(FEATURES));

/** Anything that knows the cluster's feature level, such as the agreed state. */
export interface AtLevel {
  readonly featureLevel: number;
}

/** True if all members can read what the feature writes. False while this node has not received the cluster's level. */
export function hasFeature(cluster: AtLevel | null | undefined, feature: Feature): boolean {
  return (cluster?.featureLevel ?? 0) >= FEATURES[feature];
}

/** False while this node has not received the cluster's level, because data never waits for Raft. */
export function isBelowBaseLevel(cluster: AtLevel | null): boolean {
  return cluster !== null && cluster.featureLevel < BASE_LEVEL;
}

/** The lowest level that has all these features. */
export function levelWith(...features: readonly Feature[]): number {
  return Math.max(BASE_LEVEL, ...features.map((feature) => FEATURES[feature]));
}

import type { z } from "zod";
import { compareText } from "../../kernel/bytes.ts";
import type { DefaultKey } from "./default-key.ts";
import type { KeyReleases } from "./dropped-keys.ts";
import type { Drop, EndedDrop } from "./drops.ts";
import type { Follower } from "./followers.ts";
import type { Home, Sharding } from "./homes.ts";
import type { Issuer } from "./issuers.ts";
import type { EndedMove, Move, Pin } from "./moves.ts";
import type { RecordSchema } from "./record-schemas.ts";
import type { RestoreOrigin } from "./restore-origin.ts";
import type {
  AccessRole,
  AgreedSecurity,
  ApiToken,
  AutopilotSettings,
  Bucket,
  BucketKey,
  BucketPolicy,
  clusterSchema,
  endedRunsSchema,
  JoinToken,
  KeyReference,
  limitsOfSchema,
  Member,
  Removed,
} from "./schemas.ts";
import type { AgreedTable } from "./tables.ts";
import type { AgreedText } from "./texts.ts";

// The cluster's metadata as an immutable value, which nodes read locally so that data never waits for Raft (I10).

/** The control plane's state. It is immutable, and equal on all nodes that applied the same commands. The order of table entries is
 *  arbitrary: sort them (`sorted`) before you base a decision on iterating over them. */
export interface ControlState {
  /** The Raft index of the last command that changed the state. */
  readonly version: number;
  readonly cluster: Readonly<z.infer<typeof clusterSchema>>;
  /** Identifies the bootstrap that this state comes from: the instance of the log that the bootstrap was written to. A node that lost its
   *  data directory may bootstrap the cluster a second time, with the same id and salt. */
  readonly founding: string;
  /** There are 2^partitionBits partitions of keys, for ever. */
  readonly partitionBits: number;
  readonly featureLevel: number;
  readonly members: ReadonlyMap<string, Readonly<Member>>;
  readonly followers: ReadonlyMap<string, Readonly<Follower>>;
  readonly removed: FormerMembers;
  readonly placement: Placement;
  readonly homes: ReadonlyMap<string, Readonly<Home>>;
  readonly sharding?: Readonly<Sharding>;
  /** `pins` and `moves` are keyed by bucket. */
  readonly pins: ReadonlyMap<string, Readonly<Pin>>;
  readonly moves: ReadonlyMap<string, Readonly<Move>>;
  /** The last moves that ended, the oldest first. */
  readonly endedMoves?: Readonly<EndedMove>[];
  readonly buckets: ReadonlyMap<string, Readonly<Bucket>>;
  /** Present if clients can write only to buckets that are declared or created (declared-buckets.ts). */
  readonly declaredBucketsOnly?: true;
  /** Both are absent while they are empty, and have the oldest drop first. */
  readonly drops?: Readonly<Drop>[];
  readonly endedDrops?: Readonly<EndedDrop>[];
  /** The key is made by `placeOfPolicy`. */
  readonly policies: ReadonlyMap<string, Readonly<BucketPolicy>>;
  /** The key is made by `placeOfPolicy`, too. */
  readonly schemas: ReadonlyMap<string, Readonly<RecordSchema>>;
  readonly tables: ReadonlyMap<string, Readonly<AgreedTable>>;
  readonly joinTokens: ReadonlyMap<string, Readonly<JoinToken>>;
  readonly roles: ReadonlyMap<string, Readonly<AccessRole>>;
  readonly apiTokens: ReadonlyMap<string, Readonly<ApiToken>>;
  readonly issuers: ReadonlyMap<string, Readonly<Issuer>>;
  readonly keys: ReadonlyMap<string, Readonly<KeyReference>>;
  readonly bucketKeys: ReadonlyMap<string, Readonly<BucketKey>>;
  /** When the cluster was upgraded from a feature level below 5, at which no counter folded. Absent if it began at a
   *  later level. */
  readonly foldsSinceMs?: number;
  /** Present once the key of a dropped bucket has expired. */
  readonly keyReleases?: Readonly<KeyReleases>;
  /** Present if all new buckets are encrypted. */
  readonly defaultKey?: Readonly<DefaultKey>;
  /** The key is a role, a token's label, a user, `ISSUER:*`, or `anonymous`. */
  readonly limits: ReadonlyMap<string, Readonly<z.infer<typeof limitsOfSchema>>>;
  readonly texts: ReadonlyMap<string, Readonly<AgreedText>>;
  /** The key is a node: a member, or a former one that is remembered. */
  readonly endedRuns: ReadonlyMap<string, Readonly<z.infer<typeof endedRunsSchema>>>;
  readonly autopilot: Readonly<AutopilotSettings>;
  /** Present if the cluster has its own certificate authority. */
  readonly security?: Readonly<AgreedSecurity>;
  /** Present if the cluster was restored with homes. */
  readonly restoredFrom?: Readonly<RestoreOrigin>;
}

/** Former members. They can't come back under an old actor: if an id is remembered, its runs up to the removal are closed; if it
 *  is forgotten, its runs up to `floorMs` are closed. */
export interface FormerMembers {
  readonly ids: ReadonlyMap<string, Readonly<Removed>>;
  /** When the last of the forgotten members was removed. */
  readonly floorMs: number;
}

/** Every active member owns all partitions of the buckets that have no home. */
export interface Placement {
  readonly kind: "everywhere";
  /** How many owners must remain when an owner leaves. Null: three, or all if there are fewer. */
  readonly minOwners: number | null;
}

export const AUTOPILOT_DEFAULTS: AutopilotSettings = {
  on: true,
  deadAfterMs: 60_000,
  stabiliseMs: 10_000,
  votersMax: 5,
};

/** `all`: the highest feature level that every member knows. `some`: the highest that any member knows. */
export function levelsOf({ members }: ControlState): { readonly all: number; readonly some: number } {
  const known = [...members.values()].map(({ protocol }) => protocol.max);
  return { all: Math.min(...known), some: Math.max(...known) };
}

/** The members that don't know that feature level yet. */
export function behind({ members }: ControlState, level: number): Readonly<Member>[] {
  return sorted(members).filter(({ protocol }) => protocol.max < level);
}

/** The policy's key in its table. Names of buckets have no slash, so keys are unique. */
export function placeOfPolicy({ bucket, prefix }: { bucket: string; prefix?: string | undefined }): string {
  return prefix === undefined ? bucket : `${bucket}/${prefix}`;
}

/** The values sorted by key: the same order on every node. */
export function sorted<V>(table: ReadonlyMap<string, V>): V[] {
  return [...table].sort(([a], [b]) => compareText(a, b)).map(([, value]) => value);
}

/** The member or follower with this id. */
export function nodeIn(state: ControlState | null, id: string): Pick<Member, "region" | "certificate"> | undefined {
  return state?.members.get(id) ?? state?.followers.get(id);
}

/** The nodes that own partitions, by the committed placement. Nothing else decides that (I11). */
export function ownersOf({ members }: ControlState): string[] {
  return sorted(members)
    .filter(({ state }) => state === "active" || state === "maintenance")
    .map(({ id }) => id);
}

/** Caches `ttlsOf`, which each shard of a node calls after each change. */
const ttls = new WeakMap<ControlState["buckets"], ReadonlyMap<string, number>>();

/** The default TTL of records, by bucket. */
export function ttlsOf({ buckets }: ControlState): ReadonlyMap<string, number> {
  const cached = ttls.get(buckets);
  if (cached) return cached;
  const byBucket = new Map<string, number>();
  for (const [bucket, { ttlMs }] of buckets) if (ttlMs !== undefined) byBucket.set(bucket, ttlMs);
  ttls.set(buckets, byBucket);
  return byBucket;
}

export function votersWanted({ members }: ControlState): string[] {
  return sorted(members)
    .filter(({ role }) => role === "voter")
    .map(({ id }) => id);
}

/** How many voters this number of nodes should have: always odd. Two nodes get one voter, because with two voters the loss of
 *  either would block all changes. */
export function votersFor(nodes: number, votersMax: 3 | 5): number {
  if (nodes < 3) return 1;
  return nodes < 5 ? 3 : votersMax;
}

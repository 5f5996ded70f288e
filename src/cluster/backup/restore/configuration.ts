import { hasRegionOrder } from "../../../core/conflicts/policy.ts";
import { isEncrypted } from "../../../core/metadata/default-key.ts";
import { hasPlace, withPlace } from "../../../core/metadata/dropped-keys.ts";
import { isWithinHome, nameOfHome } from "../../../core/metadata/generations.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import { foldsSinceRestore } from "../../../core/metadata/old-levels.ts";
import type { BucketKey } from "../../../core/metadata/schemas.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import type { Plan } from "./plan.ts";
import { rightsAfterRestore } from "./rights.ts";

// Pure: derives the first metadata of a restored cluster from that of a backup.

/** Where a field of the restored configuration comes from.
 *  - `backup`: the field is copied completely, including any properties that later releases add to its entries.
 *  - `founding`: the field belongs to one cluster and its members, so the new cluster gets its own value at bootstrap.
 *  - `derived`: `restoredState` or `withHomesOf` computes the field from the backup. */
const SOURCES = {
  version: "founding",
  cluster: "founding",
  founding: "founding",
  partitionBits: "backup",
  featureLevel: "founding",
  members: "founding",
  followers: "founding",
  removed: "founding",
  placement: "backup",
  homes: "derived",
  sharding: "derived",
  pins: "derived",
  moves: "founding",
  endedMoves: "backup",
  buckets: "backup",
  declaredBucketsOnly: "backup",
  drops: "founding",
  endedDrops: "backup",
  policies: "backup",
  schemas: "backup",
  tables: "derived",
  joinTokens: "founding",
  roles: "derived",
  apiTokens: "derived",
  issuers: "derived",
  keys: "founding",
  bucketKeys: "derived",
  foldsSinceMs: "derived",
  keyReleases: "derived",
  defaultKey: "derived",
  limits: "backup",
  texts: "backup",
  endedRuns: "founding",
  autopilot: "backup",
  security: "founding",
  restoredFrom: "founding",
} as const satisfies Record<keyof ControlState, "backup" | "founding" | "derived">;

/** The fields that a restored cluster has from the backup. */
export const RESTORED_FIELDS: readonly (keyof ControlState)[] = (Object.keys(SOURCES) as (keyof ControlState)[]).filter(
  (field) => SOURCES[field] !== "founding",
);

export interface Restored {
  /** The configuration at the restored moment. */
  readonly state: ControlState;
  /** The newest configuration in the archive. */
  readonly newest: ControlState;
  /** Also restores the API tokens of clients and the issuers of users' tokens. */
  readonly withTokens: boolean;
  readonly nowMs: number;
}

export interface RestoredState {
  readonly state: ControlState;
  /** One sentence for each part of the earlier configuration that is not restored. */
  readonly leftOut: readonly string[];
}

const ALWAYS_LEFT_OUT =
  "the new cluster has its own id, certificates and members, and the newest feature level: join tokens, followers and former members are not restored";

/** The first state of a new cluster with the configuration of an earlier one, but without its homes. */
export function restoredState(bootstrapped: ControlState, restored: Restored): RestoredState {
  const { state, newest } = restored;
  const copied: Partial<ControlState> = Object.fromEntries(
    Object.entries(state).filter(([field]) => SOURCES[field as keyof ControlState] === "backup"),
  );
  const { leftOut: withdrawn, ...rights } = rightsAfterRestore(restored);
  const keys = restoredKeys(restored);
  const exposing = sorted(state.tables).filter(({ declaration }) => isEncrypted(keys, declaration.bucket));
  const tables = new Map([...state.tables].filter(([, table]) => !exposing.includes(table)));
  // Entries keep their versions, which clients compare and histories are sorted by. So the new cluster continues the old one's numbering.
  const version = Math.max(bootstrapped.version, state.version, newest.version) + 1;
  const leftOut = [
    ALWAYS_LEFT_OUT,
    ...withdrawn,
    ...exposing.map(({ table }) => `table ${table} is left out, because its bucket was encrypted later`),
    ...sorted(keys.bucketKeys)
      .filter(
        ({ bucket, expired }) =>
          expired && state.bucketKeys.get(bucket)?.wrapped && hasPlace(state.bucketKeys.get(bucket)),
      )
      .map(({ bucket }) => `bucket ${bucket} is left out, because it was dropped later and its key has expired`),
    ...unfinishedIn(state),
    ...laterHomes(restored),
  ];
  const foldsSinceMs = foldsSinceRestore(newest, restored.nowMs);
  const folds = foldsSinceMs === undefined ? {} : { foldsSinceMs };
  return { state: { ...bootstrapped, ...copied, ...rights, ...keys, ...folds, tables, version }, leftOut };
}

/** Uses the newest keys: a rewrapped key opens only with the new wrapping key, and a destroyed key stays destroyed. So does a key that was
 *  released, because it may have been destroyed before. */
function restoredKeys({ state, newest }: Restored): Pick<ControlState, "bucketKeys" | "defaultKey" | "keyReleases"> {
  const { defaultKey, keyReleases } = newest;
  const bucketKeys = new Map<string, BucketKey>();
  for (const [bucket, { homes: _, ...key }] of newest.bucketKeys) {
    const isDropped = key.expired || state.bucketKeys.get(bucket)?.dropped !== undefined;
    bucketKeys.set(bucket, isDropped ? key : withPlace(key));
  }
  for (const { bucket, fingerprint, dropped } of keyReleases ? state.bucketKeys.values() : [])
    if (dropped === undefined && bucketKeys.get(bucket)?.fingerprint !== fingerprint)
      bucketKeys.set(bucket, { bucket, fingerprint, wrapped: null, dropped: state.version, expired: true });
  return {
    bucketKeys,
    ...(defaultKey && { defaultKey }),
    ...(keyReleases && { keyReleases: { ...keyReleases, closed: [] } }),
  };
}

/** Adds the old nodes as former members, because policies know only the regions of members and former members. */
export function withFormerMembers(bootstrapped: ControlState, { state, regions }: Plan, atMs: number): ControlState {
  if (!hasRegionOrder(state)) return bootstrapped;
  const former = { how: "removed", by: "restore", atMs: Math.floor(atMs), version: bootstrapped.version } as const;
  const others = [...(regions ?? [])].filter(([id]) => !bootstrapped.members.has(id));
  return {
    ...bootstrapped,
    removed: { ids: new Map(others.map(([id, region]) => [id, { ...former, id, region }])), floorMs: 0 },
  };
}

/** Describes the operations that were in progress, and that the old cluster would have finished. */
function unfinishedIn({ moves, drops = [], sharding }: ControlState): string[] {
  // A resharding continues after the restore, and restarts its own moves.
  const running = sorted(moves)
    .filter((move) => !isWithinHome(move))
    .filter(({ phase }) => phase !== "clearing" && phase !== "cancelling");
  return [
    ...running.map(
      ({ bucket, from, to }) =>
        `the move of bucket ${bucket} is not resumed, so the bucket stays in ${nameOfHome(from)}: restart it with \`starling move ${bucket} --to ${nameOfHome(to)}\``,
    ),
    ...drops.map(
      ({ bucket }) =>
        `the drop of bucket ${bucket} is not resumed, so some of its records may remain: restart it with \`starling bucket drop ${bucket}\``,
    ),
    ...(sharding?.halt || sharding?.asked ? ["a rebalance or its pause is not resumed: shards get new holders"] : []),
  ];
}

const NAMED_MAX = 20;

/** Warns about data residency that was set up after the restore time. Restored records are stored where they were at that time. */
export function laterHomes({ state, newest }: Pick<Restored, "state" | "newest">): string[] {
  const regionsOf = (of: ControlState, bucket: string): string[] | undefined =>
    homeOf(of, bucket)?.regions.map(({ region }) => region);
  const isLooser = (bucket: string): boolean => {
    const [then, later] = [regionsOf(state, bucket), regionsOf(newest, bucket)];
    return later !== undefined && !(then?.every((region) => later.includes(region)) ?? false);
  };
  const prefixes = sorted(newest.homes).flatMap(({ buckets }) =>
    buckets.filter(isLooser).map((prefix) => `${prefix}*`),
  );
  const names = [...[...newest.pins.keys()].filter(isLooser).sort(), ...prefixes];
  if (names.length === 0) return [];
  const more = names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : "";
  return [
    `these buckets were confined to their regions only later, and are not confined now: ${names.slice(0, NAMED_MAX).join(", ")}${more}. ` +
      "Give them their homes again (`starling home set`, `starling move`) before nodes of other regions join",
  ];
}

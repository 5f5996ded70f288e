import { z } from "zod";
import { type BucketKey, bucketName, count, MAX } from "./schemas.ts";

// How the key of a dropped bucket leaves the state.
//
// 1. Dropped: the key has no place among MAX.bucketKeys. Replicas keep it, and refuse writes to the bucket.
// 2. Expired, once DROPPED_KEYS_MAX later keys were dropped: replicas treat it as destroyed, so no replica sends old values any more.
// 3. Released: replicas forget the key, so none discards values any more. They still refuse writes.
// 4. The name is unused.
//
// Steps 3 and 4 each wait for the end of a later drop, because that proves that all members have taken the step before.

/** How many dropped buckets can still be restored from backups. */
export const DROPPED_KEYS_MAX = 256;
/** Keys in all steps. Concurrent drops keep 17 keys in step 2 at most, but a restore adds those that were released since its time. */
export const KEY_ROWS_MAX: number = 2 * (MAX.bucketKeys + DROPPED_KEYS_MAX) + 64;

export const keyReleasesSchema = z.strictObject({
  /** Rises with steps 2 and 3, by more than the number of released keys. So the number of keys that peers compare never falls. */
  revision: z.int().min(1),
  /** The names in step 3, each with the version in which its key was released. */
  closed: z.array(z.strictObject({ bucket: bucketName, since: count })).max(KEY_ROWS_MAX),
});
export type KeyReleases = z.infer<typeof keyReleasesSchema>;

interface Keys {
  readonly bucketKeys: ReadonlyMap<string, Readonly<BucketKey>>;
  readonly keyReleases?: Readonly<KeyReleases>;
}

/** `starling recover` may start from a state that lacks later keys and releases. It moves the revision into a new *era*,
 *  above all that the lost state can have reached. So replicas accept the recovered keys as the newer ones. They can
 *  also tell that a key which is missing from that state may never have been released. */
const REVISIONS_OF_ERA = 2 ** 32;

export function eraOf(revision: number): number {
  return Math.floor(revision / REVISIONS_OF_ERA);
}

/** The lowest revision of the same era. */
export function firstOfEra(revision: number): number {
  return Math.max(1, eraOf(revision) * REVISIONS_OF_ERA);
}

/** The releases of a recovered state. Undefined if it has no dropped key. Each drop waits for all members, so the lost
 *  state has no releases either then. */
export function releasesAfterRecovery({ bucketKeys, keyReleases }: Keys, incarnation: number): KeyReleases | undefined {
  if (droppedNames({ bucketKeys }).length === 0 && !keyReleases) return undefined;
  const { revision = 0, closed = [] } = keyReleases ?? {};
  // A restored replica starts at `firstOfEra`, which must be lower.
  return { revision: Math.max(incarnation, eraOf(revision) + 1) * REVISIONS_OF_ERA + 1, closed };
}

/** The names that take no writes, because they belonged to an encrypted bucket that was dropped. */
export function droppedNames({ bucketKeys, keyReleases }: Keys): string[] {
  const keys = [...bucketKeys.values()].filter(({ dropped }) => dropped !== undefined);
  return [...keys, ...(keyReleases?.closed ?? [])].map(({ bucket }) => bucket);
}

/** True in steps 2 and 3. */
export function isExpired({ bucketKeys, keyReleases }: Keys, bucket: string): boolean {
  return bucketKeys.get(bucket)?.expired ?? keyReleases?.closed.some((name) => name.bucket === bucket) ?? false;
}

export function hasPlace(key: Readonly<BucketKey> | undefined): boolean {
  return key !== undefined && key.dropped === undefined;
}

export function withPlace({ dropped: _, expired: __, ...key }: Readonly<BucketKey>): BucketKey {
  return key;
}

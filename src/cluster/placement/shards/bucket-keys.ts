import { DEFAULT_KEY } from "../../../core/metadata/default-key.ts";
import { homesOfKey } from "../../../core/metadata/home-commands.ts";
import { EVERYWHERE_NAME, homeOf, isInside, nodesOf } from "../../../core/metadata/homes.ts";
import type { BucketKey } from "../../../core/metadata/schemas.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import type { AgreedKey, AgreedKeys, Agreement } from "../../../replica/encryption/bucket-keys.ts";
import type { Closer } from "../../../storage/close-all.ts";
import type { PlaneApi } from "../../control-plane/api.ts";

// Which nodes need which encryption keys, so that a key is required only where its bucket can be stored.

type Keys = Pick<ControlState, "bucketKeys" | "defaultKey" | "keyReleases">;

/** The default key in the form of a bucket's key; undefined if there is none. */
export function defaultKeyOf({ defaultKey }: Keys): AgreedKey | undefined {
  return defaultKey && { ...defaultKey, bucket: DEFAULT_KEY };
}

/** The committed keys of one home's buckets. A node that holds no shard of a home needs none of its keys, with two exceptions. Every node
 *  applies a destroyed key, because its key file may have the wrapping key, which would still decrypt older backups. Every home needs the
 *  default key, because any home may get a new bucket. */
export function keysNeededIn(state: Keys, home: string): AgreedKey[] {
  const isNeeded = (key: BucketKey): boolean =>
    homesOfKey(key).includes(home) || (key.wrapped === null && home === EVERYWHERE_NAME);
  const defaultKey = defaultKeyOf(state);
  return [...[...state.bucketKeys.values()].filter(isNeeded), ...(defaultKey ? [defaultKey] : [])];
}

/** A view of the control plane that always has the current result of `keysNeededIn`. */
export function keysOf(
  plane: Pick<PlaneApi, "state" | "onChange"> & Pick<Agreement, "keep">,
  home: string,
  closers: Closer[],
): Agreement {
  let cached: (AgreedKeys & { readonly all: Keys }) | null = null;
  return {
    get state() {
      const all = plane.state;
      if (!all) return null;
      if (
        cached?.all.bucketKeys !== all.bucketKeys ||
        cached.all.defaultKey !== all.defaultKey ||
        cached.all.keyReleases !== all.keyReleases
      ) {
        const bucketKeys = new Map(keysNeededIn(all, home).map((key) => [key.bucket, key]));
        cached = { all, bucketKeys, releases: all.keyReleases?.revision ?? 0 };
      }
      return cached;
    },
    keep: () => plane.keep(),
    onChange: (listener) => closers.push(plane.onChange(listener)),
  };
}

/** The homes that need the bucket's key, or would need it. */
function homesOfBucket(state: ControlState, bucket: string): readonly string[] {
  const key = state.bucketKeys.get(bucket);
  return key ? homesOfKey(key) : [homeOf(state, bucket)?.home ?? EVERYWHERE_NAME];
}

/** The nodes whose replicas load the bucket's key, sorted. Null means all nodes. */
export function nodesWithKey(state: ControlState, bucket: string): string[] | null {
  const homes = homesOfBucket(state, bucket);
  if (homes.includes(EVERYWHERE_NAME) || state.bucketKeys.get(bucket)?.wrapped === null) return null;
  return [...new Set(homes.flatMap((home) => state.homes.get(home)?.holders.flatMap(nodesOf) ?? []))].sort();
}

/** The nodes that need the bucket's wrapping key, sorted: any node in a home's regions may become a holder. Null: all nodes. */
export function nodesNeedingKey(state: ControlState, bucket: string): string[] | null {
  const holders = nodesWithKey(state, bucket);
  if (holders === null) return null;
  const homes = homesOfBucket(state, bucket).flatMap((home) => state.homes.get(home) ?? []);
  const inside = [...state.members.values()].filter(({ region }) => homes.some((home) => isInside(home, region)));
  return [...new Set([...holders, ...inside.map(({ id }) => id)])].sort();
}

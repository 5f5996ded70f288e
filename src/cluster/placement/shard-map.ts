import { hashKey } from "../../../crdt/index.ts";
import {
  EVERYWHERE_NAME,
  type Holders,
  type Home,
  type HomeMap,
  homeOf,
  SHARDS_OF_HOME_MAX,
} from "../../core/metadata/homes.ts";
import { groupOf } from "../../core/metadata/key-groups.ts";
import { homeNamed } from "../../core/metadata/resharding.ts";
import { type ControlState, sorted } from "../../core/metadata/state.ts";
import { isMarkKey, shardIndexOfMark } from "../../kernel/device-mark-keys.ts";
import { hashTag, taggedSlotOf } from "../../kernel/hash-tags.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { RowKey } from "../../storage/store.ts";
import { publicHashOf, publicSeedOf } from "./public-hash.ts";

// Pure: hash sharding, from a bucket and a key to their shard. Every node computes the same result from the committed state.

/** One replica of the cluster: a shard of a home, or the data that every node holds. */
export interface Shard {
  /** The id of a generation of the home (core/metadata/generations.ts). */
  readonly home: string;
  /** Counts from 0 in each home. */
  readonly index: number;
  /** `eu.7`: for people, and for the shard's folder. */
  readonly name: string;
  /** No other shard of this cluster ever has this number. */
  readonly number: number;
}

export const EVERYWHERE: Shard = { home: EVERYWHERE_NAME, index: 0, name: EVERYWHERE_NAME, number: 0 };

export interface Hashing {
  readonly sha256: Sha256;
  readonly salt: Uint8Array;
}

export function shardAt({ home, first }: Pick<Home, "home" | "first">, index: number): Shard {
  return { home, index, name: `${home}.${index}`, number: first + index };
}

export function shardsOf(home: Readonly<Home>): Shard[] {
  return home.holders.map((_, index) => shardAt(home, index));
}

/** The shards of all homes, sorted by home. EVERYWHERE is not among them. */
export function allShards({ homes }: HomeMap): Shard[] {
  return sorted(homes).flatMap(shardsOf);
}

/** The shards in which keys of this bucket can be. */
export function shardsOfBucket(map: HomeMap, bucket: string): Shard[] {
  const home = homeOf(map, bucket);
  return home ? shardsOf(home) : [EVERYWHERE];
}

export function shardOfKey(map: HomeMap, hashing: Hashing, key: RowKey): Shard {
  const home = homeOf(map, key.bucket);
  return home ? shardIn(home, hashing, key) : EVERYWHERE;
}

export function shardIn(home: Readonly<Home>, hashing: Hashing, key: RowKey): Shard {
  return shardAt(home, indexIn(home, hashing, key));
}

function indexIn(
  home: Pick<Home, "shards" | "together" | "segment" | "publicHash">,
  { sha256, salt }: Hashing,
  { bucket, key }: RowKey,
): number {
  if (home.shards === 1) return 0;
  if (isMarkKey(key)) return shardIndexOfMark(key) % home.shards;
  const slot = taggedSlotOf(key);
  if (slot !== null) return slot % home.shards;
  const scope = home.together === null ? bucket : "";
  const name = groupOf(home, key);
  if (home.publicHash) return publicHashOf(publicSeedOf(sha256, salt), scope, name) % home.shards;
  // The first four bytes of the secret hash choose a key's partition, so the fifth chooses its shard.
  return ((hashKey(sha256, salt, scope, name)[4] ?? 0) * home.shards) >> 8;
}

/** The number that puts a mark into this key's shard. It stays valid after a resharding, unless the home now uses the secret hash. */
export function markIndexOf(map: HomeMap, hashing: Hashing, key: RowKey): number {
  const home = homeOf(map, key.bucket);
  if (home && home.shards > 1 && !home.publicHash) return indexIn(home, hashing, key);
  return indexIn({ together: null, ...home, shards: SHARDS_OF_HOME_MAX, publicHash: true }, hashing, key);
}

/** The hash tag that puts another record into this key's shard; "" without a home. With the public hash it fits any number of shards. */
export function hashTagOf(map: HomeMap, hashing: Hashing, key: RowKey): string {
  const home = homeOf(map, key.bucket);
  if (!home) return "";
  return hashTag(shardIn(home.publicHash ? { ...home, shards: SHARDS_OF_HOME_MAX } : home, hashing, key).index);
}

/** Undefined if no home has such a shard. */
export function shardNumbered({ homes }: HomeMap, number: number): Shard | undefined {
  if (number === EVERYWHERE.number) return EVERYWHERE;
  for (const home of homes.values()) if (home.holders[number - home.first]) return shardAt(home, number - home.first);
  return undefined;
}

/** `eu.7` also names `eu_1.7` once that is the home's only shard 7. */
export function shardNamed(state: ControlState, name: string): Shard | undefined {
  const [home = "", ...index] = name.split(".");
  const [all, alias] = [allShards(state), [homeNamed(state, home)?.home ?? home, ...index].join(".")];
  return all.find((shard) => shard.name === name) ?? all.find((shard) => shard.name === alias);
}

/** Undefined if the shard's home is not among these: it was removed, or is newer. */
export function holdersOf({ homes }: HomeMap, shard: Shard): Holders | undefined {
  const home = homes.get(shard.home);
  return home?.holders[shard.number - home.first];
}

import { MAX_CHARACTER } from "./max-character.ts";

// Hash tags, as in Redis Cluster: a part of a key that chooses its shard. The object store tags the keys of an object's uploads, parts and
// claims, so that they are in the object's shard. These functions determine where stored data is, so they can never change.

const S3_PREFIX = `${MAX_CHARACTER}s3/`;
const TAGGED = /^[a-z]+\/[0-9a-f]+-([0-9a-f]{2})(?:\/|$)/;

/** @param slot 0 to 255. The shard is the slot modulo the number of shards */
export function hashTag(slot: number): string {
  return `-${slot.toString(16).padStart(2, "0")}`;
}

/** Null if the key has no hash tag. */
export function taggedSlotOf(key: string): number | null {
  const slot = key.startsWith(S3_PREFIX) ? TAGGED.exec(key.slice(S3_PREFIX.length))?.[1] : undefined;
  return slot === undefined ? null : Number.parseInt(slot, 16);
}

/** True if some keys with this prefix may have a hash tag. */
export function mayHaveHashTags(prefix: string): boolean {
  return prefix.startsWith(MAX_CHARACTER);
}

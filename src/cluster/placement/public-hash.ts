import { utf8, Writer } from "../../kernel/bytes.ts";
import { fnv1a, type Sha256 } from "../../kernel/hashing.ts";

// The partitioner for token-aware routing: a seeded hash that clients can compute (client/routes.ts does). It chooses only a key's shard.
// Partitions, digests and tokens keep the secret salt. These functions determine where stored data is, so they can never change.

const seeds = new WeakMap<Uint8Array, number>();

/** The seed that a cluster sends to its clients. Without it, callers with no right on a bucket can't choose keys that hit one shard. It
 *  derives from the salt, so a restored cluster has the same seed. */
export function publicSeedOf(sha256: Sha256, salt: Uint8Array): number {
  let seed = seeds.get(salt);
  if (seed === undefined) {
    const hash = sha256(new Writer().raw(utf8("public seed of shards")).raw(salt).finish());
    seed = new DataView(hash.buffer, hash.byteOffset).getUint32(0);
    seeds.set(salt, seed);
  }
  return seed;
}

/** FNV-1a over scope ‖ 0 ‖ name, and then MurmurHash3's finalizer, because FNV's low bits depend only on the low bits of each byte. */
export function publicHashOf(seed: number, scope: string, name: string): number {
  let hash = fnv1a(utf8(`${scope}\0${name}`), seed);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

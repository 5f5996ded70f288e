// The hash functions of pure code: the type of an injected SHA-256, and a fast non-cryptographic hash.

/** SHA-256. The Env provides it to pure code, which has no access to `crypto`. */
export type Sha256 = (bytes: Uint8Array) => Uint8Array;

/** FNV-1a, a hash of 32 bits. For traces and hash tables, never to identify data. */
export function fnv1a(bytes: Uint8Array, seed = 0x811c9dc5): number {
  let hash = seed;
  for (const byte of bytes) hash = Math.imul(hash ^ byte, 0x01000193);
  return hash >>> 0;
}

/** Mixes two numbers of 32 bits into one, by the last step of MurmurHash3. */
export function mixed(x: number, y: number): number {
  let h = (Math.imul(x, 0x9e3779b1) + y + 1) | 0;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}

import { utf8, Writer } from "../src/kernel/bytes.ts";
import type { Sha256 } from "../src/kernel/hashing.ts";
import { writeDots } from "./dot.ts";
import { writeLiveDots } from "./live-dots.ts";
import type { Row } from "./row.ts";

// Key hashing and additive row digests, the leaves of the Merkle tree. Equal live dots give equal digests (I9).

/** The first 16 bytes of SHA-256(salt ‖ bucket ‖ 0 ‖ key): where a key lives (docs/internals/data.md, Keys and
 *  partitions). */
export function hashKey(sha256: Sha256, salt: Uint8Array, bucket: string, key: string): Uint8Array {
  return new Writer().raw(salt).raw(utf8(bucket)).u8(0).raw(utf8(key)).finishInto(sha256).slice(0, 16);
}

/** The top 32 bits of a key's hash. Partition and leaf are prefixes of it. */
export function slotOf(keyHash: Uint8Array): number {
  return (((keyHash[0] ?? 0) << 24) | ((keyHash[1] ?? 0) << 16) | ((keyHash[2] ?? 0) << 8) | (keyHash[3] ?? 0)) >>> 0;
}

/** The numbers of bits of the slot that choose a partition, then a leaf within it. Together at most 30. */
export interface Layout {
  readonly partitionBits: number;
  readonly leafBits: number;
}

export function partitionOf(slot: number, layout: Layout): number {
  return layout.partitionBits === 0 ? 0 : slot >>> (32 - layout.partitionBits);
}

export function leafOf(slot: number, layout: Layout): number {
  if (layout.leafBits === 0) return 0;
  return (slot >>> (32 - layout.partitionBits - layout.leafBits)) & (2 ** layout.leafBits - 1);
}

/** The slots [from, to) of a leaf, or of a whole partition. */
export function slotsOf(layout: Layout, partition: number, leaf?: number): { from: number; to: number } {
  const partitionSize = 2 ** (32 - layout.partitionBits);
  if (leaf === undefined) return { from: partition * partitionSize, to: (partition + 1) * partitionSize };
  const leafSize = partitionSize / 2 ** layout.leafBits;
  const from = partition * partitionSize + leaf * leafSize;
  return { from, to: from + leafSize };
}

/** 16 bytes that can be added up: a leaf's sum is the sum of its rows' digests mod 2^128. The digest of a row with live
 *  dots has 16 more bytes, which reveal nothing about the first 16. Clients know the record's version by these
 *  (src/db/tokens/etag.ts). */
export type Digest = Uint8Array;

export const DIGEST_BYTES = 16;
export const NO_DIGEST: Digest = new Uint8Array(DIGEST_BYTES);

/** Tags that say which kind of dots a hash covers. */
const LIVE = 1;
const STUBS = 2;

/** The digest that peers compare. It covers the key and its live dots. A dot names its value, so values need no hashing
 *  (I9). The salt is hashed too, because otherwise clients could choose keys whose sums collide. */
export function rowDigest(sha256: Sha256, salt: Uint8Array, keyHash: Uint8Array, row: Row): Digest {
  if (row.cells.size === 0) return NO_DIGEST;
  const out = new Writer().raw(salt).u8(LIVE).raw(keyHash);
  writeLiveDots(out, row);
  return out.finishInto(sha256);
}

/** The same digest as `rowDigest`, from live dots that `writeDots` has encoded. */
export function digestOfDots(sha256: Sha256, salt: Uint8Array, keyHash: Uint8Array, written: Uint8Array): Digest {
  return new Writer().raw(salt).u8(LIVE).raw(keyHash).raw(written).finishInto(sha256);
}

/** The digest that is summed to verify a leaf. It also covers the stubs, because `rowDigest` doesn't change when a stub
 *  is lost. */
export function rowInventory(sha256: Sha256, salt: Uint8Array, keyHash: Uint8Array, row: Row): Digest {
  const live = rowDigest(sha256, salt, keyHash, row);
  if (row.stubs.size === 0) return live;
  const sum = new Uint32Array(4);
  addDigest(sum, 0, live);
  const stubs = new Writer().raw(salt).u8(STUBS).raw(keyHash);
  writeDots(stubs, [...row.stubs.values()]);
  addDigest(sum, 0, stubs.finishInto(sha256));
  return readSum(sum, 0);
}

/** sums[at … at+3] += digest, in four little-endian lanes with carry. */
export function addDigest(sums: Uint32Array, at: number, digest: Digest): void {
  let carry = 0;
  for (let lane = 0; lane < 4; lane++) {
    const total = (sums[at + lane] as number) + readLane(digest, 4 * lane) + carry;
    sums[at + lane] = total;
    carry = total > 0xffffffff ? 1 : 0;
  }
}

// A write makes about ten calls, and creating a DataView for each would cost more than this arithmetic.
function readLane(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8);
  return (low | ((bytes[at + 2] ?? 0) << 16) | ((bytes[at + 3] ?? 0) << 24)) >>> 0;
}

export function readSum(sums: Uint32Array, at: number): Digest {
  const out = new Uint8Array(16);
  for (let i = 0; i < 16; i++) out[i] = (sums[at + (i >> 2)] as number) >>> (8 * (i & 3));
  return out;
}

/** after − before, mod 2^128. */
export function digestDelta(before: Digest, after: Digest): Digest {
  const out = new Uint8Array(16);
  let borrow = 0;
  for (let i = 0; i < 16; i++) {
    const difference = (after[i] as number) - (before[i] as number) - borrow;
    out[i] = difference; // mod 256
    borrow = difference < 0 ? 1 : 0;
  }
  return out;
}

import type { Digest } from "../../../crdt/index.ts";
import { addDigest, digestDelta, NO_DIGEST, readSum } from "../../../crdt/index.ts";
import { assert } from "../../core/kernel/assert.ts";
import { Reader, Writer } from "../../core/kernel/bytes.ts";

// The leaves of the Merkle tree, as additive digests that a commit updates without reading other rows.

/** The digest sums of a partition's leaves. They are derived state: each commit changes them by a difference, and now and then they are
 *  saved, with the log position that they include. They are never rebuilt from rows without a comparison with a peer, because that would
 *  make a loss look right. */
export class MerkleDigests {
  /** What peers compare: sums over live dots. Four numbers (lanes) for each leaf. */
  readonly digests: Uint32Array;
  /** What the leaf check counts: sums that include stubs. */
  readonly inventories: Uint32Array;
  /** Rows with live dots, per leaf. */
  readonly recordCounts: Int32Array;
  /** The log position up to which the saved form includes changes. */
  savedPos = 0;
  changedSinceSave = 0;

  constructor(leaves: number) {
    this.digests = new Uint32Array(4 * leaves);
    this.inventories = new Uint32Array(4 * leaves);
    this.recordCounts = new Int32Array(leaves);
  }

  /** Rows with live dots in all leaves. */
  records = 0;
  /** The sum of all leaves' digests. It is kept because each round of anti-entropy asks for it: to add it up took 10 ms for all
   *  partitions. */
  readonly #total = new Uint32Array(4);

  /** Empties the sums of a leaf that was healed. After that they are those of the rows that are added next. */
  clearLeaf(leaf: number): void {
    addDigest(this.#total, 0, digestDelta(this.digestOf(leaf), NO_DIGEST));
    this.records -= this.recordCounts[leaf] ?? 0;
    this.digests.fill(0, 4 * leaf, 4 * leaf + 4);
    this.inventories.fill(0, 4 * leaf, 4 * leaf + 4);
    this.recordCounts[leaf] = 0;
  }

  add(leaf: number, digestChange: Digest, inventoryChange: Digest, recordDelta: number): void {
    addDigest(this.#total, 0, digestChange);
    addDigest(this.digests, 4 * leaf, digestChange);
    addDigest(this.inventories, 4 * leaf, inventoryChange);
    if (recordDelta !== 0) this.recordCounts[leaf] = (this.recordCounts[leaf] ?? 0) + recordDelta;
    this.records += recordDelta;
    this.changedSinceSave += 1;
  }

  /** Returns a function that takes back everything that changes from now on: for a commit that may find no room. */
  snapshot(): () => void {
    const { records, savedPos, changedSinceSave } = this;
    const pairs = [this.digests, this.inventories, this.#total].map((lanes) => [lanes, lanes.slice()] as const);
    const counts = this.recordCounts.slice();
    return () => {
      for (const [lanes, before] of pairs) lanes.set(before);
      this.recordCounts.set(counts);
      Object.assign(this, { records, savedPos, changedSinceSave });
    };
  }

  digestOf(leaf: number): Digest {
    return readSum(this.digests, 4 * leaf);
  }

  inventoryOf(leaf: number): Digest {
    return readSum(this.inventories, 4 * leaf);
  }

  /** Like `inventoryOf`, for all leaves one after the other. */
  allInventories(): Uint8Array {
    return new Uint8Array(littleEndian(this.inventories));
  }

  /** The sum of all its leaves' digests. */
  total(): Digest {
    return readSum(this.#total, 0);
  }

  encode(): Uint8Array {
    const out = new Writer().uint(this.digests.length);
    for (const values of [this.digests, this.inventories, this.recordCounts]) out.raw(littleEndian(values));
    return out.finish();
  }

  static decode(bytes: Uint8Array, leaves: number): MerkleDigests {
    const input = new Reader(bytes);
    const sums = new MerkleDigests(leaves);
    assert(input.uint() === 4 * leaves, "saved sums have the layout of this cluster");
    const lanes = input.raw(36 * leaves);
    const view = new DataView(lanes.buffer, lanes.byteOffset);
    input.end();
    for (let i = 0; i < 4 * leaves; i++) {
      sums.digests[i] = view.getUint32(4 * i, true);
      sums.inventories[i] = view.getUint32(4 * (4 * leaves + i), true);
    }
    for (let leaf = 0; leaf < leaves; leaf++) {
      const records = view.getInt32(4 * (8 * leaves + leaf), true);
      sums.recordCounts[leaf] = records;
      sums.records += records;
      addDigest(sums.#total, 0, sums.digestOf(leaf));
    }
    return sums;
  }
}

const IS_LITTLE_ENDIAN = new Uint8Array(Uint32Array.of(1).buffer)[0] === 1;

/** The bytes of the lanes as they are saved. If the machine has them in this order, they are not converted: all sums are saved in one
 *  turn of the event loop, and lane by lane that took 65 ms. */
export function littleEndian(lanes: Uint32Array | Int32Array, isOurs = IS_LITTLE_ENDIAN): Uint8Array {
  const bytes = new Uint8Array(lanes.buffer, lanes.byteOffset, lanes.byteLength);
  return isOurs ? bytes : Buffer.from(bytes).swap32();
}

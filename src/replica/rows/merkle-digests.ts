import type { Digest } from "../../../crdt/index.ts";
import { addDigest, digestDelta, NO_DIGEST, readSum } from "../../../crdt/index.ts";
import { assert } from "../../kernel/assert.ts";
import { Reader, Writer } from "../../kernel/bytes.ts";

// The leaves of the Merkle tree, as additive digests that a commit updates without reading other rows.

/** If a larger share of the leaves has changed, all are saved. More: each save repeats more leaves; less: more saves
 *  of all leaves. */
const CHANGED_SHARE_MAX = 1 / 8;

/** The digest sums of a partition's leaves. They are derived state: each commit applies a difference, and they are
 *  saved periodically with the log position that they include. They are never rebuilt from rows without a comparison
 *  with a peer, because that would hide data loss.
 *
 *  A *full save* has all leaves. Later saves have only the leaves that have changed since the full save. The log keeps
 *  every record after the full save, so a start can do without the changed leaves. Therefore a change that is not in the
 *  log, such as a repair, must be committed together with a full save. */
export class MerkleDigests {
  /** What peers compare: sums over live dots. Four numbers (lanes) for each leaf. */
  readonly digests: Uint32Array;
  /** What the leaf check counts: sums that include stubs. */
  readonly inventories: Uint32Array;
  /** Rows with live dots, per leaf. */
  readonly recordCounts: Int32Array;
  /** The log position up to which the saved form includes changes. */
  savedPos = 0;
  /** The log position of the last full save. The partition's later log records must not be removed. */
  fullPos = 0;
  changedSinceSave = 0;
  /** The leaves that have changed since the full save. Null if the next save must be a full one. */
  #changed: Set<number> | null = null;

  constructor(leaves: number) {
    this.digests = new Uint32Array(4 * leaves);
    this.inventories = new Uint32Array(4 * leaves);
    this.recordCounts = new Int32Array(leaves);
  }

  /** Rows with live dots in all leaves. */
  records = 0;
  /** The sum of all leaves' digests. It is cached because each anti-entropy round needs it, and computing it for all
   *  partitions took 10 ms. */
  readonly #total = new Uint32Array(4);

  /** Resets the sums of a repaired leaf. The caller then adds the leaf's rows again. */
  clearLeaf(leaf: number): void {
    addDigest(this.#total, 0, digestDelta(this.digestOf(leaf), NO_DIGEST));
    this.records -= this.recordCounts[leaf] ?? 0;
    this.digests.fill(0, 4 * leaf, 4 * leaf + 4);
    this.inventories.fill(0, 4 * leaf, 4 * leaf + 4);
    this.recordCounts[leaf] = 0;
    this.#changed = null;
  }

  add(leaf: number, digestChange: Digest, inventoryChange: Digest, recordDelta: number): void {
    addDigest(this.#total, 0, digestChange);
    addDigest(this.digests, 4 * leaf, digestChange);
    addDigest(this.inventories, 4 * leaf, inventoryChange);
    if (recordDelta !== 0) this.recordCounts[leaf] = (this.recordCounts[leaf] ?? 0) + recordDelta;
    this.records += recordDelta;
    this.changedSinceSave += 1;
    if (this.#changed && this.#changed.add(leaf).size > CHANGED_SHARE_MAX * this.recordCounts.length)
      this.#changed = null;
  }

  /** To be called once a full save is durable, with all changes up to this log position. */
  noteSaved(pos: number): void {
    this.fullPos = pos;
    this.#changed = new Set();
    this.noteChangedSaved(pos);
  }

  /** Like `noteSaved`, for the result of `encodeChanged`. */
  noteChangedSaved(pos: number): void {
    this.savedPos = pos;
    this.changedSinceSave = 0;
  }

  /** Makes a full save due, because the log no longer has all records after the last one. */
  requireFullSave(): void {
    this.#changed = null;
    this.changedSinceSave += 1;
  }

  /** Returns a function that rolls back all later changes, for a commit that may run out of disk space. */
  snapshot(): () => void {
    const { records, changedSinceSave } = this;
    const pairs = [this.digests, this.inventories, this.#total].map((lanes) => [lanes, lanes.slice()] as const);
    const counts = this.recordCounts.slice();
    return () => {
      for (const [lanes, saved] of pairs) lanes.set(saved);
      this.recordCounts.set(counts);
      Object.assign(this, { records, changedSinceSave });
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

  /** The position of the full save, and then the number and the sums of each leaf that has changed since. Null if a full
   *  save is needed.
   *  @param pos the log position that the sums include */
  encodeChanged(pos: number): Uint8Array | null {
    if (!this.#changed || pos <= this.fullPos) return null;
    const out = new Writer().uint(this.fullPos);
    for (const leaf of this.#changed) {
      out.uint(leaf).raw(this.digestOf(leaf)).raw(this.inventoryOf(leaf));
      out.uint((this.recordCounts[leaf] ?? 0) >>> 0);
    }
    return out.finish();
  }

  /** Applies the result of `encodeChanged(pos)` to the full save that was just loaded, unless it belongs to another one.
   *  The position identifies the full save: after changed leaves at 12 on top of a full save at 10, every later full
   *  save is at 12 or above. */
  loadChanged(pos: number, bytes: Uint8Array): void {
    const input = new Reader(bytes);
    if (!this.#changed || input.uint() !== this.fullPos) return;
    while (input.left > 0) {
      const leaf = input.uint();
      assert(leaf < this.recordCounts.length, "saved leaves have the layout of this cluster");
      const digestChange = digestDelta(this.digestOf(leaf), input.raw(NO_DIGEST.length));
      const inventoryChange = digestDelta(this.inventoryOf(leaf), input.raw(NO_DIGEST.length));
      this.add(leaf, digestChange, inventoryChange, (input.uint() | 0) - (this.recordCounts[leaf] ?? 0));
    }
    this.noteChangedSaved(pos);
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

/** The lanes as bytes, in the saved byte order. A little-endian machine needs no conversion. That matters because all
 *  sums are saved in one turn of the event loop, and converting lane by lane took 65 ms. */
export function littleEndian(lanes: Uint32Array | Int32Array, isNativeOrder = IS_LITTLE_ENDIAN): Uint8Array {
  const bytes = new Uint8Array(lanes.buffer, lanes.byteOffset, lanes.byteLength);
  return isNativeOrder ? bytes : Buffer.from(bytes).swap32();
}

import { mixed } from "../../src/kernel/hashing.ts";
import type { ActorId } from "../../src/kernel/ids.ts";

// The digest of a version vector: a sum of the hashes of its entries, so that changing one entry costs one hash. It is
// part of the wire format and of tokens.

export const VECTOR_DIGEST_BYTES = 8;

export function hashOfActor(actor: ActorId): [number, number] {
  let low = 0x811c9dc5;
  let high = 0x2545f491;
  for (let i = 0; i < actor.length; i++) {
    low = Math.imul(low ^ actor.charCodeAt(i), 0x01000193);
    high = mixed(high, actor.charCodeAt(i));
  }
  return [low >>> 0, high];
}

/** A sum of 64 bits. It detects accidental differences, not forgery: only members and signed tokens carry it. */
export class VectorDigest {
  #low = 0;
  #high = 0;

  /** The inverse of `bytes`. */
  static from(bytes: Uint8Array): VectorDigest {
    const digest = new VectorDigest();
    const view = new DataView(bytes.buffer, bytes.byteOffset, VECTOR_DIGEST_BYTES);
    digest.#low = view.getInt32(0, true);
    digest.#high = view.getInt32(4, true);
    return digest;
  }

  /** Adds an entry, given by the two halves of its actor's hash, or takes it out again. A seq of 0 is no entry. */
  add(actorLow: number, actorHigh: number, seq: number, sign: 1 | -1 = 1): void {
    if (seq === 0) return;
    const seqLow = seq >>> 0;
    const seqHigh = Math.floor(seq / 2 ** 32);
    const low = mixed(mixed(actorLow, seqHigh), seqLow);
    this.#low = (this.#low + sign * low) | 0;
    this.#high = (this.#high + sign * mixed(mixed(seqLow, actorHigh), low)) | 0;
  }

  addSum(other: VectorDigest): void {
    this.#low = (this.#low + other.#low) | 0;
    this.#high = (this.#high + other.#high) | 0;
  }

  get words(): readonly [number, number] {
    return [this.#low >>> 0, this.#high >>> 0];
  }

  bytes(): Uint8Array {
    const bytes = new Uint8Array(VECTOR_DIGEST_BYTES);
    for (let i = 0; i < 4; i++) {
      bytes[i] = this.#low >>> (8 * i);
      bytes[4 + i] = this.#high >>> (8 * i);
    }
    return bytes;
  }
}

// The values that clients write. Each consists of slices of one random text, so that making, sending and remembering
// a value copies nothing.

import { createHash } from "node:crypto";
import { crc32 } from "node:zlib";
import type { Rng } from "../../../src/kernel/rng.ts";

export const KIB: number = 2 ** 10;
export const MIB: number = 2 ** 20;
/** The default of `limits.value_bytes`, and the largest message of pub/sub. */
export const VALUE_BYTES_MAX: number = MIB;

export type Value = readonly Buffer[];

/** Only letters, because Redis stores a number as a counter. */
const TEXT = createHash("shake256", { outputLength: 8 * MIB }).digest();
for (let i = 0; i < TEXT.length; i++) TEXT[i] = 65 + ((TEXT[i] ?? 0) & 32) + ((TEXT[i] ?? 0) % 26);
/** Smaller than a chunk of a file, so that no two files share a chunk. */
const SLICE_BYTES = 256 * KIB;

export function textValue(rng: Rng, bytes: number): Value {
  return Array.from({ length: Math.ceil(bytes / SLICE_BYTES) }, (_, i) => {
    const start = rng.below(TEXT.length - SLICE_BYTES);
    return TEXT.subarray(start, start + Math.min(SLICE_BYTES, bytes - i * SLICE_BYTES));
  });
}

/** JSON of exactly this size: a string, or a digit if there is no room for quotes. */
export function jsonValue(rng: Rng, bytes: number): Value {
  return bytes === 1 ? joined(String(rng.below(10))) : joined('"', textValue(rng, bytes - 2), '"');
}

export function joined(...parts: readonly (string | Value)[]): Value {
  return parts.flatMap((part): Value => (typeof part === "string" ? [Buffer.from(part)] : part));
}

export const sizeOf = (value: Value): number => value.reduce((sum, { length }) => sum + length, 0);

export function formatBytes(bytes: number): string {
  return bytes % MIB === 0 ? `${bytes / MIB} MiB` : `${bytes.toLocaleString("en")} B`;
}

/** The size and checksum of bytes that arrive in pieces. */
export class Fingerprint {
  #bytes = 0;
  #checksum = 0;

  add(...pieces: Value): this {
    for (const piece of pieces) {
      this.#bytes += piece.length;
      this.#checksum = crc32(piece, this.#checksum);
    }
    return this;
  }

  toString(): string {
    return `${this.#bytes} bytes with CRC ${this.#checksum.toString(16)}`;
  }
}

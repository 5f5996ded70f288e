import { crc32 } from "node:zlib";
import { assert } from "../core/kernel/assert.ts";
import { EMPTY_BYTES } from "../core/kernel/bytes.ts";
import { DamagedError } from "./store-errors.ts";

// End-to-end checksums, against silent corruption by the disk.

// Each row of each table, and each Raft record, ends in a "sealed" column: 4 bytes of CRC-32 (little-endian), then the body. The CRC covers
// the body and everything that stands beside it. So no change is overlooked, nor a body that stands in the wrong place.
export const CHECKSUM_BYTES = 4;

const MAX_FIELDS = 16;

/** What most rows check fits in here. It is copied together first: five calls into zlib for each took a twentieth of a PUT. */
const small = Buffer.alloc(2_048);
/** Its first n bytes, for each n that was needed. */
const firstBytes: (Buffer | undefined)[] = Array.from({ length: small.length + 1 });

/** CRC-32 over the fields of a row in this order: numbers and all lengths, then texts, then bytes. */
export function checksum(fields: readonly (number | string)[], ...parts: readonly Uint8Array[]): number {
  assert(fields.length + parts.length <= MAX_FIELDS, "a row has at most 16 checked fields");
  let at = 0;
  let left = small.length - 8 * MAX_FIELDS;
  for (const field of fields) {
    at = small.writeDoubleLE(typeof field === "number" ? field : field.length, at);
    if (typeof field === "string") left -= 3 * field.length;
  }
  for (const part of parts) {
    at = small.writeDoubleLE(part.length, at);
    left -= part.length;
  }
  if (left < 0) return inPieces(crc32(first(at)), fields, parts);
  for (const field of fields) if (typeof field === "string") at = putText(field, at);
  for (const part of parts) {
    small.set(part, at);
    at += part.length;
  }
  return crc32(first(at));
}

function first(sizeBytes: number): Buffer {
  firstBytes[sizeBytes] ??= small.subarray(0, sizeBytes);
  return firstBytes[sizeBytes] as Buffer;
}

function putText(text: string, start: number): number {
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit >= 128) return start + small.write(text, start);
    small[start + i] = unit;
  }
  return start + text.length;
}

function inPieces(above: number, fields: readonly (number | string)[], parts: readonly Uint8Array[]): number {
  let crc = above;
  // zlib takes no bytes at no address for "begin anew", and an empty Buffer may have no address.
  for (const field of fields) if (typeof field === "string" && field !== "") crc = crc32(field, crc);
  for (const part of parts) if (part.length > 0) crc = crc32(part, crc);
  return crc;
}

/** The sealed column of a row without a body: only its checksum. */
export function checksumWithoutBody(fields: readonly (number | string)[]): number {
  return checksum(fields, EMPTY_BYTES);
}

/** Returns the body of a sealed column, or null if its checksum does not hold. */
export function verifiedBody(
  sealed: Uint8Array,
  fields: readonly (number | string)[],
  ...parts: Uint8Array[]
): Uint8Array | null {
  if (sealed.length < CHECKSUM_BYTES) return null;
  // A plain view: Buffer's own `slice` would not copy as a Uint8Array's does.
  const body = new Uint8Array(sealed.buffer, sealed.byteOffset + CHECKSUM_BYTES, sealed.length - CHECKSUM_BYTES);
  const crc = new DataView(sealed.buffer, sealed.byteOffset, CHECKSUM_BYTES).getUint32(0, true);
  return checksum(fields, ...parts, body) === crc ? body : null;
}

/** Does the same as `verifiedBody` for data that a node can't do without, and throws DamagedError. `what` names the row in the error. */
export function verifiedBodyOrThrow(
  what: string,
  sealed: Uint8Array,
  fields: readonly (number | string)[],
  ...parts: Uint8Array[]
): Uint8Array {
  const body = verifiedBody(sealed, fields, ...parts);
  if (!body) throw new DamagedError(`${what} is damaged on disk: its checksum does not hold`);
  return body;
}

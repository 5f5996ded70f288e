import { crc32 } from "node:zlib";
import { assert } from "../kernel/assert.ts";
import { EMPTY_BYTES } from "../kernel/bytes.ts";
import { DamagedError } from "./store-errors.ts";

// End-to-end checksums, against silent corruption by the disk.

// Each row of each table, and each Raft record, ends in a checksummed column, stored as `sealed`: 4 bytes of CRC-32
// (little-endian), then the body. The CRC covers the body and all other columns of the row, so it detects both a
// changed byte and a body that is stored in the wrong row.
export const CHECKSUM_BYTES = 4;

const MAX_FIELDS = 16;

/** Scratch buffer for the checked data of most rows. Copying into it allows one zlib call: five calls per row took 5% of a PUT. */
const scratch = Buffer.alloc(2_048);
/** Cached views of the first n bytes of the scratch buffer, indexed by n. */
const prefixViews: (Buffer | undefined)[] = Array.from({ length: scratch.length + 1 });

/** CRC-32 over the fields of a row in this order: numbers and all lengths, then texts, then bytes. */
export function checksum(fields: readonly (number | string)[], ...parts: readonly Uint8Array[]): number {
  assert(fields.length + parts.length <= MAX_FIELDS, "a row has at most 16 checked fields");
  let at = 0;
  let left = scratch.length - 8 * MAX_FIELDS;
  for (const field of fields) {
    at = scratch.writeDoubleLE(typeof field === "number" ? field : field.length, at);
    if (typeof field === "string") left -= 3 * field.length;
  }
  for (const part of parts) {
    at = scratch.writeDoubleLE(part.length, at);
    left -= part.length;
  }
  if (left < 0) return checksumPiecewise(crc32(scratchPrefix(at)), fields, parts);
  for (const field of fields) if (typeof field === "string") at = putText(field, at);
  for (const part of parts) {
    scratch.set(part, at);
    at += part.length;
  }
  return crc32(scratchPrefix(at));
}

function scratchPrefix(sizeBytes: number): Buffer {
  prefixViews[sizeBytes] ??= scratch.subarray(0, sizeBytes);
  return prefixViews[sizeBytes] as Buffer;
}

function putText(text: string, start: number): number {
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit >= 128) return start + scratch.write(text, start);
    scratch[start + i] = unit;
  }
  return start + text.length;
}

function checksumPiecewise(
  initialCrc: number,
  fields: readonly (number | string)[],
  parts: readonly Uint8Array[],
): number {
  let crc = initialCrc;
  // zlib treats a null pointer as "reset the CRC", and an empty Buffer may have a null pointer.
  for (const field of fields) if (typeof field === "string" && field !== "") crc = crc32(field, crc);
  for (const part of parts) if (part.length > 0) crc = crc32(part, crc);
  return crc;
}

/** The checksummed column of a row without a body: only its checksum. */
export function checksumWithoutBody(fields: readonly (number | string)[]): number {
  return checksum(fields, EMPTY_BYTES);
}

/** Returns the body of a checksummed column, or null if its checksum does not match. */
export function verifiedBody(
  checksummed: Uint8Array,
  fields: readonly (number | string)[],
  ...parts: Uint8Array[]
): Uint8Array | null {
  if (checksummed.length < CHECKSUM_BYTES) return null;
  // A plain view: Buffer's own `slice` would not copy as a Uint8Array's does.
  const body = new Uint8Array(
    checksummed.buffer,
    checksummed.byteOffset + CHECKSUM_BYTES,
    checksummed.length - CHECKSUM_BYTES,
  );
  const crc = new DataView(checksummed.buffer, checksummed.byteOffset, CHECKSUM_BYTES).getUint32(0, true);
  return checksum(fields, ...parts, body) === crc ? body : null;
}

/** Like `verifiedBody`, but throws DamagedError. For data that a node can't run without. `what` names the row in the error. */
export function verifiedBodyOrThrow(
  what: string,
  checksummed: Uint8Array,
  fields: readonly (number | string)[],
  ...parts: Uint8Array[]
): Uint8Array {
  const body = verifiedBody(checksummed, fields, ...parts);
  if (!body) throw new DamagedError(`${what} is damaged on disk: its checksum does not match`);
  return body;
}

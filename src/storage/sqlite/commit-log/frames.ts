import { checksum } from "../../checksum.ts";

// The format of the commit log: checksummed frames, so that recovery can distinguish a torn last write from damage (I13).
//
// A frame is one write: the segment's secret (6 bytes), the length of the entries (4), their checksum (4), the entries. The checksum
// covers the secret and the frame's offset too, so no value that a client has stored can pass for a frame.
// An entry is its kind (1 byte), its stream (6), its seq (6), the length of its payload (4), the payload. All numbers are little-endian.

/** The length of secrets, stream ids and seqs: the most that fits a safe integer. */
export const ID_BYTES = 6;
const FRAME_HEAD_BYTES = ID_BYTES + 4 + 4;
const ENTRY_HEAD_BYTES = 1 + 2 * ID_BYTES + 4;

const KINDS = ["commit", "declaration"] as const;

export interface LogEntry {
  /** A declaration says that a stream exists and which seq it has reached. Its payload is the folder of the stream's store. */
  readonly kind: (typeof KINDS)[number];
  readonly stream: number;
  readonly seq: number;
  readonly payload: Buffer;
}

/** @param scratch a reusable buffer, which holds the frame if it fits */
export function encodeFrame(entries: readonly LogEntry[], secret: number, offset: number, scratch: Buffer): Buffer {
  const length = entries.reduce((sum, { payload }) => sum + ENTRY_HEAD_BYTES + payload.length, FRAME_HEAD_BYTES);
  const frame = length <= scratch.length ? scratch.subarray(0, length) : Buffer.allocUnsafe(length);
  let at = FRAME_HEAD_BYTES;
  for (const { kind, stream, seq, payload } of entries) {
    at = frame.writeUInt8(KINDS.indexOf(kind), at);
    at = frame.writeUIntLE(stream, at, ID_BYTES);
    at = frame.writeUIntLE(seq, at, ID_BYTES);
    at = frame.writeUInt32LE(payload.length, at);
    frame.set(payload, at);
    at += payload.length;
  }
  frame.writeUIntLE(secret, 0, ID_BYTES);
  frame.writeUInt32LE(length - FRAME_HEAD_BYTES, ID_BYTES);
  frame.writeUInt32LE(checksum([secret, offset], frame.subarray(FRAME_HEAD_BYTES)), ID_BYTES + 4);
  return frame;
}

/** Returns the entries of a segment up to its first bad frame. Frames are written one at a time, so only the last can be torn:
 *  `damagedAt` is the offset of a bad frame that is followed by a valid frame, and null otherwise.
 *  @param isTruncated the file has lost its end, so a bad last frame is damage, too */
export function decodeFrames(
  bytes: Buffer,
  secret: number,
  isTruncated = false,
): { entries: LogEntry[]; damagedAt: number | null } {
  const entries: LogEntry[] = [];
  let end = 0;
  for (let body = bodyAt(bytes, end, secret); body; body = bodyAt(bytes, end, secret)) {
    for (const entry of entriesIn(body)) entries.push(entry);
    end += FRAME_HEAD_BYTES + body.length;
  }
  if (isTruncated && bytes.subarray(end).some((byte) => byte !== 0)) return { entries, damagedAt: end };
  const start = Buffer.alloc(ID_BYTES);
  start.writeUIntLE(secret, 0, ID_BYTES);
  for (let at = bytes.indexOf(start, end + 1); at >= 0; at = bytes.indexOf(start, at + 1))
    if (bodyAt(bytes, at, secret)) return { entries, damagedAt: end };
  return { entries, damagedAt: null };
}

/** Null unless a valid frame begins at this offset. */
function bodyAt(bytes: Buffer, offset: number, secret: number): Buffer | null {
  const start = offset + FRAME_HEAD_BYTES;
  if (start > bytes.length || bytes.readUIntLE(offset, ID_BYTES) !== secret) return null;
  const end = start + bytes.readUInt32LE(offset + ID_BYTES);
  if (end > bytes.length) return null;
  const body = bytes.subarray(start, end);
  return checksum([secret, offset], body) === bytes.readUInt32LE(offset + ID_BYTES + 4) ? body : null;
}

function* entriesIn(body: Buffer): Generator<LogEntry> {
  for (let at = 0; at < body.length;) {
    const start = at + ENTRY_HEAD_BYTES;
    const end = start + body.readUInt32LE(start - 4);
    yield {
      kind: KINDS[body.readUInt8(at)] as LogEntry["kind"],
      stream: body.readUIntLE(at + 1, ID_BYTES),
      seq: body.readUIntLE(at + 1 + ID_BYTES, ID_BYTES),
      payload: body.subarray(start, end),
    };
    at = end;
  }
}

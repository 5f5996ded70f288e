import { Packr } from "msgpackr";
import { EMPTY_BYTES } from "../../../kernel/bytes.ts";
import type { ActorId } from "../../../kernel/ids.ts";
import { pack } from "../../message-pack.ts";
import type { Commit, RowKey } from "../../store.ts";
import { type ActorNumbers, recordBytesMax, spansOf, VECTOR_BYTES, writeRecords, writeVectors } from "../log-codec.ts";

// Encodes a commit for the commit log. The memtable keeps the same bytes, so that unflushed rows cost the garbage collector nothing.
//
// A payload begins with the lengths of its rows, log records and vectors (32 bits each), followed by these three sections. Any remaining
// bytes are the rest of the commit, in MessagePack. A row is its slot, the lengths of its key and body (32 bits each), a byte of flags, the
// key and the body. If its bucket differs from the previous row's, the bucket's length (32 bits) and name come next.

const HEAD_BYTES = 3 * 4;
const ROW_HEAD_BYTES = 3 * 4 + 1;
const CONFLICT = 1;
const DELETED = 2;
const OTHER_BUCKET = 4;

const packr = new Packr({ useRecords: false, mapsAsObjects: true, encodeUndefinedAsNil: true });

/** The parts that most commits don't have. */
export interface CommitRest extends Omit<Commit, "rows" | "log" | "vectors"> {
  /** Actors that no earlier commit has numbered, in the order of their numbers. */
  readonly actors: readonly ActorId[];
}

export interface EncodedCommit {
  readonly payload: Buffer;
  readonly rows: readonly (RowKey & { readonly slot: number; readonly conflict: boolean })[];
  /** Where each row begins in the payload. */
  readonly rowOffsets: readonly number[];
  /** In the format of log-codec.ts, like the vectors. */
  readonly log: Uint8Array;
  readonly vectors: Uint8Array;
  readonly logRecords: number;
  /** The bytes of the records' bodies. */
  readonly logBytes: number;
  /** 0 without a record. */
  readonly lastPos: number;
  readonly rest: CommitRest | null;
}

export function encodeCommit(commit: Commit, numbers: ActorNumbers, actors: readonly ActorId[]): EncodedCommit {
  const { rows, log, vectors } = commit;
  const rest = packRest(commit, actors);
  const payload = Buffer.allocUnsafe(
    HEAD_BYTES + rowBytes(rows) + recordBytesMax(log) + VECTOR_BYTES * vectors.length + rest.length,
  );
  const rowOffsets: number[] = [];
  const logAt = writeRows(payload, rows, rowOffsets);
  const vectorsAt = writeRecords(payload, logAt, log, numbers);
  const restAt = writeVectors(payload, vectorsAt, vectors, numbers);
  payload.set(rest, restAt);
  payload.writeUInt32LE(logAt - HEAD_BYTES, 0);
  payload.writeUInt32LE(vectorsAt - logAt, 4);
  payload.writeUInt32LE(restAt - vectorsAt, 8);
  const used = payload.subarray(0, restAt + rest.length);
  return {
    payload: used,
    rows,
    rowOffsets,
    log: viewOf(used, logAt, vectorsAt),
    vectors: viewOf(used, vectorsAt, restAt),
    logRecords: log.length,
    logBytes: log.reduce((sum, { body }) => sum + body.length, 0),
    lastPos: log.at(-1)?.pos ?? 0,
    rest: unpackRest(used, restAt),
  };
}

/** @param payload its checksum must have been verified */
export function decodeCommit(payload: Buffer): EncodedCommit {
  const logAt = HEAD_BYTES + payload.readUInt32LE(0);
  const vectorsAt = logAt + payload.readUInt32LE(4);
  const restAt = vectorsAt + payload.readUInt32LE(8);
  const rows: EncodedCommit["rows"][number][] = [];
  const rowOffsets: number[] = [];
  for (let at = HEAD_BYTES, bucket = ""; at < logAt;) {
    const { slot, conflict, key, body } = rowAt(payload, at);
    const text = keyAt(payload, at);
    const hasBucket = (payload.readUInt8(at + 12) & OTHER_BUCKET) !== 0;
    rowOffsets.push(at);
    at += ROW_HEAD_BYTES + key.length + (body?.length ?? 0);
    if (hasBucket) {
      const end = at + 4 + payload.readUInt32LE(at);
      bucket = payload.toString("utf8", at + 4, end);
      at = end;
    }
    rows.push({ bucket, key: text, slot, conflict });
  }
  const log = viewOf(payload, logAt, vectorsAt);
  const records = spansOf(log);
  return {
    payload,
    rows,
    rowOffsets,
    log,
    vectors: viewOf(payload, vectorsAt, restAt),
    logRecords: records.length,
    logBytes: records.reduce((sum, { bodyAt, end }) => sum + end - bodyAt, 0),
    lastPos: records.at(-1)?.pos ?? 0,
    rest: unpackRest(payload, restAt),
  };
}

/** A row whose key and body are views of a payload. */
export interface EncodedRow {
  readonly slot: number;
  readonly conflict: boolean;
  readonly key: Uint8Array;
  /** Null if the row is deleted. */
  readonly body: Uint8Array | null;
}

export function rowAt(payload: Buffer, at: number): EncodedRow {
  const flags = payload[at + 12] as number;
  const bodyAt = at + ROW_HEAD_BYTES + payload.readUInt32LE(at + 4);
  return {
    slot: payload.readUInt32LE(at),
    conflict: (flags & CONFLICT) !== 0,
    key: viewOf(payload, at + ROW_HEAD_BYTES, bodyAt),
    body: flags & DELETED ? null : viewOf(payload, bodyAt, bodyAt + payload.readUInt32LE(at + 8)),
  };
}

export function keyAt(payload: Buffer, at: number): string {
  return payload.toString("utf8", at + ROW_HEAD_BYTES, at + ROW_HEAD_BYTES + keyLengthAt(payload, at));
}

export function keyLengthAt(payload: Buffer, at: number): number {
  return payload.readUInt32LE(at + 4);
}

/** 0 beyond the key's end. */
export function keyByteAt(payload: Buffer, at: number, index: number): number {
  return index < keyLengthAt(payload, at) ? (payload[at + ROW_HEAD_BYTES + index] as number) : 0;
}

function rowBytes(rows: Commit["rows"]): number {
  let bytes = 0;
  let last: string | undefined;
  for (const { bucket, key, body } of rows) {
    bytes += ROW_HEAD_BYTES + Buffer.byteLength(key) + (body?.length ?? 0);
    if (bucket !== last) bytes += 4 + Buffer.byteLength(bucket);
    last = bucket;
  }
  return bytes;
}

/** Returns the position after the last row. */
function writeRows(out: Buffer, rows: Commit["rows"], offsets: number[]): number {
  let at = HEAD_BYTES;
  let last: string | undefined;
  for (const { bucket, key, slot, conflict, body } of rows) {
    offsets.push(at);
    const keyBytes = out.write(key, at + ROW_HEAD_BYTES);
    at = out.writeUInt32LE(slot, at);
    at = out.writeUInt32LE(keyBytes, at);
    at = out.writeUInt32LE(body?.length ?? 0, at);
    out[at] = (conflict ? CONFLICT : 0) | (body ? 0 : DELETED) | (bucket === last ? 0 : OTHER_BUCKET);
    at += 1 + keyBytes;
    if (body) out.set(body, at);
    at += body?.length ?? 0;
    if (bucket === last) continue;
    const bucketBytes = out.write(bucket, at + 4);
    at = out.writeUInt32LE(bucketBytes, at) + bucketBytes;
    last = bucket;
  }
  return at;
}

/** The result is valid only until the next message is packed. */
function packRest(commit: Commit, actors: readonly ActorId[]): Uint8Array {
  const { cutLog, floors, acks, sums, damaged, deletions, journal, openings, settings } = commit;
  const { dropLog, forgetBeforeMs, packed, changedLeaves } = commit;
  const lists = { actors, cutLog, floors, acks, sums, damaged, deletions, journal, openings, settings };
  const hasMore = dropLog || forgetBeforeMs || packed || changedLeaves;
  if (!hasMore && Object.values(lists).every(({ length }) => length === 0)) return EMPTY_BYTES;
  const more = { ...(dropLog && { dropLog }), ...(forgetBeforeMs && { forgetBeforeMs }), ...(packed && { packed }) };
  return pack(packr, { ...lists, ...more, ...(changedLeaves && { changedLeaves }) });
}

function unpackRest(payload: Buffer, restAt: number): CommitRest | null {
  return restAt < payload.length ? (packr.unpack(payload.subarray(restAt)) as CommitRest) : null;
}

/** A plain view: Buffer's own `slice` would not copy as a Uint8Array's does. */
function viewOf({ buffer, byteOffset }: Buffer, from: number, to: number): Uint8Array {
  return new Uint8Array(buffer, byteOffset + from, to - from);
}

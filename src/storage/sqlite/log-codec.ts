import { assert, present } from "../../kernel/assert.ts";
import type { ActorId } from "../../kernel/ids.ts";
import { DELTA_BYTES } from "../check-commit.ts";
import type { LogRecord, VectorEntry } from "../store.ts";

// The binary encoding of log records and vectors, many in one blob, because a SQL row for each costs too much.

/** Actor names by their numbers in the file. */
export type ActorNames = ReadonlyMap<number, ActorId>;
export type ActorNumbers = ReadonlyMap<ActorId, number>;

// A record: pos, first, last, atMs (doubles); slot, partition, actor, length of the body (32 bits each); flags; the change
// of its leaf's digest, then the change of its inventory if that differs; the body. All little-endian.
const HEAD_BYTES = 4 * 8 + 4 * 4 + 1 + DELTA_BYTES;
const FLAGS_AT = HEAD_BYTES - DELTA_BYTES - 1;
const AWAITS = 1;
const OTHER_INVENTORY = 2;
/** The higher bits of the flags hold recordDelta + 1. */
const RECORD_DELTA_SHIFT = 2;

/** Encodes records one after another, into a new buffer. */
export function encodeRecords(records: readonly LogRecord[], numbers: ActorNumbers): Buffer {
  const bytes = Buffer.allocUnsafe(recordBytesMax(records));
  return bytes.subarray(0, writeRecords(bytes, 0, records, numbers));
}

export function recordBytesMax(records: readonly LogRecord[]): number {
  return records.reduce((sum, { body }) => sum + HEAD_BYTES + DELTA_BYTES + body.length, 0);
}

/** Returns the position after the last record. */
export function writeRecords(out: Buffer, start: number, records: readonly LogRecord[], numbers: ActorNumbers): number {
  let at = start;
  for (const record of records) at = writeRecord(out, at, record, numberOf(record.actor, numbers));
  return at;
}

function writeRecord(out: Buffer, start: number, record: LogRecord, actor: number): number {
  const { digestDelta, inventoryDelta, body } = record;
  const hasOther = inventoryDelta !== digestDelta && Buffer.compare(inventoryDelta, digestDelta) !== 0;
  let at = out.writeDoubleLE(record.pos, start);
  at = out.writeDoubleLE(record.first, at);
  at = out.writeDoubleLE(record.last, at);
  at = out.writeDoubleLE(record.atMs, at);
  at = out.writeUInt32LE(record.slot, at);
  at = out.writeUInt32LE(record.partition, at);
  at = out.writeUInt32LE(actor, at);
  at = out.writeUInt32LE(body.length, at);
  const flags = (record.awaits ? AWAITS : 0) | (hasOther ? OTHER_INVENTORY : 0);
  at = out.writeUInt8(flags | ((record.recordDelta + 1) << RECORD_DELTA_SHIFT), at);
  out.set(digestDelta, at);
  at += DELTA_BYTES;
  if (hasOther) {
    out.set(inventoryDelta, at);
    at += DELTA_BYTES;
  }
  out.set(body, at);
  return at + body.length;
}

/** The location of an encoded record in a buffer, with the fields that are needed to sort records. */
export interface RecordSpan {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly bodyAt: number;
  readonly end: number;
  readonly pos: number;
  readonly partition: number;
  /** The actor's number in the file. */
  readonly actor: number;
  readonly first: number;
  readonly last: number;
  readonly awaits: boolean;
}

/** Selects the records of one actor in one partition with `last` >= `fromSeq`. */
export interface RecordFilter {
  readonly partition: number;
  readonly actor: number;
  readonly fromSeq: number;
}

/** Locates the records in bytes whose checksum was verified. Only Starling can have written them, so malformed data throws InternalError.
 *  @param only selects records; the others are skipped without allocating an object */
export function spansOf(bytes: Uint8Array, only?: RecordFilter): RecordSpan[] {
  const view = viewOf(bytes);
  const spans: RecordSpan[] = [];
  for (let start = 0; start < bytes.length;) {
    assert(start + HEAD_BYTES <= bytes.length, MALFORMED);
    const flags = view.getUint8(start + FLAGS_AT);
    const bodyAt = start + HEAD_BYTES + (flags & OTHER_INVENTORY ? DELTA_BYTES : 0);
    const end = bodyAt + view.getUint32(start + 44, true);
    assert(end <= bytes.length && flags >> RECORD_DELTA_SHIFT <= 2, MALFORMED);
    const partition = view.getUint32(start + 36, true);
    const actor = view.getUint32(start + 40, true);
    const last = view.getFloat64(start + 16, true);
    if (!only || (partition === only.partition && actor === only.actor && last >= only.fromSeq)) {
      const pos = view.getFloat64(start, true);
      const first = view.getFloat64(start + 8, true);
      spans.push({ bytes, start, bodyAt, end, pos, partition, actor, first, last, awaits: (flags & AWAITS) !== 0 });
    }
    start = end;
  }
  return spans;
}

/** Decodes a record. Its body is a view of the same bytes. */
export function recordIn(span: RecordSpan, names: ActorNames): LogRecord {
  const { bytes, start, bodyAt, end, pos, partition, first, last, awaits } = span;
  const view = viewOf(bytes);
  const deltaAt = start + HEAD_BYTES - DELTA_BYTES;
  const digestDelta = bytes.slice(deltaAt, deltaAt + DELTA_BYTES);
  return {
    pos,
    partition,
    actor: nameOf(span.actor, names),
    first,
    last,
    body: bytes.subarray(bodyAt, end),
    atMs: view.getFloat64(start + 24, true),
    slot: view.getUint32(start + 32, true),
    digestDelta,
    inventoryDelta: bodyAt - start > HEAD_BYTES ? bytes.slice(bodyAt - DELTA_BYTES, bodyAt) : digestDelta,
    recordDelta: (view.getUint8(start + FLAGS_AT) >> RECORD_DELTA_SHIFT) - 1,
    awaits,
  };
}

export function decodeRecords(bytes: Uint8Array, names: ActorNames): LogRecord[] {
  return spansOf(bytes).map((span) => recordIn(span, names));
}

function viewOf({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length);
}

const MALFORMED = "a log with a valid checksum is well-formed";

export const VECTOR_BYTES = 4 + 4 + 8;

/** Writes new seqs of vectors: partition and actor (32 bits each), seq (double). Returns the position after them. */
export function writeVectors(
  out: Buffer,
  start: number,
  entries: readonly VectorEntry[],
  numbers: ActorNumbers,
): number {
  let at = start;
  for (const { partition, actor, seq } of entries) {
    at = out.writeUInt32LE(partition, at);
    at = out.writeUInt32LE(numberOf(actor, numbers), at);
    at = out.writeDoubleLE(seq, at);
  }
  return at;
}

/** Puts the last seq of each actor in a partition into `last`, under its `placeName`. */
export function readVectors(bytes: Uint8Array, last: Map<number, number>): void {
  const view = viewOf(bytes);
  for (let at = 0; at < bytes.length; at += VECTOR_BYTES)
    last.set(placeName(view.getUint32(at, true), view.getUint32(at + 4, true)), view.getFloat64(at + 8, true));
}

export function vectorEntries(last: ReadonlyMap<number, number>, names: ActorNames): VectorEntry[] {
  return Array.from(last, ([name, seq]) => ({
    partition: name % 2 ** 32,
    actor: nameOf(Math.floor(name / 2 ** 32), names),
    seq,
  }));
}

/** Packs a partition and an actor into one map key. With string keys, thousands of them took a third of the time of a log flush. */
export function placeName(partition: number, actor: number): number {
  return actor * 2 ** 32 + partition;
}

export function numberOf(actor: ActorId, numbers: ActorNumbers): number {
  return present(numbers.get(actor), "actors are numbered before they are written");
}

export function nameOf(number: number, names: ActorNames): ActorId {
  const name = names.get(number);
  assert(name !== undefined, "a log with a valid checksum refers only to known actors");
  return name;
}

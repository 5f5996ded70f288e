import { lastOfEach, nameOfKey } from "../check-commit.ts";
import { CHECKSUM_BYTES, checksum, verifiedBody, verifiedBodyOrThrow } from "../checksum.ts";
import type { Commit, RowKey, StoredRow, VectorEntry } from "../store.ts";
import type { Connection } from "./connection.ts";
import {
  type ActorNames,
  type ActorNumbers,
  type RecordSpan,
  readVectors,
  recordBytesMax,
  spansOf,
  VECTOR_BYTES,
  vectorEntries,
  writeRecords,
  writeVectors,
} from "./log-codec.ts";
import { decodeRows, encodeRows } from "./row-codec.ts";

// A memtable for the log and the vectors, as in an LSM tree, against write amplification.

// More: fewer and larger settlings, longer pauses for them, more that is read at a start. Bytes bound large records. To settle
// in smaller parts gained nothing: each dirties the same pages again.
const RECORDS_MAX = 2_048;
const BYTES_MAX = 4 << 20;

/** What one commit added, as its row in the file has it. */
export interface MemtablePart {
  readonly id: number;
  /** The checksum, the length of the vectors (32 bits), the vectors, and the records. If rows wait for their place, these and their
   *  length follow. */
  readonly sealed: Uint8Array;
  readonly vectors: Uint8Array;
  readonly log: Uint8Array;
  readonly records: number;
  /** Rows that this commit wrote and that wait for their place in the table of rows. */
  readonly rows: Uint8Array;
}

/** What commits add to the log and to vectors, before it is sorted into the tables that are searched. Each commit has one row here.
 *  Writing each record to its place in an index of 64 partitions dirtied a page for nearly every record, which was half the cost of a
 *  commit. A thousand records at once share pages (O'Neil et al., The Log-Structured Merge-Tree, 1996).
 *  In memory, too, the records stay these bytes. Two thousand records as objects grow old until they are settled, and keeping them was
 *  half of the garbage collector's work. */
export class Memtable {
  #parts: MemtablePart[] = [];
  #records = 0;
  #bytes = 0;
  #settledPos: number;
  /** Rows that have no place in their table yet: each would dirty three pages of it. Also of a commit under way. */
  readonly #waiting = new Map<string, Pick<StoredRow, "bucket" | "key" | "slot">>();
  /** How often waiting rows were written to their place. */
  rowsPlaced = 0;

  readonly #bytesMax: number;

  /** @param settledPos the highest position in the table `log`
   *  @param walBytes the limit of the WAL. A settling writes each byte twice: to its place, and as a zero to where it was. */
  constructor(settledPos: number, walBytes: number) {
    this.#settledPos = settledPos;
    this.#bytesMax = Math.min(BYTES_MAX, walBytes / 2);
  }

  /** Reads the recent parts from the file. Rejects with DamagedError. */
  async load(connection: Connection): Promise<void> {
    for (const { id, sealed } of await connection.all<{ id: number; sealed: Buffer }>(
      "SELECT id, sealed FROM recent ORDER BY id",
    )) {
      const plain = verifiedBody(sealed, [id]);
      if (!plain) verifiedBodyOrThrow("the newest part of the log", sealed, [id, WITH_ROWS]);
      const part = partIn(id, sealed, !plain, null);
      this.expect(decodeRows(part.rows));
      this.add(part);
    }
  }

  /** Makes the next part. The caller adds it once it is durable. */
  partOf({ log, vectors }: Commit, waiting: readonly StoredRow[], numbers: ActorNumbers): MemtablePart {
    const id = (this.#parts.at(-1)?.id ?? 0) + 1;
    const rows = waiting.length > 0 ? encodeRows(waiting) : null;
    const start = HEAD_BYTES + VECTOR_BYTES * vectors.length;
    const room = Buffer.allocUnsafeSlow(start + recordBytesMax(log) + (rows ? rows.length + LENGTH_BYTES : 0));
    writeVectors(room, HEAD_BYTES, vectors, numbers);
    let end = writeRecords(room, start, log, numbers);
    if (rows) {
      room.set(rows, end);
      end = room.writeUInt32LE(rows.length, end + rows.length);
    }
    const sealed = room.subarray(0, end);
    sealed.writeUInt32LE(start - HEAD_BYTES, CHECKSUM_BYTES);
    sealed.writeUInt32LE(checksum(rows ? [id, WITH_ROWS] : [id], sealed.subarray(CHECKSUM_BYTES)));
    return partIn(id, sealed, rows !== null, log.length);
  }

  add(part: MemtablePart): void {
    this.#parts.push(part);
    this.#records += part.records;
    this.#bytes += part.log.length + part.rows.length;
  }

  /** Notes rows that will wait here. Must be called before they are in the file, so that a reader sees a commit as a whole or not at all. */
  expect(rows: readonly StoredRow[]): void {
    for (const { bucket, key, slot } of rows) this.#waiting.set(nameOfKey({ bucket, key }), { bucket, key, slot });
  }

  isWaiting(key: RowKey): boolean {
    return this.#waiting.size > 0 && this.#waiting.has(nameOfKey(key));
  }

  hasWaiting(isMeant: (row: Pick<StoredRow, "bucket" | "key" | "slot">) => boolean = () => true): boolean {
    for (const row of this.#waiting.values()) if (isMeant(row)) return true;
    return false;
  }

  /** The rows that wait, each as it was last written. */
  rows(): readonly StoredRow[] {
    return lastOfEach(
      this.#parts.flatMap(({ rows }) => decodeRows(rows)),
      nameOfKey,
    );
  }

  /** Should the next commit settle all recent parts? */
  get isFull(): boolean {
    return this.#records >= RECORDS_MAX || this.#bytes >= this.#bytesMax;
  }

  /** The parts, sorted by their positions. The list grows with the next commit. */
  get parts(): readonly MemtablePart[] {
    return this.#parts;
  }

  /** All records, sorted by position. */
  records(): RecordSpan[] {
    const records: RecordSpan[] = [];
    for (const { log } of this.#parts) for (const record of spansOf(log)) records.push(record);
    return records;
  }

  /** The last seq of each actor in a partition. */
  vectors(names: ActorNames): readonly VectorEntry[] {
    const last = new Map<number, number>();
    for (const { vectors } of this.#parts) readVectors(vectors, last);
    return vectorEntries(last, names);
  }

  /** The position up to which the table `log` has the records. */
  get settledPos(): number {
    return this.#settledPos;
  }

  /** Must be called when the other tables hold everything up to this position. */
  settled(lastPos: number): void {
    this.#parts = [];
    this.#records = 0;
    this.#bytes = 0;
    this.#settledPos = lastPos;
    if (this.#waiting.size === 0) return;
    this.#waiting.clear();
    this.rowsPlaced += 1;
  }
}

const LENGTH_BYTES = 4;
/** The checksum and the length of the vectors. */
const HEAD_BYTES = CHECKSUM_BYTES + LENGTH_BYTES;
/** Under the checksum of a part with rows: versions that don't know of them refuse it, and lose none. */
const WITH_ROWS = "with rows";

/** @param count the number of records; null if they must be counted */
function partIn(id: number, sealed: Buffer, hasRows: boolean, count: number | null): MemtablePart {
  // Plain views: what is cut from them must not be a Buffer.
  const view = (from: number, to: number): Uint8Array =>
    new Uint8Array(sealed.buffer, sealed.byteOffset + from, to - from);
  const start = HEAD_BYTES + sealed.readUInt32LE(CHECKSUM_BYTES);
  const rowsEnd = hasRows ? sealed.length - LENGTH_BYTES : sealed.length;
  const end = hasRows ? rowsEnd - sealed.readUInt32LE(rowsEnd) : rowsEnd;
  const log = view(start, end);
  const records = count ?? spansOf(log).length;
  return { id, sealed, vectors: view(HEAD_BYTES, start), log, records, rows: view(end, rowsEnd) };
}

/** A name for an actor in a partition. */
export function nameOfEntry({ partition, actor }: Pick<VectorEntry, "partition" | "actor">): string {
  return `${partition} ${actor}`;
}

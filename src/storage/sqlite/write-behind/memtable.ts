import { assert } from "../../../kernel/assert.ts";
import type { ActorId } from "../../../kernel/ids.ts";
import { nameOfKey } from "../../check-commit.ts";
import type { LogRecord, RowKey, SlotRange } from "../../store.ts";
import { hashOfKey, type KeyHash } from "../key-hash.ts";
import type { CommitRest, EncodedCommit, EncodedRow } from "./commit-codec.ts";
import { keyAt, keyByteAt, keyLengthAt, rowAt } from "./commit-codec.ts";
import { inFlushOrder } from "./flush-order.ts";
import { ABSENT, HashIndex } from "./hash-index.ts";
import { type KeyCursor, SortedKeys } from "./sorted-keys.ts";

// A memtable, as in an LSM tree (O'Neil et al., 1996): commits that are durable in the commit log and not yet in SQLite. A new row
// dirties two random pages of indexes. Tens of thousands of rows that are written together share these pages.

/** The log records of one commit. */
export interface LogPart {
  readonly log: Uint8Array;
  readonly lastPos: number;
}

interface Bucket {
  readonly name: string;
  readonly index: HashIndex;
  /** The numbers of its keys, in the order of their first writes. */
  readonly numbers: number[];
  /** The first `sorted.size` of these keys, in key order. Filled lazily by scans. */
  readonly sorted: SortedKeys;
}

export class Memtable {
  /** The memtable that takes the commits after this one. It stays linked after a flush, for reads that began before. */
  next: Memtable | null = null;
  readonly #buckets = new Map<string, Bucket>();
  // The newest row of each key, by the key's number. A row has no object of its own, because the garbage collector would copy each
  // one twice.
  readonly #payloads: Buffer[] = [];
  readonly #offsets: number[] = [];
  readonly #slots: number[] = [];
  readonly #bucketOf: Bucket[] = [];
  readonly #hashBlocks: number[] = [];
  readonly #hashBits: number[] = [];
  readonly #deletions = new Map<string, Uint8Array | null>();
  /** By actor and partition: the last seq of the records here. */
  readonly #lastSeqs = new Map<ActorId, number[]>();
  readonly logParts: LogPart[] = [];
  readonly vectors: Uint8Array[] = [];
  readonly rests: CommitRest[] = [];
  /** The commit log seq of the memtable's last commit; 0 if none of its commits is in the commit log. */
  seq = 0;
  commits = 0;
  sizeBytes = 0;
  /** What its rows free in the file. `secure_delete` overwrites those pages, and SQLite keeps their old content in memory until the
   *  statement has ended. */
  freedBytes = 0;
  /** The number of different keys. */
  keys = 0;
  logRecords = 0;
  logBytes = 0;
  /** True if it has a row in conflict, or changes the index of conflicts. */
  hasConflicts = false;
  hasJournal = false;
  /** True if its last commit removes from the log, the journal or the deletions. No commit may follow then, because a flush applies
   *  removals after everything else. */
  hasRemovals = false;
  /** True if it has the content of the table `recent` (recent-migration.ts). */
  hasRecent = false;
  /** False once a flush of this memtable has failed. No commit is accepted until a flush succeeds. */
  isFlushable = true;

  add(commit: EncodedCommit): void {
    const { payload, rows, rowOffsets, log, lastPos, vectors, rest } = commit;
    let bucket: Bucket | undefined;
    for (let i = 0; i < rows.length; i++) {
      const row = rows[i] as EncodedCommit["rows"][number];
      if (bucket?.name !== row.bucket) bucket = this.#bucket(row.bucket);
      const number = this.#numberFor(bucket, row);
      this.#payloads[number] = payload;
      this.#offsets[number] = rowOffsets[i] as number;
      this.#slots[number] = row.slot;
      this.hasConflicts ||= row.conflict;
    }
    if (log.length > 0) this.logParts.push({ log, lastPos });
    if (vectors.length > 0) this.vectors.push(vectors);
    if (rest) this.#addRest(rest);
    this.commits += 1;
    this.sizeBytes += payload.length;
    this.logRecords += commit.logRecords;
    this.logBytes += commit.logBytes;
  }

  /** Gives a key the next number, if it is new here. */
  #numberFor(bucket: Bucket, key: RowKey): number {
    const hash = hashOfKey(key);
    const existing = this.#find(bucket, key.key, hash);
    if (existing !== ABSENT) return existing;
    bucket.index.add(hash.bits, this.keys);
    bucket.numbers.push(this.keys);
    this.#bucketOf.push(bucket);
    this.#hashBlocks.push(hash.block);
    this.#hashBits.push(hash.bits);
    return this.keys++;
  }

  #find({ index }: Bucket, key: string, { bits }: KeyHash): number {
    return index.find(bits, (number) => this.#keyOf(number) === key);
  }

  #keyOf(number: number): string {
    return keyAt(this.#payloads[number] as Buffer, this.#offsets[number] as number);
  }

  /** Throws InternalError if a record repeats one that `noteOrder` has seen. Once logged, it would fail the flush at every start. */
  checkOrder(log: readonly LogRecord[]): void {
    for (const { actor, partition, first } of log)
      assert(
        first > (this.#lastSeqs.get(actor)?.[partition] ?? -1),
        "an actor's records come in order, each once (I2)",
      );
  }

  noteOrder(log: readonly LogRecord[]): void {
    for (const { actor, partition, last } of log) {
      const seqs = this.#lastSeqs.get(actor) ?? [];
      if (seqs.length === 0) this.#lastSeqs.set(actor, seqs);
      seqs[partition] = last;
    }
  }

  #addRest(rest: CommitRest): void {
    this.rests.push(rest);
    for (const deletion of rest.deletions) this.#deletions.set(nameOfKey(deletion), deletion.body);
    this.hasConflicts ||= rest.openings.length > 0;
    this.hasJournal ||= rest.journal.length > 0;
    this.hasRemovals = rest.cutLog.length > 0 || rest.dropLog !== undefined || rest.forgetBeforeMs !== undefined;
  }

  #bucket(name: string): Bucket {
    const bucket = this.#buckets.get(name) ?? { name, index: new HashIndex(), numbers: [], sorted: new SortedKeys() };
    this.#buckets.set(name, bucket);
    return bucket;
  }

  /** The newest row at a key; undefined if no commit here has touched it. */
  row({ bucket: name, key }: RowKey, hash: KeyHash): EncodedRow | undefined {
    const bucket = this.#buckets.get(name);
    const number = bucket ? this.#find(bucket, key, hash) : ABSENT;
    return number === ABSENT ? undefined : this.rowOf(number);
  }

  rowOf(number: number): EncodedRow {
    return rowAt(this.#payloads[number] as Buffer, this.#offsets[number] as number);
  }

  hashOf(number: number): KeyHash {
    return { block: this.#hashBlocks[number] as number, bits: this.#hashBits[number] as number };
  }

  /** Null if the deletion was forgotten; undefined if no commit here has touched it. */
  deletion(key: RowKey): Uint8Array | null | undefined {
    return this.#deletions.get(nameOfKey(key));
  }

  /** See SortedKeys. */
  cursors(name: string, isPast: (key: string) => boolean): KeyCursor[] {
    const bucket = this.#buckets.get(name);
    if (!bucket) return [];
    const { numbers, sorted } = bucket;
    while (sorted.size < numbers.length) sorted.add(this.#keyOf(numbers[sorted.size] as number));
    return sorted.cursors(isPast);
  }

  /** The keys whose newest rows are in these slots. */
  *keysInSlots({ from, to }: SlotRange): Generator<RowKey> {
    const slots = this.#slots;
    for (let n = 0; n < slots.length; n++)
      if ((slots[n] as number) >= from && (slots[n] as number) < to)
        yield { bucket: (this.#bucketOf[n] as Bucket).name, key: this.#keyOf(n) };
  }

  /** The numbers of each bucket's keys, roughly in the order of SQLite's index. */
  *byBucket(): Generator<{ readonly bucket: string; readonly groups: Iterable<readonly number[]> }> {
    const [payloads, offsets] = [this.#payloads, this.#offsets];
    const keys = {
      lengthOf: (n: number) => keyLengthAt(payloads[n] as Buffer, offsets[n] as number),
      byteOf: (n: number, at: number) => keyByteAt(payloads[n] as Buffer, offsets[n] as number, at),
    };
    for (const { name, numbers } of this.#buckets.values()) yield { bucket: name, groups: inFlushOrder(numbers, keys) };
  }
}

/** This memtable and all later ones, the oldest first. */
export function memtablesFrom(oldest: Memtable): Memtable[] {
  const all: Memtable[] = [];
  for (let memtable: Memtable | null = oldest; memtable; memtable = memtable.next) all.push(memtable);
  return all;
}

/** The newest row at a key in this memtable and all later ones. */
export function newestRow(oldest: Memtable, key: RowKey, hash: KeyHash = hashOfKey(key)): EncodedRow | undefined {
  let newest: EncodedRow | undefined;
  for (let memtable: Memtable | null = oldest; memtable; memtable = memtable.next)
    newest = memtable.row(key, hash) ?? newest;
  return newest;
}

import { assert } from "../../../core/kernel/assert.ts";
import type { ActorId } from "../../../core/kernel/ids.ts";
import { nameOfKey } from "../../check-commit.ts";
import type { LogRecord, RowKey, SlotRange } from "../../store.ts";
import { type CommitRest, type EncodedCommit, type EncodedRow, keyAt, rowAt } from "./commit-codec.ts";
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
  /** The number of each key's newest row. */
  readonly rows: Map<string, number>;
  readonly keys: SortedKeys;
}

export class Memtable {
  /** The memtable that takes the commits after this one. It stays linked after a flush, for reads that began before. */
  next: Memtable | null = null;
  readonly #buckets = new Map<string, Bucket>();
  // By the number of a row. A row has no object of its own, because the garbage collector would copy each one twice.
  readonly #payloads: Buffer[] = [];
  readonly #offsets: number[] = [];
  readonly #slots: number[] = [];
  readonly #bucketOf: Bucket[] = [];
  readonly #deletions = new Map<string, Uint8Array | null>();
  /** By actor and partition: the last seq of the records here. */
  readonly #lastSeqs = new Map<ActorId, number[]>();
  readonly logParts: LogPart[] = [];
  readonly vectors: Uint8Array[] = [];
  readonly rests: CommitRest[] = [];
  /** The seq of its last commit in the commit log; 0 if it has none from there. */
  seq = 0;
  commits = 0;
  sizeBytes = 0;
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
  /** False once a flush of it has failed. No commit is taken until one succeeds. */
  isFlushable = true;

  add(commit: EncodedCommit): void {
    const { payload, rows, rowOffsets, log, lastPos, vectors, rest } = commit;
    let bucket: Bucket | undefined;
    for (let i = 0; i < rows.length; i++) {
      const row = rows[i] as EncodedCommit["rows"][number];
      if (bucket?.name !== row.bucket) bucket = this.#bucket(row.bucket);
      const keysBefore = bucket.rows.size;
      if (bucket.rows.set(row.key, this.#offsets.length).size > keysBefore) {
        bucket.keys.add(row.key);
        this.keys += 1;
      }
      this.#payloads.push(payload);
      this.#offsets.push(rowOffsets[i] as number);
      this.#slots.push(row.slot);
      this.#bucketOf.push(bucket);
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

  /** Throws InternalError if a record repeats one that `noteOrder` has seen. In the commit log it would fail the flush at each start. */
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
    const bucket = this.#buckets.get(name) ?? { name, rows: new Map(), keys: new SortedKeys() };
    this.#buckets.set(name, bucket);
    return bucket;
  }

  /** The newest row at a key; undefined if no commit here has touched it. */
  row(bucket: string, key: string): EncodedRow | undefined {
    const number = this.#buckets.get(bucket)?.rows.get(key);
    return number === undefined ? undefined : rowAt(this.#payloads[number] as Buffer, this.#offsets[number] as number);
  }

  /** Null if the deletion was forgotten; undefined if no commit here has touched it. */
  deletion(key: RowKey): Uint8Array | null | undefined {
    return this.#deletions.get(nameOfKey(key));
  }

  /** See SortedKeys. */
  cursors(bucket: string, isPast: (key: string) => boolean): KeyCursor[] {
    return this.#buckets.get(bucket)?.keys.cursors(isPast) ?? [];
  }

  /** The keys of all rows that were written to these slots. A key may come several times. */
  *keysInSlots({ from, to }: SlotRange): Generator<RowKey> {
    const slots = this.#slots;
    for (let n = 0; n < slots.length; n++) {
      if ((slots[n] as number) < from || (slots[n] as number) >= to) continue;
      const key = keyAt(this.#payloads[n] as Buffer, this.#offsets[n] as number);
      yield { bucket: (this.#bucketOf[n] as Bucket).name, key };
    }
  }

  /** The keys of each bucket, slice by slice, in about the order of SQLite's index. */
  *keysByBucket(): Generator<{ readonly bucket: string; readonly keys: readonly string[] }> {
    for (const { name, keys } of this.#buckets.values())
      for (const slice of keys.slices()) yield { bucket: name, keys: slice };
  }
}

/** This memtable and all later ones, the oldest first. */
export function memtablesFrom(oldest: Memtable): Memtable[] {
  const all: Memtable[] = [];
  for (let memtable: Memtable | null = oldest; memtable; memtable = memtable.next) all.push(memtable);
  return all;
}

/** The newest row at a key in this memtable and all later ones. */
export function newestRow(oldest: Memtable, bucket: string, key: string): EncodedRow | undefined {
  let found: EncodedRow | undefined;
  for (let memtable: Memtable | null = oldest; memtable; memtable = memtable.next)
    found = memtable.row(bucket, key) ?? found;
  return found;
}

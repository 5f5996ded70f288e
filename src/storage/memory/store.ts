import { assert, type InternalError } from "../../kernel/assert.ts";
import { copyBytes } from "../../kernel/bytes.ts";
import { isMarkKey } from "../../kernel/device-mark-keys.ts";
import type { ActorId } from "../../kernel/ids.ts";
import { bodyBytes, readWithin } from "../byte-limit.ts";
import { checkCommit, type HighWater, nameOfKey } from "../check-commit.ts";
import { compareRowKeys, compareSlots, compareUtf8, isAboveStart } from "../key-order.ts";
import { Mutex } from "../mutex.ts";
import type {
  Commit,
  ConflictRange,
  JournalFilter,
  JournalRecord,
  KeyRange,
  Listing,
  LogRecord,
  OpenedRead,
  OpeningCount,
  OpeningRange,
  RowKey,
  RowRead,
  SlotPage,
  SlotPlace,
  SlotRange,
  Store,
  StoredRow,
  StoreSnapshot,
  StoreState,
} from "../store.ts";
import { DiskFullError, type PackedVectors, withoutPackedEntries } from "../store.ts";
import { damagedSnapshot, storeClosed, unknownState } from "../store-errors.ts";
import { MemoryConflictIndex } from "./conflict-index.ts";
import { EMPTY_IMAGE, type MemoryRow, type StoreImage } from "./image.ts";
import { LazySorted } from "./lazy-sorted.ts";
import { MemoryLog } from "./log.ts";
import { MemoryStaging } from "./staging.ts";

// The in-memory implementation of the store, for deterministic simulation. It passes the same contract tests as the SQLite store.

export { damageLog, damageRow, damageSums, type StoreImage } from "./image.ts";

export interface MemoryStoreOptions {
  readonly image?: StoreImage;
  /** Simulates the latency of a disk: a commit becomes durable when this resolves, and fails when it rejects. */
  readonly beforeDurable?: () => Promise<void>;
}

/** Opens a store in memory, for simulations. It waits for no disk except the simulated one in `beforeDurable`. */
export function openMemoryStore(options: MemoryStoreOptions = {}): MemoryStore {
  return new MemoryStore(options);
}

export class MemoryStore implements Store {
  readonly #beforeDurable: () => Promise<void>;
  readonly #entries = new Map<string, IndexedRow>();
  readonly #byKey = new LazySorted<IndexedRow>(compareRowKeys);
  readonly #bySlot = new LazySorted<IndexedRow>((a, b) => a.slot - b.slot || a.id - b.id);
  #lastId = 0;
  readonly #inConflict = new LazySorted<IndexedRow>(compareRowKeys);
  readonly #openings: MemoryConflictIndex;
  readonly #log = new MemoryLog();
  readonly #vectors: Map<string, StoreState["vectors"][number]>;
  readonly #floors: Map<string, StoreState["floors"][number]>;
  #packed: PackedVectors | undefined;
  readonly #acks: Map<string, StoreState["acks"][number]>;
  readonly #sums: Map<number, StoreState["sums"][number]>;
  readonly #lostSums: Set<number>;
  readonly #changedLeaves: Map<number, StoreState["changedLeaves"][number]>;
  readonly #damaged: Map<string, StoreState["damaged"][number]>;
  readonly #deletions: Map<string, { readonly atMs: number; readonly body: Uint8Array }>;
  readonly #settings: Map<string, string>;
  readonly staging: MemoryStaging;
  /** Sorted by seq. */
  #journal: readonly JournalRecord[];
  #highWater: HighWater;

  readonly #mutex = new Mutex();
  #committing = false;
  #failure: InternalError | undefined;
  /** Never resolves, because memory is never damaged. */
  readonly failed = new Promise<Error>(() => {});
  /** The indexes of this store are never damaged. */
  readonly checks: Store["checks"] = { log: async () => this.#log.survey(), indexes: async () => {}, onReindexed() {} };
  #closed = false;

  constructor({ image = EMPTY_IMAGE, beforeDurable }: MemoryStoreOptions) {
    this.#beforeDurable = beforeDurable ?? (() => Promise.resolve());
    for (const row of image.rows.values()) this.#putRow(row);
    for (const record of image.log) this.#log.add(record);
    this.#openings = new MemoryConflictIndex(image.openings);
    this.#vectors = new Map(image.vectors);
    this.#floors = new Map(image.floors);
    this.#packed = image.packed;
    this.#acks = new Map(image.acks);
    this.#sums = new Map(image.sums);
    this.#lostSums = new Set(image.lostSums);
    this.#changedLeaves = new Map(image.changedLeaves);
    this.#damaged = new Map(image.damaged);
    this.#deletions = new Map(image.deletions);
    this.#settings = new Map(image.settings);
    this.staging = new MemoryStaging(image.staged);
    this.#journal = image.journal;
    this.#highWater = { lastPos: image.lastPos, lastJournalSeq: image.lastJournalSeq };
  }

  /** Returns the current durable state, without any commit in progress. Also works after `close`. */
  image(): StoreImage {
    return {
      rows: new Map([...this.#entries].map(([name, entry]) => [name, entry.row])),
      log: [...this.#log.list()],
      openings: this.#openings.image(),
      vectors: new Map(this.#vectors),
      floors: new Map(this.#floors),
      ...(this.#packed && { packed: this.#packed }),
      acks: new Map(this.#acks),
      sums: new Map(this.#sums),
      lostSums: new Set(this.#lostSums),
      changedLeaves: new Map(this.#changedLeaves),
      damaged: new Map(this.#damaged),
      deletions: new Map(this.#deletions),
      journal: [...this.#journal],
      settings: new Map(this.#settings),
      staged: this.staging.image(),
      ...this.#highWater,
    };
  }

  async load(): Promise<StoreState> {
    this.#throwIfClosed();
    return {
      settings: new Map(this.#settings),
      vectors: [...this.#vectors.values()],
      floors: [...this.#floors.values()],
      ...(this.#packed && { packed: this.#packed }),
      acks: [...this.#acks.values()],
      sums: [...this.#sums.values()],
      lostSums: [...this.#lostSums],
      changedLeaves: [...this.#changedLeaves.values()],
      damaged: [...this.#damaged.values()],
      awaiting: this.#log.awaiting(),
      ...this.#highWater,
    };
  }

  async commit(commit: Commit): Promise<void> {
    this.#throwIfClosed();
    assert(!this.#committing, "one commit at a time");
    if (this.#failure) throw this.#failure;
    const highWater = checkCommit(commit, this.#highWater);
    this.#committing = true;
    try {
      await this.#mutex.run(async () => {
        this.#log.checkNew(commit.log);
        await this.#beforeDurable();
        this.#apply(withoutPackedEntries(commit));
        this.#highWater = highWater;
      });
    } catch (error) {
      if (error instanceof DiskFullError) throw error;
      this.#failure = unknownState(error);
      throw this.#failure;
    } finally {
      this.#committing = false;
    }
  }

  #apply(commit: Commit): void {
    for (const { bucket, key, slot, conflict, body } of commit.rows) {
      if (body === null) this.#removeRow({ bucket, key });
      else this.#putRow({ bucket, key, slot, conflict, body: copyBytes(body), isSound: true });
    }
    for (const record of commit.log) this.#log.add({ ...record, body: copyBytes(record.body), isSound: true });
    this.#log.cut(commit.cutLog);
    this.#log.drop(commit.dropLog);
    for (const entry of commit.vectors) this.#vectors.set(`${entry.partition} ${entry.actor}`, entry);
    for (const entry of commit.floors) this.#floors.set(`${entry.partition} ${entry.actor}`, entry);
    if (commit.packed) this.#pack(commit.packed);
    for (const { peer, partition, vector } of commit.acks)
      setOrDelete(this.#acks, `${partition} ${peer}`, vector && { peer, partition, vector });
    for (const sums of commit.sums) {
      this.#sums.set(sums.partition, sums);
      this.#lostSums.delete(sums.partition);
    }
    for (const leaves of commit.changedLeaves ?? []) this.#changedLeaves.set(leaves.partition, leaves);
    for (const { partition, leaf, vector } of commit.damaged)
      setOrDelete(this.#damaged, `${partition} ${leaf}`, vector && { partition, leaf, vector });
    for (const { bucket, key, atMs, body } of commit.deletions)
      setOrDelete(this.#deletions, nameOfKey({ bucket, key }), body && { atMs, body });
    for (const { opening, ...key } of commit.openings) this.#openings.put(key, opening);
    if (commit.journal.length > 0) this.#journal = [...this.#journal, ...commit.journal];
    for (const { name, value } of commit.settings) this.#settings.set(name, value);
    if (commit.forgetBeforeMs) this.#forget(commit.forgetBeforeMs);
  }

  #pack({ actors, partitions }: PackedVectors): void {
    const replaced = new Set(partitions.map(({ partition }) => partition));
    for (const entries of [this.#vectors, this.#floors])
      for (const [name, { partition }] of entries) if (replaced.has(partition)) entries.delete(name);
    const kept = this.#packed?.partitions.filter(({ partition }) => !replaced.has(partition)) ?? [];
    this.#packed = {
      actors: actors ?? this.#packed?.actors ?? null,
      partitions: [...kept, ...partitions].sort((a, b) => a.partition - b.partition),
    };
  }

  #forget(cutoffMs: NonNullable<Commit["forgetBeforeMs"]>): void {
    for (const [name, { atMs }] of this.#deletions) if (atMs < cutoffMs.deletions) this.#deletions.delete(name);
    this.#journal = this.#journal.filter(({ atMs }) => atMs >= cutoffMs.journal);
  }

  #putRow(row: MemoryRow): void {
    const name = nameOfKey(row);
    const entry = this.#entries.get(name);
    if (entry?.slot !== row.slot) {
      if (entry) this.#removeRow(row);
      const { bucket, key, slot } = row;
      this.#lastId += 1;
      const created: IndexedRow = { bucket, key, slot, id: this.#lastId, row };
      this.#entries.set(name, created);
      this.#byKey.add(created);
      this.#bySlot.add(created);
      if (row.conflict) this.#inConflict.add(created);
      return;
    }
    if (row.conflict && !entry.row.conflict) this.#inConflict.add(entry);
    if (!row.conflict && entry.row.conflict) this.#inConflict.remove(entry);
    entry.row = row;
  }

  #removeRow(key: RowKey): void {
    const name = nameOfKey(key);
    const entry = this.#entries.get(name);
    if (!entry) return;
    this.#entries.delete(name);
    this.#byKey.remove(entry);
    this.#bySlot.remove(entry);
    if (entry.row.conflict) this.#inConflict.remove(entry);
  }

  async readRows(keys: readonly RowKey[], maxBytes: number): Promise<(RowRead | undefined)[]> {
    this.#throwIfClosed();
    const read = (key: RowKey): RowRead | undefined => {
      const entry = this.#entries.get(nameOfKey(key));
      return entry && readOf(entry);
    };
    return readWithin(keys, maxBytes, read, bodyBytes);
  }

  async scanKeys(range: KeyRange): Promise<RowRead[]> {
    this.#throwIfClosed();
    const { bucket, prefix, isReverse } = range;
    const isAbove = isAboveStart(range);
    const split = this.#byKey.firstIndex((entry) => {
      const order = compareUtf8(entry.bucket, bucket);
      return order === 0 ? isAbove(entry.key) : order > 0;
    });
    const isInRange = (entry: IndexedRow): boolean => entry.bucket === bucket && entry.key.startsWith(prefix);
    return readFrom(this.#byKey.list(), isReverse ? split - 1 : split, isInRange, range);
  }

  async pageSlots({ from, to }: SlotRange, after: SlotPlace | null, maxBytes: number): Promise<SlotPage> {
    this.#throwIfClosed();
    const begin = after ?? { slot: from, id: 0 };
    const isPast = ({ slot, id }: IndexedRow): boolean => slot > begin.slot || (slot === begin.slot && id > begin.id);
    const start = this.#bySlot.firstIndex(isPast);
    const entries = this.#bySlot.list();
    const bounds = { limit: Number.POSITIVE_INFINITY, maxBytes };
    const rows = readFrom(entries, start, ({ slot }) => slot < to, bounds);
    const last = entries[start + rows.length - 1];
    return { rows, last: rows.length > 0 && last ? { slot: last.slot, id: last.id } : null };
  }

  #entriesInSlots(from: number, to: number): IndexedRow[] {
    const start = this.#bySlot.firstIndex(({ slot }) => slot >= from);
    const end = this.#bySlot.firstIndex(({ slot }) => slot >= to);
    return this.#bySlot.list().slice(start, end);
  }

  async buckets(listing?: Listing): ReturnType<Store["buckets"]> {
    this.#throwIfClosed();
    const listed = this.#byKey.list().filter(({ bucket }) => bucket === listing?.bucket);
    if (listed.length > 0) listing?.onRows(listed.map(readOf));
    const all = new Map<string, { bucket: string; rows: number; marks?: number }>();
    for (const { bucket, key } of this.#byKey.list()) {
      const counts = all.get(bucket) ?? { bucket, rows: 0 };
      all.set(bucket, counts);
      counts.rows += 1;
      if (isMarkKey(key)) counts.marks = (counts.marks ?? 0) + 1;
    }
    return [...all.values()];
  }

  async scanConflicts({ bucket, after, limit, maxBytes }: ConflictRange): Promise<RowRead[]> {
    this.#throwIfClosed();
    const start = this.#inConflict.firstIndex(
      (entry) =>
        (bucket === undefined || compareUtf8(entry.bucket, bucket) >= 0) &&
        (after === undefined || compareRowKeys(entry, after) > 0),
    );
    const isInRange = (entry: IndexedRow): boolean => bucket === undefined || entry.bucket === bucket;
    return readFrom(this.#inConflict.list(), start, isInRange, { limit, maxBytes });
  }

  async countConflicts(): Promise<number> {
    this.#throwIfClosed();
    return this.#inConflict.size;
  }

  async scanOpenings(range: OpeningRange): Promise<OpenedRead[]> {
    this.#throwIfClosed();
    const matches = this.#openings.list(range).flatMap(({ openedMs, ...key }) => {
      const entry = this.#entries.get(nameOfKey(key));
      return entry?.row.conflict ? [{ place: entry, openedMs }] : [];
    });
    const rows = readFrom(
      matches.map(({ place: entry }) => entry),
      0,
      () => true,
      range,
    );
    return rows.map((row, i) => ({ ...row, openedMs: matches[i]?.openedMs ?? 0 }));
  }

  async countOpenings(): Promise<OpeningCount[]> {
    this.#throwIfClosed();
    return this.#openings.count();
  }

  async readLog(afterPos: number, limit: number, maxBytes: number): Promise<LogRecord[]> {
    this.#throwIfClosed();
    return this.#log.readFrom(afterPos, limit, maxBytes);
  }

  async readLogOf(partition: number, actor: ActorId, fromSeq: number, limit: number, maxBytes: number) {
    this.#throwIfClosed();
    return this.#log.readOf(partition, actor, fromSeq, limit, maxBytes);
  }

  async logActors() {
    this.#throwIfClosed();
    return this.#log.actors();
  }

  async logSize() {
    this.#throwIfClosed();
    return this.#log.size();
  }

  async readDeletion(key: RowKey): Promise<Uint8Array | undefined> {
    this.#throwIfClosed();
    return this.#deletions.get(nameOfKey(key))?.body;
  }

  async journalSize(afterSeq: number) {
    this.#throwIfClosed();
    const matches = this.#journal.filter(({ seq }) => seq > afterSeq);
    return {
      bytes: matches.reduce((sum, { body }) => sum + body.length, 0),
      lastSeq: matches.at(-1)?.seq ?? 0,
      oldestAtMs: matches.reduce((min: number | null, { atMs }) => Math.min(min ?? atMs, atMs), null),
    };
  }

  async readJournal(filter: JournalFilter, maxBytes: number): Promise<JournalRecord[]> {
    this.#throwIfClosed();
    const { key, beforeSeq = Number.POSITIVE_INFINITY, limit } = filter;
    const name = key && nameOfKey(key);
    const matches = this.#journal.filter((record) => record.seq < beforeSeq && (!name || nameOfKey(record) === name));
    return readWithin(matches.reverse().slice(0, limit), maxBytes, (record) => record, sizeOf);
  }

  /** Takes snapshots and applies commits in the order of the calls, as the SQLite store does. */
  async openSnapshot(slots: readonly SlotRange[], maxBytes = Number.POSITIVE_INFINITY): Promise<StoreSnapshot> {
    this.#throwIfClosed();
    const { rows, ranges } = await this.#mutex.run(async () => this.#copySlots(slots, maxBytes));
    return {
      rows: rows.length,
      ranges,
      read: async (offset, maxBytes) => {
        let bytes = 0;
        let end = offset;
        for (; end < rows.length; end++) {
          bytes += sizeOf(rows[end] as StoredRow);
          if (end > offset && bytes > maxBytes) break;
        }
        return rows.slice(offset, end);
      },
      close: async () => undefined,
    };
  }

  #copySlots(slots: readonly SlotRange[], maxBytes: number): { rows: StoredRow[]; ranges: number } {
    const rows: StoredRow[] = [];
    let bytes = 0;
    for (const [ranges, { from, to }] of slots.entries()) {
      const entries = this.#entriesInSlots(from, to).sort(compareSlots);
      bytes += entries.reduce((sum, { row }) => sum + sizeOf(row), 0);
      if (ranges > 0 && bytes > maxBytes) return { rows, ranges };
      for (const entry of entries) {
        const { isSound, ...row } = entry.row;
        if (!isSound) throw damagedSnapshot(row.bucket, row.key);
        rows.push(row);
      }
    }
    return { rows, ranges: slots.length };
  }

  async usage(): Promise<{ dataBytes: number; freeBytes: number; totalBytes: number }> {
    let dataBytes = this.#log.bytes;
    for (const { row } of this.#entries.values()) dataBytes += row.body.length;
    return { dataBytes, freeBytes: Number.POSITIVE_INFINITY, totalBytes: Number.POSITIVE_INFINITY };
  }

  async placeRows(): Promise<void> {
    this.#throwIfClosed();
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#mutex.run(async () => undefined);
  }

  #throwIfClosed(): void {
    if (this.#closed) throw storeClosed();
  }
}

function setOrDelete<V>(map: Map<string, V>, name: string, value: V | null): void {
  if (value === null) map.delete(name);
  else map.set(name, value);
}

/** A row's entry in the indexes. The entry keeps its identity when the row changes. */
interface IndexedRow extends RowKey {
  readonly slot: number;
  /** Increases with each new entry. */
  readonly id: number;
  row: MemoryRow;
}

/** Reads rows from index `start` on, while `isInRange` holds and the limits allow. Returns at least one row if there is any. */
function readFrom(
  entries: readonly IndexedRow[],
  start: number,
  isInRange: (entry: IndexedRow) => boolean,
  { limit, maxBytes, isReverse }: Pick<KeyRange, "limit" | "maxBytes" | "isReverse">,
): RowRead[] {
  const rows: RowRead[] = [];
  let bytes = 0;
  for (let at = start; at >= 0 && at < entries.length && rows.length < limit; at += isReverse ? -1 : 1) {
    const entry = entries[at] as IndexedRow;
    if (!isInRange(entry)) break;
    bytes += sizeOf(entry.row);
    if (rows.length > 0 && bytes > maxBytes) break;
    rows.push(readOf(entry));
  }
  return rows;
}

function readOf({ row: { bucket, key, slot, conflict, body, isSound } }: IndexedRow): RowRead {
  return { bucket, key, slot, conflict, body: isSound ? body : null };
}

/** The size that counts towards a read's `maxBytes`: the key's UTF-8 bytes and the body. */
function sizeOf({ key, body }: { readonly key: string; readonly body: Uint8Array }): number {
  return utf8Length(key) + body.length;
}

function utf8Length(text: string): number {
  let length = 0;
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    // A surrogate is half of a pair, which is four bytes.
    length += unit < 0x80 ? 1 : unit < 0x800 || (unit >= 0xd800 && unit <= 0xdfff) ? 2 : 3;
  }
  return length;
}

import { changesBetween, decodeRow, encodeRow, rowBytesMax, withChanges } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { type MemorySizes, sizesOf } from "../../kernel/memory-sizes.ts";
import { bodyBytes, readWithin } from "../../storage/byte-limit.ts";
import { Mutex } from "../../storage/mutex.ts";
import type {
  Commit,
  ConflictRange,
  KeyRange,
  OpeningRange,
  RowKey,
  RowRead,
  SlotPage,
  SlotPlace,
  SlotRange,
  Store,
  StoredRow,
  StoreSnapshot,
} from "../../storage/store.ts";
import { commitOf } from "../../storage/store.ts";
import { auxPrefix, isAuxRow, recordOfAuxRow } from "./aux-rows.ts";
import { type DeferredDraft, type DeferredRow, DeferredRows } from "./deferred-rows.ts";
import { LargeRow } from "./large-row.ts";
import { rowId } from "./row-ids.ts";
import { rowPages } from "./row-pages.ts";
import { readAllRows } from "./row-steps.ts";

// Delta encoding of large rows, against write amplification. A row is stored as one blob, so writing a large row is
// slow. After a small change, the stored row therefore stays as it is, and the changes go into a separate delta row.
// Such a row is called deferred. Once the deltas have cost as much as the full row, the full row is written again.

const changesBucket = "$changes";

/** A commit that changes deferred rows. These commits form a list, so that a read can tell which of them it has
 *  overlapped. */
interface DeferringCommit {
  /** The rows whose deferred state it changes. */
  readonly ids: ReadonlySet<string>;
  next?: DeferringCommit;
}

/** How often a read is tried concurrently with commits that change its rows. After that it takes their mutex. */
const READS_MAX = 3;

/** A store that writes a large row in full only occasionally, and deltas in between. Callers always see complete
 *  rows. */
export class DeltaRowStore implements Store {
  readonly #inner: Store;
  readonly #deferredShare: number;
  #deferred: DeferredRows;
  /** The last commit that has ended. Its `next` is the commit in progress. */
  #lastEnded: DeferringCommit = { ids: new Set() };
  readonly #mutex = new Mutex();

  constructor(inner: Store, sizes: MemorySizes = sizesOf()) {
    this.#deferredShare = sizes.deferredShare;
    this.#deferred = new DeferredRows(sizes.deferredShare);
    this.#inner = inner;
  }

  get failed(): Promise<Error> {
    return this.#inner.failed;
  }

  get staging(): Store["staging"] {
    return this.#inner.staging;
  }

  get checks(): Store["checks"] {
    return this.#inner.checks;
  }

  async load(): ReturnType<Store["load"]> {
    const state = await this.#inner.load();
    // The limits of deferred-rows.ts bound these rows, and all of them stay in memory.
    const changes = await this.#inner.scanKeys({
      bucket: changesBucket,
      prefix: "",
      limit: Number.MAX_SAFE_INTEGER,
      maxBytes: Number.MAX_SAFE_INTEGER,
    });
    const intact = changes.filter(({ body }) => body !== null);
    const rows = await readAllRows(
      this.#inner,
      intact.map((read) => recordOfAuxRow(read).record),
    );
    const loaded = new DeferredRows(this.#deferredShare);
    const deferred = loaded.draft();
    for (const [i, read] of intact.entries()) deferred.set(...decodeDeferred(read, rows[i]));
    for (const read of changes.filter(({ body }) => body === null))
      for (const { bucket, key, slot } of await this.#recordsOfDamaged(read)) {
        const place = { bucket, key, slot };
        const garbled = [...(deferred.get(rowId(place))?.garbled ?? []), read.key];
        deferred.set(rowId(place), { place, stored: null, now: null, written: 0, sizeBytes: 0, garbled });
      }
    loaded.apply(deferred);
    this.#deferred = loaded;
    return state;
  }

  /** The records that this damaged delta row may belong to. Either its key or its slot may be damaged, so both are
   *  tried. */
  async #recordsOfDamaged(changes: RowRead): Promise<readonly RowRead[]> {
    const record = recordNamedBy(changes);
    const [named] = record ? await this.#inner.readRows([record], 1) : [];
    if (named?.slot === changes.slot) return [named];
    const inSlot: RowRead[] = [];
    for await (const rows of rowPages(this.#inner, { from: changes.slot, to: changes.slot + 1 }))
      inSlot.push(...rows.filter((row) => !isAuxRow(row)));
    return inSlot.length === 0 && named ? [named] : inSlot;
  }

  // ---- writing

  commit(commit: Commit): Promise<void> {
    // Fast path: most nodes have no large rows.
    if (this.#deferred.size === 0 && !commit.rows.some(isLarge)) return this.#inner.commit(commit);
    const isAffected = (row: RowKey): boolean => isLarge(row) || this.#deferred.get(rowId(row)) !== undefined;
    return this.#mutex.run(() => {
      const isPlain = !savesSums(commit) && !commit.rows.some(isAffected);
      return isPlain ? this.#inner.commit(commit) : this.#commit(commit);
    });
  }

  async #commit(commit: Commit): Promise<void> {
    const deferred = this.#deferred.draft();
    const rows = commit.rows.flatMap((row) => this.#rowsToWrite(row, deferred));
    // A node saves its sums regularly, which flushes deferred rows, so an idle row doesn't stay deferred or in memory.
    // Log truncation saves sums too, but it frees space on a full disk, so its commit must stay small.
    const isSaving = savesSums(commit) && commit.cutLog.length === 0;
    for (const [id, oldest] of deferred.oldestFirst()) {
      if (!isSaving && !deferred.isOverLimit) break;
      rows.push(...writeInFull(id, oldest, deferred));
    }
    await this.#commitAndApply({ ...commit, rows }, deferred);
  }

  /** @param deferred the deferred rows after this commit */
  async #commitAndApply(commit: Commit, deferred: DeferredDraft): Promise<void> {
    const current = { ids: new Set(deferred.changes.keys()) };
    this.#lastEnded.next = current;
    try {
      await this.#inner.commit(commit);
      this.#deferred.apply(deferred);
    } finally {
      this.#lastEnded = current;
    }
  }

  /** What to write for this row: the full row, or its delta row. */
  #rowsToWrite(row: Commit["rows"][number], deferred: DeferredDraft): Commit["rows"] {
    const id = rowId(row);
    const known = deferred.get(id);
    deferred.delete(id);
    if (row instanceof LargeRow && !isKeyGarbled(row, deferred)) {
      const stored = known ? known.stored : row.before;
      const changes = stored && changesBetween(stored, row.row);
      const written = (known?.written ?? 0) + (changes ? changes.cells.size + changes.stubs.size : 0);
      if (stored && changes && written <= row.row.cells.size) {
        const { bucket, key, slot } = row;
        const sizeBytes = rowBytesMax(stored) + rowBytesMax(row.row);
        deferred.set(id, { place: { bucket, key, slot }, stored, now: row.row, written, sizeBytes });
        return [{ ...changesOf(row), body: encodeRow(changes) }];
      }
    }
    if (!known) return [row];
    const keys = new Set([changesOf(row).key, ...(known.garbled ?? [])]);
    return [row, ...[...keys].map((key) => ({ ...changesOf(row), key, body: null }))];
  }

  /** Writes the matching deferred rows in full. The caller must hold the mutex. */
  async #flush(matches: (deferred: DeferredRow) => boolean): Promise<void> {
    const deferred = this.#deferred.draft();
    const rows = [...deferred.oldestFirst()].flatMap(([id, row]) =>
      matches(row) ? writeInFull(id, row, deferred) : [],
    );
    if (rows.length > 0) await this.#commitAndApply(commitOf({ rows }), deferred);
  }

  // ---- reading

  /** True if no row is deferred, and no commit in progress can defer one. */
  get #isIdle(): boolean {
    return this.#deferred.size === 0 && !this.#lastEnded.next;
  }

  /** Reads rows, and substitutes the current version of deferred rows. The stored and the deferred version of a row
   *  must be from the same commit, so the read is repeated if a commit has changed the deferred state of one of its
   *  rows meanwhile. */
  async #read<T>(
    read: () => Promise<T>,
    rowsOf: (result: T) => readonly (RowKey | undefined)[],
    overlay: (result: T) => T,
  ): Promise<T> {
    for (let tried = 0; tried < READS_MAX; tried++) {
      const before = this.#lastEnded;
      const result = await read();
      if (!areChangedAfter(before, rowsOf(result))) return this.#deferred.size === 0 ? result : overlay(result);
    }
    return this.#mutex.run(async () => overlay(await read()));
  }

  readonly #withCurrentBody = <R extends RowRead>(read: R): R => {
    const deferred = this.#deferred.get(rowId(read));
    return deferred ? { ...read, body: deferred.now && encodeRow(deferred.now) } : read;
  };

  readRows(keys: readonly RowKey[], maxBytes: number): Promise<(RowRead | undefined)[]> {
    return this.#read(
      () => this.#inner.readRows(keys, maxBytes),
      (reads) => reads,
      (reads) => readWithin(reads, maxBytes, (read) => read && this.#withCurrentBody(read), bodyBytes),
    );
  }

  scanKeys(range: KeyRange): Promise<RowRead[]> {
    return this.#read(
      () => this.#inner.scanKeys(range),
      (reads) => reads,
      (reads) => reads.map(this.#withCurrentBody),
    );
  }

  pageSlots(slots: SlotRange, after: SlotPlace | null, maxBytes: number): ReturnType<Store["pageSlots"]> {
    const read = async (): Promise<SlotPage> => {
      const { rows, last } = await this.#inner.pageSlots(slots, after, maxBytes);
      return { rows: rows.filter((row) => row.bucket !== changesBucket), last };
    };
    return this.#read(
      read,
      ({ rows }) => rows,
      ({ rows, last }) => ({ rows: rows.map(this.#withCurrentBody), last }),
    );
  }

  async buckets(...listing: Parameters<Store["buckets"]>): ReturnType<Store["buckets"]> {
    return (await this.#inner.buckets(...listing)).filter(({ bucket }) => bucket !== changesBucket);
  }

  async placeRows(): Promise<void> {
    await this.#mutex.run(() => this.#flush(() => true));
    await this.#inner.placeRows();
  }

  /** Flushes the deferred rows in these slots first, because the inner store takes the snapshot. */
  async openSnapshot(slots: readonly SlotRange[], maxBytes?: number): Promise<StoreSnapshot> {
    const matches = ({ place }: DeferredRow): boolean =>
      slots.some(({ from, to }) => place.slot >= from && place.slot < to);
    if (this.#isIdle) return this.#inner.openSnapshot(slots, maxBytes);
    const { snapshot } = await this.#mutex.run(async () => {
      await this.#flush(matches);
      // Release the mutex, so that commits continue while the snapshot is made.
      return { snapshot: this.#inner.openSnapshot(slots, maxBytes) };
    });
    return snapshot;
  }

  // ---- passed through to the inner store

  scanConflicts(range: ConflictRange): ReturnType<Store["scanConflicts"]> {
    return this.#inner.scanConflicts(range);
  }

  countConflicts(): Promise<number> {
    return this.#inner.countConflicts();
  }

  scanOpenings(range: OpeningRange): ReturnType<Store["scanOpenings"]> {
    return this.#inner.scanOpenings(range);
  }

  countOpenings(): ReturnType<Store["countOpenings"]> {
    return this.#inner.countOpenings();
  }

  readLog(...range: Parameters<Store["readLog"]>): ReturnType<Store["readLog"]> {
    return this.#inner.readLog(...range);
  }

  readLogOf(...range: Parameters<Store["readLogOf"]>): ReturnType<Store["readLogOf"]> {
    return this.#inner.readLogOf(...range);
  }

  logActors(): ReturnType<Store["logActors"]> {
    return this.#inner.logActors();
  }

  logSize(): ReturnType<Store["logSize"]> {
    return this.#inner.logSize();
  }

  readDeletion(key: RowKey): ReturnType<Store["readDeletion"]> {
    return this.#inner.readDeletion(key);
  }

  readJournal(...filter: Parameters<Store["readJournal"]>): ReturnType<Store["readJournal"]> {
    return this.#inner.readJournal(...filter);
  }

  journalSize(afterSeq: number): ReturnType<Store["journalSize"]> {
    return this.#inner.journalSize(afterSeq);
  }

  usage(): ReturnType<Store["usage"]> {
    return this.#inner.usage();
  }

  /** Flushes deferred rows, so that a closed store has each row in one piece. If that fails, nothing is lost: the
   *  deltas are durable. */
  async close(): Promise<void> {
    if (this.#deferred.size > 0) await this.#mutex.run(() => this.#flush(() => true)).catch(() => {});
    await this.#inner.close();
  }
}

function isLarge(row: RowKey): boolean {
  return row instanceof LargeRow;
}

function changesOf(row: RowKey & { readonly slot: number }): Omit<StoredRow, "body"> {
  return { bucket: changesBucket, key: auxPrefix(row), slot: row.slot, conflict: false };
}

/** True if damage has given another row's delta the key that this row's delta needs. This row must not be deferred
 *  then, because repairing the other row removes that key. */
function isKeyGarbled(row: RowKey, deferred: DeferredDraft): boolean {
  return deferred.isGarbled(auxPrefix(row));
}

function areChangedAfter(commit: DeferringCommit, rows: readonly (RowKey | undefined)[]): boolean {
  for (let later = commit.next; later; later = later.next) {
    const { ids } = later;
    if (rows.some((row) => row && ids.has(rowId(row)))) return true;
  }
  return false;
}

/** Null if the key is too garbled to name a record. */
function recordNamedBy(changes: RowKey): RowKey | null {
  try {
    return recordOfAuxRow(changes).record;
  } catch (error) {
    if (error instanceof InputError) return null;
    throw error;
  }
}

/** Returns the writes that store a deferred row in full and remove its delta row. A damaged row stays deferred. */
function writeInFull(id: string, { place, now }: DeferredRow, deferred: DeferredDraft): Commit["rows"] {
  if (!now) return [];
  deferred.delete(id);
  return [
    { ...place, body: encodeRow(now), conflict: false },
    { ...changesOf(place), body: null },
  ];
}

function decodeDeferred(read: RowRead, row: RowRead | undefined): [string, DeferredRow] {
  const { record } = recordOfAuxRow(read);
  const stored = row?.body && read.body ? decodeRow(row.body) : null;
  const now = stored && read.body ? withChanges(stored, decodeRow(read.body)) : null;
  const sizeBytes = stored && now ? rowBytesMax(stored) + rowBytesMax(now) : 0;
  return [rowId(record), { place: { ...record, slot: read.slot }, stored, now, written: 0, sizeBytes }];
}

function savesSums({ sums, changedLeaves }: Commit): boolean {
  return sums.length > 0 || (changedLeaves?.length ?? 0) > 0;
}

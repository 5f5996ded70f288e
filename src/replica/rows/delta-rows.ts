import type { Row } from "../../../crdt/index.ts";
import { changesBetween, decodeRow, encodeRow, rowBytesMax, withChanges } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { Mutex } from "../../storage/mutex.ts";
import type {
  Commit,
  ConflictRange,
  KeyRange,
  OpeningRange,
  RowKey,
  RowRead,
  SlotPlace,
  SlotRange,
  Store,
  StoreCopy,
  StoredRow,
} from "../../storage/store.ts";
import { commitOf } from "../../storage/store.ts";
import { auxPrefix, isAuxRow, recordOfAuxRow } from "./aux-rows.ts";
import { LargeRow } from "./large-row.ts";
import { rowId } from "./row-ids.ts";
import { rowPages } from "./row-pages.ts";

// Delta encoding of large rows, against write amplification. A row is one piece of bytes, and to store a large one takes long. So a row
// that has changed a little stays as it is in the store, and what has changed since lies beside it, in a row of its own. Once that has
// cost as much as the whole row, the row is stored anew.

const changesBucket = "$changes";

/** From this feature level on, rows may be late: earlier versions of the program don't know of that. */
const LATE_ROWS_LEVEL = 3;

/** A row of which the store has an earlier version, and the changes since. */
interface Late {
  readonly place: RowKey & { readonly slot: number };
  /** Null for both if one of the two parts is damaged. */
  readonly stored: Row | null;
  readonly now: Row | null;
  /** How many changes were written since the row was stored. Each commit writes all of them again. */
  readonly written: number;
  /** The size of both versions. They may share few of their values. */
  readonly sizeBytes: number;
  /** Keys of damaged rows of changes that belong to this row. They are removed when the row is written anew. */
  readonly garbled?: readonly string[];
}

/** How many values late rows may have together; one row may have more. More: more memory, some 300 bytes each. Fewer: who writes to several
 *  rows in turn waits for whole rows. */
const LATE_VALUES_MAX = 500_000;
/** The same limit in bytes, for rows whose values are large. */
const LATE_BYTES_MAX = 128 * 2 ** 20;

/** So often a read is tried beside commits that change late rows. Then it waits in their line. */
const READS_MAX = 3;

/** A store that writes a large row only now and then, and its changes in between. Its callers always see whole rows. */
export class DeltaRowStore implements Store {
  readonly #inner: Store;
  readonly #owners: { readonly featureLevel: number };
  /** The row that changed last comes last. */
  #late: ReadonlyMap<string, Late> = new Map();
  /** Counts the beginnings and ends of commits that change these rows: an odd number says that one is under way. */
  #moves = 0;
  readonly #turns = new Mutex();

  constructor(inner: Store, owners: { readonly featureLevel: number }) {
    this.#inner = inner;
    this.#owners = owners;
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
    const changes = await this.#inner.scanKeys({
      bucket: changesBucket,
      prefix: "",
      limit: Number.MAX_SAFE_INTEGER,
      maxBytes: Number.MAX_SAFE_INTEGER,
    });
    const sound = changes.filter(({ body }) => body !== null);
    const rows = await this.#inner.readRows(sound.map((read) => recordOfAuxRow(read).record));
    const late = new Map(sound.map((read, i) => lateFrom(read, rows[i])));
    for (const read of changes.filter(({ body }) => body === null))
      for (const { bucket, key, slot } of await this.#recordsOfDamaged(read)) {
        const place = { bucket, key, slot };
        const garbled = [...(late.get(rowId(place))?.garbled ?? []), read.key];
        late.set(rowId(place), { place, stored: null, now: null, written: 0, sizeBytes: 0, garbled });
      }
    this.#late = late;
    return state;
  }

  /** The records that may lack these changes. The damage may be in the key or in the slot, so one of the two must find the record. */
  async #recordsOfDamaged(changes: RowRead): Promise<readonly RowRead[]> {
    const record = recordNamedBy(changes);
    const [named] = record ? await this.#inner.readRows([record]) : [];
    if (named?.slot === changes.slot) return [named];
    const inSlot: RowRead[] = [];
    for await (const rows of rowPages(this.#inner, { from: changes.slot, to: changes.slot + 1 }))
      inSlot.push(...rows.filter((row) => !isAuxRow(row)));
    return inSlot.length === 0 && named ? [named] : inSlot;
  }

  // ---- writing

  commit(commit: Commit): Promise<void> {
    // Most nodes have no large rows: their commits take the short way.
    if (this.#late.size === 0 && !commit.rows.some(isLarge)) return this.#inner.commit(commit);
    const isConcerned = (row: RowKey): boolean => isLarge(row) || this.#late.has(rowId(row));
    return this.#turns.run(() => {
      const isPlain = commit.sums.length === 0 && !commit.rows.some(isConcerned);
      return isPlain ? this.#inner.commit(commit) : this.#commit(commit);
    });
  }

  async #commit(commit: Commit): Promise<void> {
    const late = new Map(this.#late);
    const rows = commit.rows.flatMap((row) => this.#written(row, late));
    let values = [...late.values()].reduce((sum, { now }) => sum + (now?.cells.size ?? 0), 0);
    let sizeBytes = [...late.values()].reduce((sum, one) => sum + one.sizeBytes, 0);
    for (const [id, oldest] of late) {
      // A node saves its sums regularly. So a row that nobody writes to any more doesn't stay late, nor in memory.
      // A cut of the log saves sums, too. It makes room on a full disk, so it must stay small.
      const isSaving = commit.sums.length > 0 && commit.cutLog.length === 0;
      const isDue = isSaving || (late.size > 1 && (values > LATE_VALUES_MAX || sizeBytes > LATE_BYTES_MAX));
      if (!isDue || !oldest.now) continue;
      rows.push(...wholeOf(oldest));
      late.delete(id);
      values -= oldest.now.cells.size;
      sizeBytes -= oldest.sizeBytes;
    }
    await this.#move({ ...commit, rows }, late);
  }

  /** @param late the late rows after this commit */
  async #move(commit: Commit, late: ReadonlyMap<string, Late>): Promise<void> {
    this.#moves += 1;
    try {
      await this.#inner.commit(commit);
      this.#late = late;
    } finally {
      this.#moves += 1;
    }
  }

  /** The rows to write for this one: itself, or its changes. */
  #written(row: Commit["rows"][number], late: Map<string, Late>): Commit["rows"] {
    const id = rowId(row);
    const known = late.get(id);
    late.delete(id);
    if (row instanceof LargeRow && this.#owners.featureLevel >= LATE_ROWS_LEVEL && !isKeyGarbled(row, late)) {
      const stored = known ? known.stored : row.before;
      const changes = stored && changesBetween(stored, row.row);
      const written = (known?.written ?? 0) + (changes ? changes.cells.size + changes.stubs.size : 0);
      if (stored && changes && written <= row.row.cells.size) {
        const { bucket, key, slot } = row;
        const sizeBytes = rowBytesMax(stored) + rowBytesMax(row.row);
        late.set(id, { place: { bucket, key, slot }, stored, now: row.row, written, sizeBytes });
        return [{ ...changesOf(row), body: encodeRow(changes) }];
      }
    }
    if (!known) return [row];
    const keys = new Set([changesOf(row).key, ...(known.garbled ?? [])]);
    return [row, ...[...keys].map((key) => ({ ...changesOf(row), key, body: null }))];
  }

  /** Stores these rows whole. Must run in a turn. */
  async #place(isMeant: (late: Late) => boolean): Promise<void> {
    const left = new Map([...this.#late].filter(([, late]) => late.now === null || !isMeant(late)));
    const rows = [...this.#late].flatMap(([id, late]) => (left.has(id) ? [] : wholeOf(late)));
    if (rows.length > 0) await this.#move(commitOf({ rows }), left);
  }

  // ---- reading

  /** Is no row late, and will none be once the commit under way has ended? */
  get #isIdle(): boolean {
    return this.#late.size === 0 && this.#moves % 2 === 0;
  }

  /** Reads rows, and gives late ones as they are now. What is read and what is late belong to one commit. */
  async #read<T>(read: () => Promise<T>, show: (found: T) => T): Promise<T> {
    for (let tried = 0; tried < READS_MAX; tried++) {
      const moves = this.#moves;
      const found = await read();
      if (moves === this.#moves && moves % 2 === 0) return this.#late.size === 0 ? found : show(found);
    }
    return this.#turns.run(async () => show(await read()));
  }

  readonly #show = <R extends RowRead>(read: R): R => {
    const late = this.#late.get(rowId(read));
    return late ? { ...read, body: late.now && encodeRow(late.now) } : read;
  };

  readRows(keys: readonly RowKey[]): Promise<(RowRead | undefined)[]> {
    return this.#read(
      () => this.#inner.readRows(keys),
      (reads) => reads.map((read) => read && this.#show(read)),
    );
  }

  scanKeys(range: KeyRange): Promise<RowRead[]> {
    return this.#read(
      () => this.#inner.scanKeys(range),
      (reads) => reads.map(this.#show),
    );
  }

  pageSlots(slots: SlotRange, after: SlotPlace | null, maxBytes: number): ReturnType<Store["pageSlots"]> {
    return this.#read(
      () => this.#inner.pageSlots(slots, after, maxBytes),
      ({ rows, last }) => ({ rows: rows.filter((row) => row.bucket !== changesBucket).map(this.#show), last }),
    );
  }

  async buckets(): ReturnType<Store["buckets"]> {
    return (await this.#inner.buckets()).filter(({ bucket }) => bucket !== changesBucket);
  }

  async placeRows(): Promise<void> {
    await this.#turns.run(() => this.#place(() => true));
    await this.#inner.placeRows();
  }

  /** Late rows in these slots are stored first, because the inner store makes the copy. */
  async openCopy(slots: readonly SlotRange[], maxBytes?: number): Promise<StoreCopy> {
    const isMeant = ({ place }: Late): boolean => slots.some(({ from, to }) => place.slot >= from && place.slot < to);
    if (this.#isIdle) return this.#inner.openCopy(slots, maxBytes);
    const { copy } = await this.#turns.run(async () => {
      await this.#place(isMeant);
      // Commits go on while the copy is made.
      return { copy: this.#inner.openCopy(slots, maxBytes) };
    });
    return copy;
  }

  // ---- what has nothing to do with late rows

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

  /** Stores late rows, so that older versions can open the data. If that fails, nothing is lost: the changes are durable. */
  async close(): Promise<void> {
    if (this.#late.size > 0) await this.#turns.run(() => this.#place(() => true)).catch(() => {});
    await this.#inner.close();
  }
}

function isLarge(row: RowKey): boolean {
  return row instanceof LargeRow;
}

function changesOf(row: RowKey & { readonly slot: number }): Omit<StoredRow, "body"> {
  return { bucket: changesBucket, key: auxPrefix(row), slot: row.slot, conflict: false };
}

/** Has damage given the changes of another row the key that this row's changes need? Then this row must not be late: the healing of the
 *  other row removes that key. */
function isKeyGarbled(row: RowKey, late: ReadonlyMap<string, Late>): boolean {
  return [...late.values()].some(({ garbled }) => garbled?.includes(auxPrefix(row)));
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

/** Stores a late row, and removes its changes. */
function wholeOf({ place, now }: Late): Commit["rows"] {
  return now
    ? [
        { ...place, body: encodeRow(now), conflict: false },
        { ...changesOf(place), body: null },
      ]
    : [];
}

function lateFrom(read: RowRead, row: RowRead | undefined): [string, Late] {
  const { record } = recordOfAuxRow(read);
  const stored = row?.body && read.body ? decodeRow(row.body) : null;
  const now = stored && read.body ? withChanges(stored, decodeRow(read.body)) : null;
  const sizeBytes = stored && now ? rowBytesMax(stored) + rowBytesMax(now) : 0;
  return [rowId(record), { place: { ...record, slot: read.slot }, stored, now, written: 0, sizeBytes }];
}

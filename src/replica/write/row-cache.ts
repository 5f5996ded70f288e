import type { Row } from "../../../crdt/index.ts";
import { countCells, decodeRow, EMPTY_ROW } from "../../../crdt/index.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { type MemorySizes, sizesOf } from "../../kernel/memory-sizes.ts";
import type { Limits } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import { cachedCellBytes } from "../rows/cell-weight.ts";
import type { KeyLocation } from "../rows/row-ids.ts";
import { rowId } from "../rows/row-ids.ts";
import type { RowDigests, WorkingRow } from "./transaction.ts";

// A cache of committed rows, so that hot keys are neither read nor decoded again.

/** New rows of a commit with this many rows aren't cached. Few of them are read soon, and the store's memtable has them
 *  meanwhile. In the cache they would evict rows that are in use, and add work for the garbage collector. */
const BULK_ROWS = 8;

/** Of the rows with more values, readers get one in each turn of the event loop. */
const LARGE_CELLS = 2_000;

type CacheLimits = Pick<Limits, "cacheBytes">;

/** Rows as of the last commit: from memory if they are there, else from the store. */
export class CommittedRowCache {
  readonly cache: RowCache;
  readonly #store: Store;
  readonly #placeOf: (key: RowKey) => KeyLocation;
  /** Undefined if there is no heap to protect, as in a simulation. */
  readonly #timers: Env["timers"] | undefined;
  readonly #largeReads = new Mutex();
  readonly #publishing = new Publishing();
  /** Rows that are being read from the store. A row goes into the cache only if no commit touched it meanwhile. */
  readonly #reading = new Map<string, symbol>();

  constructor(
    store: Store,
    limits: CacheLimits,
    placeOf: (key: RowKey) => KeyLocation,
    env?: Pick<Env, "memory" | "timers">,
  ) {
    this.#timers = env?.memory === undefined ? undefined : env.timers;
    this.#store = store;
    this.cache = new RowCache(limits, sizesOf(env));
    this.#placeOf = placeOf;
  }

  cached(id: string): CachedRow | undefined {
    return this.cache.get(id);
  }

  /** Returns null if the row's checksum is bad. */
  async read(key: RowKey): Promise<Row | null> {
    const id = rowId(key);
    const cached = this.cache.get(id);
    if (cached) return cached.row;
    const token = this.#reading.get(id) ?? Symbol(id);
    this.#reading.set(id, token);
    const [read] = await this.#store.readRows([this.#placeOf(key)], 1);
    if (read?.body && read.body.length > LARGE_CELLS) await this.#turnToDecode(read.body);
    await this.#publishing.settled(id);
    if (read && read.body === null) {
      this.#reading.delete(id);
      return null;
    }
    const row = read?.body ? decodeRow(read.body) : EMPTY_ROW;
    if (this.#reading.get(id) === token) {
      this.#reading.delete(id);
      if (read?.body)
        this.cache.put(id, {
          row,
          bytes: read.body.length,
          place: this.#placeOf(key),
          digests: undefined,
          showsAsItIs: undefined,
        });
    }
    return row;
  }

  /** The store completes many reads at once. Without turns, all their rows would be decoded before the first reader is
   *  done with its row. */
  #turnToDecode(body: Uint8Array): Promise<void> | undefined {
    const timers = this.#timers;
    if (!timers || countCells(body) <= LARGE_CELLS) return undefined;
    return this.#largeReads.run(() => new Promise<void>((resolve) => timers.soon(resolve)));
  }

  /** The end of the commit in flight, if that commit changes this row. */
  settled(key: RowKey): Promise<void> | undefined {
    return this.#publishing.settled(rowId(key));
  }

  /** To be called when a commit begins that changes some of these rows. */
  begin(rows: ReadonlyMap<string, WorkingRow>): void {
    this.#publishing.begin(rows);
  }

  /** To be called when the commit is durable and its vectors are published. */
  publish(changed: readonly WorkingRow[]): void {
    const isBulk = changed.length >= BULK_ROWS;
    for (const working of changed) {
      const { id } = working;
      this.#reading.delete(id);
      if (isBulk && working.beforeBytes === 0) this.cache.delete(id);
      else this.cache.putCommitted(id, working);
    }
    this.#publishing.end();
  }

  /** To be called when the commit failed. */
  abandon(): void {
    this.#publishing.end();
  }
}

/** A row as of the last commit, with derived values that would take four hashes to recompute. */
export interface CachedRow {
  readonly row: Row;
  /** Its stored size. */
  readonly bytes: number;
  readonly place: KeyLocation;
  /** Known once this process has written the row. */
  readonly digests: RowDigests | undefined;
  /** True if nothing in the row expires or was applied twice. Undefined until the row is first read. */
  showsAsItIs: boolean | undefined;
}

/** A row in memory counts as three times its stored bytes, plus this for its Maps, hashes and place. */
const ROW_OVERHEAD_BYTES = 1_024;

/** Rows in memory, bounded in bytes: the least recently used are forgotten. */
class RowCache {
  readonly #rows: LruMap<string, CachedRow>;
  readonly #limits: CacheLimits;
  readonly #cellBytes: number;
  readonly #defaultBytes: number;

  constructor(limits: CacheLimits, sizes: MemorySizes) {
    this.#cellBytes = cachedCellBytes(sizes);
    this.#defaultBytes = sizes.rowCacheBytes;
    this.#rows = new LruMap(limits.cacheBytes ?? this.#defaultBytes);
    this.#limits = limits;
  }

  get(id: string): CachedRow | undefined {
    return this.#rows.get(id);
  }

  put(id: string, cached: CachedRow): void {
    this.#rows.limitTo(this.#limits.cacheBytes ?? this.#defaultBytes); // a reload may have changed it
    this.#rows.set(
      id,
      cached,
      Math.max(cached.bytes * 3, cached.row.cells.size * this.#cellBytes) + ROW_OVERHEAD_BYTES,
    );
  }

  delete(id: string): void {
    this.#rows.delete(id);
  }

  /** Keeps what a batch made of a row, once that is durable. An empty row is not stored, so there is nothing to
   *  keep. */
  putCommitted(id: string, working: WorkingRow): void {
    if (working.committedBytes === 0) {
      this.#rows.delete(id);
      return;
    }
    const { row, place, digests, committedBytes: bytes } = working;
    this.put(id, { row, bytes, place, digests, showsAsItIs: undefined });
  }

  /** Evicts the rows that were neither read nor written since the last call. */
  evictUnused(): void {
    this.#rows.evictUnused();
  }

  clear(): void {
    this.#rows.clear();
  }
}

/** The rows of the commit in flight. A store exposes them just before it reports them durable, and their vectors are
 *  published only after that. A reader in between would get a session token that does not cover what it read. */
class Publishing {
  #current: {
    readonly rows: ReadonlyMap<string, WorkingRow>;
    readonly done: Promise<void>;
    readonly end: () => void;
  } | null = null;

  begin(rows: ReadonlyMap<string, WorkingRow>): void {
    let end: () => void = () => {};
    const done = new Promise<void>((resolve) => {
      end = resolve;
    });
    this.#current = { rows, done, end };
  }

  /** After the vectors were published, or when the commit failed. */
  end(): void {
    this.#current?.end();
    this.#current = null;
  }

  /** The end of the commit in flight, if that commit may change this row. */
  settled(row: string): Promise<void> | undefined {
    return this.#current?.rows.has(row) ? this.#current.done : undefined;
  }
}

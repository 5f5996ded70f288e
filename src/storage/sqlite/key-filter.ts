import { BloomFilter } from "../../kernel/bloom-filter.ts";
import type { Connection } from "./connection.ts";
import { hashOfKey, hashOfSlot, type KeyHash } from "./key-hash.ts";

// A Bloom filter of the table `rows`, so that a write of a new key, or of a request with a new Idempotency-Key, reads nothing.
//
// A false "absent" would overwrite a row unread (I4), or apply a request twice (I14). So each flush adds its rows before it writes them,
// and the filter is used only once a scan has added all earlier rows. The scan reads the table itself, so a damaged index can't mislead it.
// The filter also holds each row's slot, so that a row whose key is damaged is still read, and found to be damaged.

/** Scanning one row costs about this fraction of a read of an absent key. A store that seldom reads absent keys never builds a
 *  filter, and so saves the time and the memory. */
const MISSES_PER_ROW = 1 / 8;
const MISSES_MIN = 1_024;
const ITEMS_MIN = 2 ** 16;
const STEP_ROWS = 4_096;

const SQL = {
  // Never less than the number of rows, and found without a scan.
  lastId: "SELECT coalesce(max(id), 0) AS n FROM rows",
  rows: "SELECT count(*) AS n FROM rows",
  // Keys are hex, because a key may hold any byte. Many keys share one string: an object for each would cost five times as much.
  step: `SELECT bucket, max(id) AS id, group_concat(hex(key)) AS keys, json_group_array(slot) AS slots
    FROM (SELECT id, bucket, key, slot FROM rows NOT INDEXED WHERE id > ?1 ORDER BY id LIMIT ${STEP_ROWS}) GROUP BY bucket`,
};

/** The rows of one bucket in a step of the scan. */
interface Scanned {
  readonly bucket: string;
  /** The highest row id. */
  readonly id: number;
  readonly keys: string;
  readonly slots: string;
}

export interface KeyFilterOptions {
  readonly bytesMax: number;
  readonly readOn: <T>(read: (connection: Connection) => Promise<T>) => Promise<T>;
  /** Calls `begin` between two transactions. */
  readonly betweenFlushes: (begin: () => void) => Promise<void>;
}

export class KeyFilter {
  readonly #options: KeyFilterOptions;
  /** Receives the rows of each flush. */
  #filter: BloomFilter | null = null;
  #isComplete = false;
  #isBuilding = false;
  #misses = 0;
  /** The number of misses that triggers the next build. */
  #missesDue = MISSES_MIN;

  constructor(options: KeyFilterOptions) {
    this.#options = options;
  }

  /** False only if the table has no row at this key, and none in its slot. */
  mayHave(key: KeyHash, slot: number | undefined): boolean {
    const filter = this.#filter;
    if (!filter || !this.#isComplete) return true;
    if (filter.mayHave(key.block, key.bits)) return true;
    if (slot === undefined) return false;
    const { block, bits } = hashOfSlot(slot);
    return filter.mayHave(block, bits);
  }

  /** Must be called during a flush, under the writer's mutex, before the row is written. */
  add(key: KeyHash, slot: number): void {
    const filter = this.#filter;
    if (!filter) return;
    addHash(filter, key);
    addHash(filter, hashOfSlot(slot));
    // The filter saturates over time, because it keeps the keys of all rows that were deleted since it was built.
    if (filter.isSaturated) this.#drop();
  }

  #drop(): void {
    this.#filter = null;
    this.#isComplete = false;
  }

  /** Call this with the number of keys that a read of the table did not find. */
  noteMisses(misses: number): void {
    if (this.#filter || this.#isBuilding) return;
    this.#misses += misses;
    if (this.#misses < this.#missesDue) return;
    this.#isBuilding = true;
    // A read that finds the file broken reports that itself. After any other error, later misses begin another build.
    void this.#build()
      .catch(() => this.#drop())
      .finally(() => {
        this.#isBuilding = false;
      });
  }

  async #build(): Promise<void> {
    const { readOn, betweenFlushes, bytesMax } = this.#options;
    const count = async (sql: string): Promise<number> => (await readOn((file) => file.one<{ n: number }>(sql))).n;
    this.#missesDue = Math.max(MISSES_MIN, MISSES_PER_ROW * (await count(SQL.lastId)));
    if (this.#misses < this.#missesDue) return;
    this.#misses = 0;
    // A key and a slot for each row.
    const filter = new BloomFilter(Math.max(ITEMS_MIN, 2 * (await count(SQL.rows))), bytesMax);
    await betweenFlushes(() => {
      this.#filter = filter;
    });
    const lastId = await count(SQL.lastId);
    for (let afterId = 0; this.#filter === filter && !this.#isComplete;) {
      const after = afterId;
      const step = await readOn((file) => file.all<Scanned>(SQL.step, after));
      for (const { bucket, id, keys, slots } of step) {
        for (const hex of keys.split(","))
          addHash(filter, hashOfKey({ bucket, key: Buffer.from(hex, "hex").toString() }));
        for (const slot of JSON.parse(slots) as number[]) addHash(filter, hashOfSlot(slot));
        afterId = Math.max(afterId, id);
      }
      // Any row after `lastId` was written by a flush, which has already added it to the filter.
      this.#isComplete = this.#filter === filter && (step.length === 0 || afterId >= lastId);
    }
  }
}

function addHash(filter: BloomFilter, { block, bits }: KeyHash): void {
  filter.add(block, bits);
}

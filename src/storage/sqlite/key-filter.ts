import { BloomFilter } from "../../core/kernel/bloom-filter.ts";
import type { Connection } from "./connection.ts";
import { hashOfKey, hashOfSlot, type KeyHash } from "./key-hash.ts";

// A Bloom filter of the table `rows`, so that a write of a new key, or of a request with a new Idempotency-Key, reads nothing.
//
// A wrong "absent" would overwrite a row unread (I4), or count a request twice (I14). So each flush adds its rows before it writes them,
// and the filter answers only once a scan has added all rows from before. The scan reads the table, which no damaged index can mislead. The
// filter holds each row's slot, too, so that a row whose key is damaged is still read, and found to be damaged.

/** A scan costs about as much for each row as this part of a read of an absent key. A store that is seldom asked for such keys never
 *  pays for a filter, in time or in memory. */
const MISSES_PER_ROW = 1 / 8;
const MISSES_MIN = 1_024;
const ITEMS_MIN = 2 ** 16;
const STEP_ROWS = 4_096;

const SQL = {
  // Never less than the number of rows, and found without a scan.
  lastId: "SELECT coalesce(max(id), 0) AS n FROM rows",
  rows: "SELECT count(*) AS n FROM rows",
  // As hex, because a key may hold any byte. One text for many keys: an object for each would cost five times as much.
  step: `SELECT bucket, max(id) AS id, group_concat(hex(key)) AS keys, json_group_array(slot) AS slots
    FROM (SELECT id, bucket, key, slot FROM rows NOT INDEXED WHERE id > ?1 ORDER BY id LIMIT ${STEP_ROWS}) GROUP BY bucket`,
};

/** The rows of one bucket in a step of the scan. */
interface Scanned {
  readonly bucket: string;
  /** The highest one. */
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
  readonly #o: KeyFilterOptions;
  /** Takes the rows of each flush. */
  #filter: BloomFilter | null = null;
  #isComplete = false;
  #isBuilding = false;
  #misses = 0;
  /** So many misses begin the next build. */
  #missesDue = MISSES_MIN;

  constructor(options: KeyFilterOptions) {
    this.#o = options;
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

  /** Must be called in a flush's turn, before it writes this row. */
  add(key: KeyHash, slot: number): void {
    const filter = this.#filter;
    if (!filter) return;
    addHash(filter, key);
    addHash(filter, hashOfSlot(slot));
    // It still has the keys of all rows that were deleted since it was built.
    if (filter.isSaturated) this.#drop();
  }

  #drop(): void {
    this.#filter = null;
    this.#isComplete = false;
  }

  /** To be called for keys that a read of the table did not find. */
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
    const { readOn, betweenFlushes, bytesMax } = this.#o;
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
    for (let afterId = 0; this.#filter === filter && !this.#isComplete; ) {
      const after = afterId;
      const step = await readOn((file) => file.all<Scanned>(SQL.step, after));
      for (const { bucket, id, keys, slots } of step) {
        for (const hex of keys.split(","))
          addHash(filter, hashOfKey({ bucket, key: Buffer.from(hex, "hex").toString() }));
        for (const slot of JSON.parse(slots) as number[]) addHash(filter, hashOfSlot(slot));
        afterId = Math.max(afterId, id);
      }
      // Rows that are appended from here on came by a flush that has added them.
      this.#isComplete = this.#filter === filter && (step.length === 0 || afterId >= lastId);
    }
  }
}

function addHash(filter: BloomFilter, { block, bits }: KeyHash): void {
  filter.add(block, bits);
}

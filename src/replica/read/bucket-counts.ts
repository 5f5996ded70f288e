import { isPresent, type Row } from "../../../crdt/index.ts";
import { compareText } from "../../kernel/bytes.ts";
import { isMarkKey } from "../../kernel/device-mark-keys.ts";
import type { RowRead, Store } from "../../storage/store.ts";
import { deletedRecords, tombstoneBucket } from "../gc/tombstone-index.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import type { WorkingRow } from "../write/transaction.ts";

// Record counts by bucket, maintained incrementally so that asking for them costs no scan.

interface Parts {
  readonly store: Pick<Store, "buckets">;
  /** Runs a function between two transactions. */
  readonly alone: <T>(run: () => Promise<T>) => Promise<T>;
}

/** The changes of all commits since a count began, and the result of that count once it is complete. */
interface Tally {
  readonly rows: Map<string, number>;
  /** How many of a bucket's rows are marks of devices, or hold only the tombstones of a deleted record. */
  readonly hidden: Map<string, number>;
  isComplete: boolean;
}

/** The number of records in each bucket. Counting reads a whole index, so it happens once, on first use, while writes
 *  continue. Each commit after the beginning of the count updates the numbers. */
export class BucketCounts {
  readonly #parts: Parts;
  #tally: Tally | null = null;
  #counting: Promise<void> | null = null;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Returns the buckets that have records, sorted by name. */
  async all(withMarks = false): Promise<{ bucket: string; rows: number }[]> {
    while (!this.#tally?.isComplete) {
      this.#counting ??= this.#count().finally(() => {
        this.#counting = null;
      });
      await this.#counting;
    }
    const { rows, hidden } = this.#tally;
    return [...rows]
      .map(([bucket, all]) => ({ bucket, rows: all - (withMarks ? 0 : (hidden.get(bucket) ?? 0)) }))
      .filter((count) => count.rows > 0)
      .sort((a, b) => compareText(a.bucket, b.bucket));
  }

  async #count(): Promise<void> {
    const { store, alone } = this.#parts;
    const tally: Tally = { rows: new Map(), hidden: new Map(), isComplete: false };
    const onRows = (rows: readonly RowRead[]): void => {
      for (const { bucket, key } of deletedRecords(rows)) if (!isMarkKey(key)) addTo(tally.hidden, bucket, 1);
    };
    // Between two transactions, so that each commit is either counted or passed to `committed`. The slow count is
    // awaited outside.
    const { counting } = await alone(async () => {
      this.#tally = tally;
      return { counting: store.buckets({ bucket: tombstoneBucket, onRows }) };
    });
    // The writer decides what an error of the store means for the node.
    const buckets = await counting.catch((error: unknown) => alone(() => Promise.reject(error)));
    for (const { bucket, rows, marks = 0 } of buckets.filter((entry) => !isAuxRow(entry))) {
      addTo(tally.rows, bucket, rows);
      addTo(tally.hidden, bucket, marks);
    }
    tally.isComplete = true;
  }

  /** To be called after each commit, with the rows that it changed. */
  committed(rows: readonly WorkingRow[]): void {
    const tally = this.#tally;
    if (!tally) return;
    for (const { place, beforeBytes, committedBytes, before, row } of rows) {
      const change = Number(committedBytes > 0) - Number(beforeBytes > 0);
      const hidden = isMarkKey(place.key) ? change : Number(isDeleted(row)) - Number(isDeleted(before));
      if (change !== 0) addTo(tally.rows, place.bucket, change);
      if (hidden !== 0) addTo(tally.hidden, place.bucket, hidden);
    }
  }

  /** To be called when a row was found to be damaged: it counts as absent from then on, though it is stored. Also when
   *  an index was rebuilt. A count that is running then begins again. */
  forget(): void {
    this.#tally = null;
  }
}

function isDeleted(row: Row): boolean {
  return row.cells.size > 0 && !isPresent(row);
}

function addTo(counts: Map<string, number>, bucket: string, change: number): void {
  const count = (counts.get(bucket) ?? 0) + change;
  if (count !== 0) counts.set(bucket, count);
  else counts.delete(bucket);
}

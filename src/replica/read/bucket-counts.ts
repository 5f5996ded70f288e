import { isPresent, type Row } from "../../../crdt/index.ts";
import { compareText } from "../../core/kernel/bytes.ts";
import { isMarkKey } from "../../core/kernel/device-mark-keys.ts";
import type { Store } from "../../storage/store.ts";
import { deletedRecords } from "../gc/tombstone-index.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import type { WorkingRow } from "../write/transaction.ts";

// Record counts by bucket, maintained incrementally so that asking for them costs no scan.

interface Parts {
  readonly store: Pick<Store, "buckets" | "scanKeys">;
  /** Runs a function between two transactions. */
  readonly alone: <T>(run: () => Promise<T>) => Promise<T>;
}

/** The number of records in each bucket. Counting reads a whole index, so it happens once, on first use. After that, each commit updates
 *  the numbers. */
export class BucketCounts {
  readonly #parts: Parts;
  #counts: Map<string, number> | null = null;
  /** How many of a bucket's rows are marks of devices, or hold only the tombstones of a deleted record. */
  #hidden = new Map<string, number>();
  #counting: Promise<void> | null = null;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Returns the buckets that have records, sorted by name. */
  async all(withMarks = false): Promise<{ bucket: string; rows: number }[]> {
    while (!this.#counts) {
      this.#counting ??= this.#count().finally(() => {
        this.#counting = null;
      });
      await this.#counting;
    }
    return [...this.#counts]
      .map(([bucket, rows]) => ({ bucket, rows: rows - (withMarks ? 0 : (this.#hidden.get(bucket) ?? 0)) }))
      .filter(({ rows }) => rows > 0)
      .sort((a, b) => compareText(a.bucket, b.bucket));
  }

  #count(): Promise<void> {
    return this.#parts.alone(async () => {
      const buckets = await this.#parts.store.buckets();
      this.#hidden = new Map(buckets.flatMap(({ bucket, marks }) => (marks ? [[bucket, marks]] : [])));
      for await (const { bucket, key } of deletedRecords(this.#parts.store))
        if (!isMarkKey(key)) addTo(this.#hidden, bucket, 1);
      this.#counts = new Map(buckets.filter((entry) => !isAuxRow(entry)).map(({ bucket, rows }) => [bucket, rows]));
    });
  }

  /** To be called after each commit, with the rows that it changed. */
  committed(rows: readonly WorkingRow[]): void {
    if (!this.#counts) return;
    for (const { place, beforeBytes, committedBytes, before, row } of rows) {
      const change = Number(committedBytes > 0) - Number(beforeBytes > 0);
      const hidden = isMarkKey(place.key) ? change : Number(isDeleted(row)) - Number(isDeleted(before));
      if (change !== 0) addTo(this.#counts, place.bucket, change);
      if (hidden !== 0) addTo(this.#hidden, place.bucket, hidden);
    }
  }

  /** To be called when a row was found to be damaged: it counts as absent from then on, though it is stored. */
  forget(): void {
    this.#counts = null;
  }
}

function isDeleted(row: Row): boolean {
  return row.cells.size > 0 && !isPresent(row);
}

function addTo(counts: Map<string, number>, bucket: string, change: number): void {
  const count = (counts.get(bucket) ?? 0) + change;
  if (count > 0) counts.set(bucket, count);
  else counts.delete(bucket);
}

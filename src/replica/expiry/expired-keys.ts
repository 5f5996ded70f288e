import type { RowKey, Store } from "../../storage/store.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";
import type { ExpiryFilter } from "./expiry-filter.ts";
import { dueBucket, dueFrom, dueMs } from "./expiry-index.ts";

// Expiry writes nothing, so change feeds and SQL tables can't learn of it from commits. They ask here.

const PAGE = { limit: 500, maxBytes: 2 ** 20 };
/** A record that was prolonged may stand at its old end for this time, until the reaper has moved it to the new one. */
export const LATE_MS = 60_000;

/** Lists the keys that expire in a time range, or that show again because a clock was set back. */
export class ExpiredKeys {
  /** The present time (wall ms), by the clock that decides what reads show. */
  readonly nowMs: () => number;
  /** The time that has certainly come (wall ms); -Infinity if nobody can tell. Only this time may decide a removal (I15). */
  readonly earliestNowMs: () => number;
  readonly #store: Pick<Store, "scanKeys">;

  constructor(store: Pick<Store, "scanKeys">, { nowMs }: Pick<ExpiryFilter, "nowMs">, earliestNowMs: () => number) {
    this.earliestNowMs = earliestNowMs;
    this.#store = store;
    this.nowMs = nowMs;
  }

  /** All records that end between these times, and some others. Records that were removed since are in the log. */
  async *between(fromMs: number, toMs: number): AsyncGenerator<readonly RowKey[], void> {
    for (let after = dueFrom(Math.max(0, fromMs - LATE_MS)); ; ) {
      const due = await this.#store.scanKeys({ bucket: dueBucket, prefix: "", after, ...PAGE });
      const some = due.filter((row) => dueMs(row) <= toMs);
      if (some.length > 0) yield some.map((row) => recordOfAuxRow(row).record);
      const last = due.at(-1);
      if (!last || some.length < due.length) return;
      after = last.key;
    }
  }
}

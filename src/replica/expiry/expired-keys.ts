import type { RowKey, Store } from "../../storage/store.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";
import type { ExpiryFilter } from "./expiry-filter.ts";
import { dueBucket, dueFrom, dueMs } from "./expiry-index.ts";

// Expiry writes nothing, so change feeds and SQL tables can't learn of it from commits. They query the expiry index
// through this class.

const PAGE = { limit: 500, maxBytes: 2 ** 20 };
/** A record whose TTL was extended may stay indexed at its old expiry time for this long, until the reaper moves it to
 *  the new time. */
export const LATE_MS = 60_000;

/** Lists the keys that expire in a time range, or that become visible again because a clock was set back. */
export class ExpiredKeys {
  /** The present time (wall ms), by the clock that decides what reads show. */
  readonly nowMs: () => number;
  /** A lower bound on the true time (wall ms); -Infinity if none is known. Only this time may decide a removal
   *  (I15). */
  readonly earliestNowMs: () => number;
  readonly #store: Pick<Store, "scanKeys">;

  constructor(store: Pick<Store, "scanKeys">, { nowMs }: Pick<ExpiryFilter, "nowMs">, earliestNowMs: () => number) {
    this.earliestNowMs = earliestNowMs;
    this.#store = store;
    this.nowMs = nowMs;
  }

  /** All records that expire between these times, and possibly others. Records that were removed since are in the
   *  log. */
  async *between(fromMs: number, toMs: number): AsyncGenerator<readonly RowKey[], void> {
    for (let after = dueFrom(Math.max(0, fromMs - LATE_MS)); ;) {
      const due = await this.#store.scanKeys({ bucket: dueBucket, prefix: "", after, ...PAGE });
      const inRange = due.filter((row) => dueMs(row) <= toMs);
      if (inRange.length > 0) yield inRange.map((row) => recordOfAuxRow(row).record);
      const last = due.at(-1);
      if (!last || inRange.length < due.length) return;
      after = last.key;
    }
  }
}

import type { Dot } from "../../../crdt/index.ts";
import { decodeRow, hiddenDots, parseDotKey } from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey, RowRead, Store } from "../../storage/store.ts";
import { commitOf } from "../../storage/store.ts";
import type { ExpiryFilter } from "../expiry/expiry-filter.ts";
import { ExpiryHorizon, type ExpiryHorizonOptions } from "../expiry/expiry-horizon.ts";
import { bucketOfDay, DAY_MS, DAYS, dayOf, REPEAT_MS, readReceipt } from "../idempotency/receipts.ts";
import { forgottenBucket } from "../old-formats/old-receipts.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";
import type { Partition } from "../rows/partitions.ts";
import { rowSteps } from "../rows/row-steps.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Garbage collection of idempotency receipts, once their keys are too old to be repeated.

/** How many rows are checked together. Writes continue between steps. */
const STEP = { limit: 1_000, maxBytes: 2 ** 20 };

const OVER = { author: "starling", reason: "another copy of this value was removed" };

/** How long receipts are kept if a member is unreachable. Higher: requests that it accepted during a network partition
 *  are still applied once after a longer partition; but each receipt takes about 150 bytes on disk. */
export const KEEP_MS: number = (DAYS - 2) * DAY_MS;

export interface ReceiptGcOptions extends Omit<ExpiryHorizonOptions, "replication"> {
  readonly env: Pick<Env, "clock" | "account">;
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly partitions: readonly Partition[];
  readonly expiryFilter: Pick<ExpiryFilter, "nowMs">;
}

/** Deletes the receipts of requests that may no longer be retried. This node must first have everything that any owner
 *  accepted until then, because a duplicate that arrived later would be applied again. */
export class ReceiptGc {
  readonly #options: ReceiptGcOptions;
  readonly #horizon: ExpiryHorizon;
  /** The receipts of all days up to this one are forgotten. */
  #upTo = Number.NEGATIVE_INFINITY;

  constructor(options: ReceiptGcOptions) {
    this.#options = options;
    this.#horizon = new ExpiryHorizon({ ...options, replication: { historyMs: KEEP_MS } });
  }

  async run(): Promise<void> {
    await this.#drop(forgottenBucket(this.#options.expiryFilter.nowMs()), () => true);
    const completeMs = Math.min(...this.#options.partitions.map(({ id }) => this.#horizon.now(id).removableMs));
    if (!Number.isFinite(completeMs)) return;
    // Only for the day before this time has the retry window of every request closed.
    const last = dayOf(completeMs - REPEAT_MS) - 1;
    for (let day = Math.max(this.#upTo + 1, last - DAYS + 3); day <= last; day++) {
      const isExpired = (row: RowRead): boolean => firstDayOf(row) <= day;
      if (!(await this.#drop(bucketOfDay(day), isExpired))) return;
      this.#upTo = day;
    }
  }

  /** Returns false if the disk was full. */
  async #drop(bucket: string, isOld: (row: RowRead) => boolean): Promise<boolean> {
    const { store, pipeline } = this.#options;
    for (let after: string | undefined; ;) {
      const rows = await store.scanKeys({ bucket, prefix: "", ...STEP, ...(after !== undefined && { after }) });
      const last = rows.at(-1);
      if (!last) return true;
      after = last.key;
      const old = rows.filter(isOld);
      if (old.length === 0) continue;
      await this.#removeHidden(old);
      const deletions = old.map(({ bucket: name, key, slot }) => ({
        bucket: name,
        key,
        slot,
        body: null,
        conflict: false,
      }));
      if (!(await pipeline.housekeep(commitOf({ rows: deletions })))) return false;
    }
  }

  /** Removes the values that only these receipts hide, because they would reappear without the receipts. */
  async #removeHidden(receipts: readonly RowRead[]): Promise<void> {
    const records = new Map<string, RowKey>();
    for (const row of receipts) {
      if (!row.body || readReceipt(row.body).duplicates.length < 2) continue;
      const { record } = recordOfAuxRow(row);
      records.set(`${record.bucket}/${record.key}`, record);
    }
    if (records.size === 0) return;
    const { pipeline } = this.#options;
    for await (const { keys, reads } of rowSteps(this.#options, "background", [...records.values()])) {
      const writes = keys.flatMap((record, i) => {
        const dots = hiddenIn(reads[i]);
        return dots.length === 0
          ? []
          : [{ ...record, ops: [{ path: [], removeAll: true } as const], seen: { dots }, ...OVER }];
      });
      for (const step of pipeline.stepsOf(writes)) await pipeline.writeInBackground(step);
    }
  }
}

/** A damaged receipt may be of today, so it stays until its leaf is healed, or its bucket is forgotten. */
function firstDayOf({ body }: RowRead): number {
  if (!body) return Number.POSITIVE_INFINITY;
  return dayOf(Math.min(...readReceipt(body).duplicates.map(({ atMs }) => atMs)));
}

function hiddenIn(read: RowRead | undefined): Dot[] {
  return read?.body ? [...hiddenDots(decodeRow(read.body))].map(parseDotKey) : [];
}

import type { Reader } from "../../kernel/bytes.ts";
import { parseActorId } from "../../kernel/ids.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import { type ReceiptCount, type ReceiptDuplicate, readPath } from "../idempotency/receipt-fields.ts";
import { auxPrefix } from "../rows/aux-rows.ts";

// Idempotency receipts as feature levels below 3 have stored them: in four buckets that take turns, each for half a day, and
// with one entry in each receipt.

const HOUR_MS = 3_600_000;
const OLD_PERIOD_MS = 12 * HOUR_MS;
const OLD_PERIODS = 4;
/** The present bucket, and the two before. */
const OLD_KNOWN = 3;

function oldBucketAt(period: number): string {
  return `$requests${((period % OLD_PERIODS) + OLD_PERIODS) % OLD_PERIODS}`;
}

export const oldBuckets: readonly string[] = Array.from({ length: OLD_PERIODS }, (_, period) => oldBucketAt(period));

/** The old bucket whose receipts are too old, and which is used next. */
export function forgottenBucket(nowMs: number): string {
  return oldBucketAt(Math.floor(nowMs / OLD_PERIOD_MS) + 1);
}

/** The possible keys of a request's old receipt. */
export function oldKeys(record: RowKey, id: string, nowMs: number): RowKey[] {
  const period = Math.floor(nowMs / OLD_PERIOD_MS);
  return Array.from({ length: OLD_KNOWN }, (_, i) => ({
    bucket: oldBucketAt(period - i),
    key: auxPrefix(record) + id,
  }));
}

/** Finds out whether the old buckets must still be read. Receipts may remain there for a day and a half after the
 *  upgrade. */
export class OldReceiptProbe {
  readonly #store: Store;
  #hasAny = true;
  #nextCheckMs = 0;

  constructor(store: Store) {
    this.#store = store;
  }

  async hasAny(nowMs: number): Promise<boolean> {
    if (nowMs < this.#nextCheckMs) return this.#hasAny;
    const probe = { prefix: "", limit: 1, maxBytes: 1 };
    const scans = await Promise.all(oldBuckets.map((bucket) => this.#store.scanKeys({ bucket, ...probe })));
    this.#hasAny = scans.some((rows) => rows.length > 0);
    this.#nextCheckMs = this.#hasAny ? nowMs + HOUR_MS : Number.POSITIVE_INFINITY;
    return this.#hasAny;
  }
}

export const OLD_VERSION = 1;

export function readOld(input: Reader): ReceiptDuplicate {
  const [actor, first, last] = [parseActorId(input.text()), input.uint(), input.uint()];
  const counted = Array.from({ length: input.count(3) }, (): ReceiptCount => {
    const path = readPath(input);
    const isNegative = input.u8() === 1;
    const by = input.bigUint();
    const added = isNegative ? { plus: 0n, minus: by } : { plus: by, minus: 0n };
    return { path, base: 0, plus: 0n, minus: 0n, added };
  });
  return { actor, first, last, atMs: 0, values: "owed", counted, changed: [], removed: [], adds: true };
}

import { assert } from "../../kernel/assert.ts";
import { type Reader, Writer } from "../../kernel/bytes.ts";
import { parseActorId } from "../../kernel/ids.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import {
  type Receipt,
  type ReceiptCount,
  type ReceiptDuplicate,
  readPath,
  writePath,
} from "../idempotency/receipt-fields.ts";
import { auxPrefix } from "../rows/aux-rows.ts";

// Idempotency receipts as feature levels below 3 store them: in four buckets that take turns, each for half a day, and
// with one entry in each receipt. Those levels read no other buckets.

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

/** The possible keys of a request's old receipt. The first is the key under which a receipt is stored now. */
export function oldKeys(record: RowKey, id: string, nowMs: number): RowKey[] {
  const period = Math.floor(nowMs / OLD_PERIOD_MS);
  return Array.from({ length: OLD_KNOWN }, (_, i) => ({
    bucket: oldBucketAt(period - i),
    key: auxPrefix(record) + id,
  }));
}

/** Finds out whether the old buckets must still be read. Receipts may remain there for a day and a half after the
 *  cluster has reached feature level 3. */
export class OldReceiptProbe {
  readonly #store: Store;
  #hasAny = true;
  #nextCheckMs = 0;

  constructor(store: Store) {
    this.#store = store;
  }

  /** @param mayNoteDuplicates false while the cluster still writes old receipts */
  async hasAny(mayNoteDuplicates: boolean, nowMs: number): Promise<boolean> {
    if (!mayNoteDuplicates) {
      this.#nextCheckMs = 0;
      return true;
    }
    if (nowMs < this.#nextCheckMs) return this.#hasAny;
    const probe = { prefix: "", limit: 1, maxBytes: 1 };
    const scans = await Promise.all(oldBuckets.map((bucket) => this.#store.scanKeys({ bucket, ...probe })));
    this.#hasAny = scans.some((rows) => rows.length > 0);
    this.#nextCheckMs = this.#hasAny ? nowMs + HOUR_MS : Number.POSITIVE_INFINITY;
    return this.#hasAny;
  }
}

export const OLD_VERSION = 1;

/** Encodes a receipt with a single entry, as feature levels below 3 read it. */
export function encodeOld(receipt: Receipt): Uint8Array {
  const [only] = receipt.duplicates;
  assert(only !== undefined, "a request counts by some entry");
  const { actor, first, last, counted } = only;
  const out = new Writer().u8(OLD_VERSION).bytes(receipt.idempotencyKey.id).bytes(receipt.idempotencyKey.body);
  out.text(actor).uint(first).uint(last).uint(counted.length);
  for (const { path, added } of counted) {
    const isNegative = added.minus > 0n;
    writePath(out, path)
      .u8(isNegative ? 1 : 0)
      .bigUint(isNegative ? added.minus : added.plus);
  }
  return out.finish();
}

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

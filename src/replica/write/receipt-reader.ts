import type { Entry } from "../../../crdt/index.ts";
import { toHex } from "../../kernel/bytes.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import { joinReceipts } from "../idempotency/deduplication.ts";
import { RECEIPTS_MAX } from "../idempotency/duplicate-cycles.ts";
import { keysOfDuplicates, keysOfRequest, type Receipt, readReceipt, receiptBuckets } from "../idempotency/receipts.ts";
import { OldReceiptProbe, oldBuckets } from "../old-formats/old-receipts.ts";
import { auxPrefix } from "../rows/aux-rows.ts";
import { readAllRows } from "../rows/row-steps.ts";
import type { Write } from "../types/records.ts";
import type { Transaction, WorkingRow } from "./transaction.ts";

// Reads idempotency receipts from the store, for a transaction that is being planned.

/** The most bytes that are read of one record's receipts of one day. */
const RECEIPT_BYTES = 4 * 2 ** 20;

export class ReceiptReader {
  readonly #store: Store;
  readonly #onDamage: (record: RowKey) => void;
  readonly #oldReceipts: OldReceiptProbe;

  /** @param onDamage called with the record of a receipt whose checksum is wrong */
  constructor(store: Store, onDamage: (record: RowKey) => void) {
    this.#store = store;
    this.#onDamage = onDamage;
    this.#oldReceipts = new OldReceiptProbe(store);
  }

  /** Reads the receipts of idempotent requests, which say whether a request was already applied. */
  async readInto(batch: Transaction, writes: readonly Write[], entries: readonly Entry[]): Promise<void> {
    if (!writes.some(isIdempotent) && !entries.some(({ request }) => request)) return;
    const nowMs = batch.context.expiryFilter.nowMs();
    const hasOld = await this.#oldReceipts.hasAny(nowMs);
    const wanted: { readonly record: RowKey; readonly keys: readonly RowKey[] }[] = [];
    for (const record of writes) {
      if (record.kind === "gc") continue;
      if (record.idempotencyKey)
        wanted.push({ record, keys: keysOfRequest(record, toHex(record.idempotencyKey.id), nowMs, hasOld) });
      if (record.firstKeyId)
        wanted.push({ record, keys: keysOfRequest(record, toHex(record.firstKeyId), nowMs, hasOld) });
    }
    for (const record of entries)
      if (record.request)
        wanted.push({ record, keys: keysOfDuplicates(record, toHex(record.request.id), nowMs, hasOld) });
    const sought: RowKey[] = [];
    for (const { keys } of wanted) for (const key of keys) sought.push(key);
    const rows = await readAllRows(this.#store, sought);
    let at = 0;
    for (const { record, keys } of wanted) {
      let known: Receipt | null = null;
      for (const end = at + keys.length; at < end; at++) {
        const receipt = this.#receiptIn(record, rows[at]?.body);
        // An old receipt stays when a later one replaces it, and may name a duplicate that was undone since.
        if (!receipt || (known && oldBuckets.includes(sought[at]?.bucket ?? ""))) continue;
        known = known ? joinReceipts(known, receipt) : receipt;
      }
      if (known) batch.receipts.learn(record, known);
    }
  }

  /** All receipts of a record, with those of the transaction. Null if there are too many. */
  async allOf(batch: Transaction, { id, place }: WorkingRow): Promise<Receipt[] | null> {
    const stored: Receipt[] = [];
    for (const bucket of receiptBuckets) {
      const range = { bucket, prefix: auxPrefix(place), limit: RECEIPTS_MAX, maxBytes: RECEIPT_BYTES };
      const rows = await this.#store.scanKeys(range);
      stored.push(...rows.flatMap(({ body }) => this.#receiptIn(place, body) ?? []));
      if (stored.length >= RECEIPTS_MAX) return null;
    }
    return batch.receipts.ofRecord(id, stored);
  }

  /** A damaged receipt must not count as missing: a retry would be applied again, and its receipt would overwrite the
   *  evidence.
   *  @param body undefined if there is no such row, and null if its checksum is wrong */
  #receiptIn(record: RowKey, body: Uint8Array | null | undefined): Receipt | null {
    if (body === null) this.#onDamage(record);
    return body ? readReceipt(body) : null;
  }
}

function isIdempotent(write: Write): boolean {
  return write.kind !== "gc" && Boolean(write.idempotencyKey);
}

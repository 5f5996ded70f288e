import { type Entry, readChanges, readDots, VALUE_DIGEST_BYTES, writeChanges, writeDots } from "../../../crdt/index.ts";
import { assert, InputError } from "../../kernel/assert.ts";
import { Reader, toHex, Writer } from "../../kernel/bytes.ts";
import { parseActorId } from "../../kernel/ids.ts";
import type { RowKey, StoredRow } from "../../storage/store.ts";
import { OLD_VERSION, oldBuckets, oldKeys, readOld } from "../old-formats/old-receipts.ts";
import { auxPrefix } from "../rows/aux-rows.ts";
import type { KeyLocation } from "../rows/row-ids.ts";
import { type Receipt, type ReceiptCount, type ReceiptDuplicate, readPath, writePath } from "./receipt-fields.ts";

// Idempotency receipts: the stored proof that a request was applied, with their keys and their encoding.

export type { Receipt };

// Receipts are stored in auxiliary rows next to their records (replica/rows/aux-rows.ts). The bucket of such a row
// stands for the day on which the request was first accepted, so that the oldest receipts are found together.

export const DAY_MS: number = 24 * 3_600_000;
/** For how long a client may repeat a request after it was first sent. */
export const REPEAT_MS: number = DAY_MS;
/** Buckets are reused after this many days. Higher: a member may be down for longer before the others forget
 *  idempotency keys without waiting for it. */
export const DAYS = 10;

const BUCKET = "$requests";
const DAY_BUCKETS: readonly string[] = Array.from({ length: DAYS }, (_, day) => `${BUCKET}-${day}`);

export function isReceipt({ bucket }: Pick<RowKey, "bucket">): boolean {
  return bucket.startsWith(BUCKET);
}

export function bucketOfDay(day: number): string {
  return DAY_BUCKETS[((day % DAYS) + DAYS) % DAYS] as string;
}

export function dayOf(atMs: number): number {
  return Math.floor(atMs / DAY_MS);
}

export const receiptBuckets: readonly string[] = [...oldBuckets, ...DAY_BUCKETS];

/** The possible keys of the receipt for a request that a client sends or retries now. */
export function keysOfRequest(record: RowKey, id: string, nowMs: number, hasOld: boolean): RowKey[] {
  // Include tomorrow: the clock of the node that accepted the request may have been ahead.
  const days = keysOfDays(record, id, [0, -1, 1], nowMs);
  return hasOld ? [...days, ...oldKeys(record, id, nowMs)] : days;
}

/** The possible keys of receipts for other duplicates of this entry's request. */
export function keysOfDuplicates(entry: Entry, id: string, nowMs: number, hasOld: boolean): RowKey[] {
  const days = keysOfDays(entry, id, [0, -1, 1], entry.stamp.hlc.ms);
  return hasOld ? [...days, ...oldKeys(entry, id, nowMs)] : days;
}

/** The possible keys of receipts for further duplicates, besides those that a peer's receipt lists. */
export function keysBeside(record: RowKey, receipt: Receipt): RowKey[] {
  return keysOfDays(
    record,
    toHex(receipt.idempotencyKey.id),
    [0, -1, 1],
    Math.min(...receipt.duplicates.map(({ atMs }) => atMs)),
  );
}

function keysOfDays(record: RowKey, id: string, days: readonly number[], atMs: number): RowKey[] {
  const key = auxPrefix(record) + id;
  return days.map((day) => ({ bucket: bucketOfDay(dayOf(atMs) + day), key }));
}

export function receiptRow(place: KeyLocation, receipt: Receipt, nowMs: number): StoredRow {
  const id = toHex(receipt.idempotencyKey.id);
  const times = receipt.duplicates.map(({ atMs }) => atMs || nowMs);
  const [here] = keysOfDays(place, id, [0], Math.min(...times));
  assert(here !== undefined, "each time has a bucket");
  return { bucket: here.bucket, key: here.key, slot: place.slot, body: encodeReceipt(receipt), conflict: false };
}

// ---- bodies

const VERSION = 2;

const VALUES = ["own", "alike", "owed"] as const;
/** A flag in the byte that has the index of `values`. */
const WITH_DIGEST = 8;

export function encodeReceipt(receipt: Receipt): Uint8Array {
  const { id, body } = receipt.idempotencyKey;
  const out = new Writer().u8(VERSION).bytes(id).bytes(body).uint(receipt.duplicates.length);
  for (const { actor, first, last, atMs, values, digest, counted, changed, removed, adds } of receipt.duplicates) {
    out.text(actor).uint(first).uint(last).uint(atMs);
    writeDots(out, removed);
    out.u8(VALUES.indexOf(values) * 2 + (adds ? 1 : 0) + (digest ? WITH_DIGEST : 0));
    if (digest) out.raw(digest);
    out.uint(counted.length);
    for (const { path, base, plus, minus, added } of counted) {
      writePath(out, path).uint(base);
      out.bigUint(plus).bigUint(minus).bigUint(added.plus).bigUint(added.minus);
    }
    writeChanges(out, changed);
    for (const { path } of changed) writePath(out, path);
  }
  return out.finish();
}

export function readReceipt(body: Uint8Array): Receipt {
  const input = new Reader(body);
  const version = input.u8();
  if (version !== VERSION && version !== OLD_VERSION)
    throw new InputError("bad-encoding", "unknown version of a receipt");
  const key = { id: input.bytes(), body: input.bytes() };
  const all =
    version === OLD_VERSION ? [readOld(input)] : Array.from({ length: input.count(6) }, () => readDuplicate(input));
  input.end();
  if (all.length === 0) throw new InputError("bad-encoding", "a receipt without an entry");
  return { idempotencyKey: key, duplicates: all };
}

function readDuplicate(input: Reader): ReceiptDuplicate {
  const actor = parseActorId(input.text());
  const first = input.uint();
  const last = input.uint();
  const atMs = input.uint();
  const removed = readDots(input);
  const kind = input.u8();
  const values = VALUES[(kind & ~WITH_DIGEST) >> 1];
  const digest = kind & WITH_DIGEST ? input.raw(VALUE_DIGEST_BYTES) : undefined;
  if (values === undefined || (digest && values !== "alike")) throw new InputError("bad-encoding", "malformed receipt");
  const counted = Array.from({ length: input.count(6) }, (): ReceiptCount => {
    const path = readPath(input);
    const base = input.uint();
    const plus = input.bigUint();
    const minus = input.bigUint();
    return { path, base, plus, minus, added: { plus: input.bigUint(), minus: input.bigUint() } };
  });
  const changed = readChanges(input).map((change) => ({ ...change, path: readPath(input) }));
  return {
    actor,
    first,
    last,
    atMs,
    values,
    ...(digest && { digest }),
    counted,
    changed,
    removed,
    adds: kind % 2 === 1,
  };
}

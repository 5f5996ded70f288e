import {
  bucketOfEntry,
  decodeEntry,
  decodePart,
  decodeRow,
  encodeEntry,
  encodePart,
  encodeRow,
  remainsOfEntry,
  remainsOfPart,
  remainsOfRow,
  stampOfEntry,
} from "../../../crdt/index.ts";
import { concatBytes, fromUtf8, Reader, utf8, Writer } from "../../kernel/bytes.ts";
import type { RowKey } from "../../storage/store.ts";
import { isDue } from "../expiry/expiry-index.ts";
import { withOwnValues } from "../idempotency/receipt-fields.ts";
import { encodeReceipt, readReceipt } from "../idempotency/receipts.ts";
import { isAuxRow, recordOfAuxRow } from "../rows/aux-rows.ts";
import { documentOf, isPart } from "../rows/document-parts.ts";
import type { JournalBody } from "../write/conflict-journal.ts";
import type { Keyring } from "./keyring.ts";

// The format of encrypted rows and log entries. Their dots stay readable, so replicas converge even without the key.

// An encrypted body has three parts: a marker byte that no other body begins with, the part that is readable without
// the key, and the ciphertext of the complete body. A body that was written after the key was destroyed has no
// ciphertext.
const ENCRYPTED = 0xe5;

export function isEncrypted(body: Uint8Array): boolean {
  return body[0] === ENCRYPTED;
}

/** How to encrypt a body: the bucket whose key is used, and what remains readable without that key. */
export interface Kind {
  readonly bucket: string;
  /** The associated data. The ciphertext is bound to this text, so it can't be decrypted if it is moved elsewhere. */
  readonly about: string;
  readonly remains: (plain: Uint8Array) => Uint8Array;
}

export function encrypt(keyring: Keyring, { bucket, about, remains }: Kind, plain: Uint8Array): Uint8Array {
  const head = new Writer().u8(ENCRYPTED).bytes(remains(plain)).finish();
  const ciphertext = keyring.encrypt(bucket, about, plain);
  return ciphertext ? concatBytes([head, ciphertext]) : head;
}

/** The plaintext body, or only its readable part if the key is gone for good. Null if the body was modified or its key
 *  is unknown. */
export function open(
  keyring: Keyring,
  { bucket, about }: Pick<Kind, "bucket" | "about">,
  body: Uint8Array,
): Uint8Array | null {
  const { remains, ciphertext } = split(body);
  if (ciphertext.length === 0) return remains;
  return keyring.open(bucket, about, ciphertext) ?? (keyring.isKeyGone(bucket, ciphertext) ? remains : null);
}

function split(body: Uint8Array): { readonly remains: Uint8Array; readonly ciphertext: Uint8Array } {
  const input = new Reader(body);
  input.u8();
  const remains = input.bytes();
  return { remains, ciphertext: body.subarray(body.length - input.left) };
}

/** Null for rows without values. */
export function kindOfRow(row: RowKey): Kind | null {
  const { bucket, key } = row;
  const about = `row ${bucket}/${key}`;
  if (!isAuxRow(row)) return { bucket, about, remains: (plain) => encodeRow(remainsOfRow(decodeRow(plain))) };
  if (isDue(row)) return null;
  const remains = isPart(row)
    ? (plain: Uint8Array) => encodePart(remainsOfPart(decodePart(documentOf(row).dot, plain)))
    : remainsOfReceipt;
  return { bucket: recordOfAuxRow(row).record.bucket, about, remains };
}

/** Leaves out the hash of the request's body, the digest of its values and what it added to counters, because they leak
 *  information about values. */
function remainsOfReceipt(plain: Uint8Array): Uint8Array {
  const { idempotencyKey, duplicates } = readReceipt(plain);
  return encodeReceipt({
    idempotencyKey: { ...idempotencyKey, body: new Uint8Array(idempotencyKey.body.length) },
    duplicates: duplicates.map((duplicate) => ({
      ...(duplicate.digest ? withOwnValues(duplicate) : duplicate),
      counted: [],
      changed: [],
    })),
  });
}

/** For entries of the log, and for remembered deletions. */
export function kindOfEntry(body: Uint8Array): Kind {
  const bucket = bucketOfEntry(readableOf(body));
  return { bucket, about: "entry", remains: (plain) => encodeEntry(remainsOfEntry(decodeEntry(plain))) };
}

/** What can be read of a body without the bucket's key. */
export function readableOf(body: Uint8Array): Uint8Array {
  return isEncrypted(body) ? split(body).remains : body;
}

/** When an entry of the log was written, by its author's clock. This is also readable in encrypted buckets. */
export function writtenMsOf(entry: Uint8Array): number {
  return stampOfEntry(readableOf(entry)).hlc.ms;
}

export function kindOfJournal({ bucket, key }: RowKey): Kind {
  return { bucket, about: `journal ${bucket}/${key}`, remains: remainsOfJournal };
}

function remainsOfJournal(plain: Uint8Array): Uint8Array {
  const { event, before, id } = JSON.parse(fromUtf8(plain)) as JournalBody;
  return utf8(JSON.stringify({ event, before, id, lost: [] } satisfies JournalBody));
}

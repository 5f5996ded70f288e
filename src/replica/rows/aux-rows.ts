import { InputError } from "../../kernel/assert.ts";
import type { RowKey } from "../../storage/store.ts";

// Auxiliary rows hold data that belongs to a record but isn't part of its row: the bytes of documents, and receipts of
// requests. They are stored in the record's slot, in buckets that no client can name, so everything that reads a slot's
// rows (snapshots, repair, the leaf check) includes them. They are facts, not state: no digest covers them, no message
// between nodes removes one, and a node accepts any auxiliary row that it is missing.

export function isAuxRow({ bucket }: Pick<RowKey, "bucket">): boolean {
  return bucket.startsWith("$");
}

/** The key prefix of a record's auxiliary rows. It contains the key's length, so that it never matches the rows of
 *  another record. */
export function auxPrefix({ bucket, key }: RowKey): string {
  return `${bucket}/${key.length}/${key}/`;
}

/** The record that an auxiliary row belongs to, and the rest of the row's key. Keys that are sorted by time begin with
 *  `@` and a number (replica/expiry/expiry-index.ts). Throws InputError on any other key. */
export function recordOfAuxRow({ key: text }: Pick<RowKey, "key">): { readonly record: RowKey; readonly name: string } {
  const [{ length: start } = "", bucket = "", length = ""] = /^(?:@\d+\/)?([^/@]+)\/(\d+)\//.exec(text) ?? [];
  const end = start + Number(length);
  if (bucket === "" || text[end] !== "/")
    throw new InputError("bad-encoding", "this is not the key of an auxiliary row");
  return { record: { bucket, key: text.slice(start, end) }, name: text.slice(end + 1) };
}

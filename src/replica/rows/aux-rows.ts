import { InputError } from "../../core/kernel/assert.ts";
import type { RowKey } from "../../storage/store.ts";

// Auxiliary rows hold data that belongs to a record but isn't part of its row: the bytes of documents, and receipts of requests. That data is
// stored in rows of buckets that no client can name, in the slot of its record. So everything that takes a slot's rows (copies, repair,
// the leaf check) takes it along. These rows are facts, not state: no digest counts them, nothing that nodes send removes one, and a node
// that lacks one takes it.

export function isAuxRow({ bucket }: Pick<RowKey, "bucket">): boolean {
  return bucket.startsWith("$");
}

/** The first part of the keys of all rows beside a record. It holds the key's length, so that it never matches rows of another record. */
export function auxPrefix({ bucket, key }: RowKey): string {
  return `${bucket}/${key.length}/${key}/`;
}

/** The record that such a row lies beside, and the rest of the row's key. Keys that are sorted by time begin with `@` and a number
 *  (replica/expiry/expiry-index.ts). Throws InputError on any other key. */
export function recordOfAuxRow({ key: text }: Pick<RowKey, "key">): { readonly record: RowKey; readonly name: string } {
  const [{ length: start } = "", bucket = "", length = ""] = /^(?:@\d+\/)?([^/@]+)\/(\d+)\//.exec(text) ?? [];
  const end = start + Number(length);
  if (bucket === "" || text[end] !== "/") throw new InputError("bad-encoding", "no key of what lies beside a record");
  return { record: { bucket, key: text.slice(start, end) }, name: text.slice(end + 1) };
}

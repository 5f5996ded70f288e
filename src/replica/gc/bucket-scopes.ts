import type { KeyRange, RowRead, Store } from "../../storage/store.ts";
import { receiptBuckets } from "../idempotency/receipts.ts";
import { partsBucket } from "../rows/document-parts.ts";

// The key ranges that make up a bucket, for work that must cover all of it: counting, encrypting and erasing.

/** How many rows are read, and written, together. More: fewer commits; fewer: writes wait less behind one. */
const STEP = { limit: 200, maxBytes: 2 ** 20 };

/** Everything that is stored for a bucket: its records and their auxiliary rows. */
export function scopesOf(bucket: string): [KeyRange, ...KeyRange[]] {
  const auxiliary = [partsBucket, ...receiptBuckets].map((name) => ({ bucket: name, prefix: `${bucket}/`, ...STEP }));
  return [{ bucket, prefix: "", ...STEP }, ...auxiliary];
}

/** Rows of a range, a page at a time. */
export async function* pagesOf(store: Store, range: KeyRange): AsyncGenerator<readonly RowRead[]> {
  for (let after: string | undefined; ;) {
    const rows = await store.scanKeys(after === undefined ? range : { ...range, after });
    const last = rows.at(-1);
    if (!last) return;
    yield rows;
    after = last.key;
  }
}

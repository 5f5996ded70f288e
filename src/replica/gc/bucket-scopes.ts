import type { Env } from "../../runtime/env/env.ts";
import { sumOfBodies } from "../../storage/byte-limit.ts";
import type { KeyRange, RowRead, Store } from "../../storage/store.ts";
import { receiptBuckets } from "../idempotency/receipts.ts";
import { partsBucket } from "../rows/document-parts.ts";
import { stepWeight } from "../rows/row-steps.ts";

// The key ranges that make up a bucket, for work that must cover all of it: counting, encrypting and erasing.

/** How many rows are read, and written, together. More: fewer commits; fewer: writes wait less behind one. */
const STEP = { limit: 200, maxBytes: 2 ** 20 };

/** Everything that is stored for a bucket: its records and their auxiliary rows. */
export function scopesOf(bucket: string): [KeyRange, ...KeyRange[]] {
  const auxiliary = [partsBucket, ...receiptBuckets].map((name) => ({ bucket: name, prefix: `${bucket}/`, ...STEP }));
  return [{ bucket, prefix: "", ...STEP }, ...auxiliary];
}

/** Rows of a range, a page at a time. A page counts as the memory of background work until the next one is read. */
export async function* pagesOf(
  { store, env: { account } }: { readonly store: Pick<Store, "scanKeys">; readonly env: Pick<Env, "account"> },
  range: KeyRange,
): AsyncGenerator<readonly RowRead[]> {
  const claim = account.claim("background");
  try {
    for (let after: string | undefined; ; claim.release()) {
      const maxBytes = stepWeight(account, "background", range.maxBytes);
      const rows = await store.scanKeys({ ...range, maxBytes, ...(after !== undefined && { after }) });
      const last = rows.at(-1);
      if (!last) return;
      claim.resize(sumOfBodies(rows));
      yield rows;
      after = last.key;
    }
  } finally {
    claim.release();
  }
}

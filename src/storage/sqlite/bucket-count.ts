import type { Listing, RowKey, Store } from "../store.ts";
import type { Connection } from "./connection.ts";
import { countBuckets, scanKeys } from "./reads.ts";

// The count of all buckets, together with the rows of one bucket.

const PAGE = { prefix: "", limit: 1_000, maxBytes: 2 ** 20 };

/** Implements `Store.buckets`. Must run in a transaction, so that all statements see the same commit. */
export async function countAndList(connection: Connection, listing?: Listing): ReturnType<Store["buckets"]> {
  if (listing) {
    const range = { ...PAGE, bucket: listing.bucket };
    for (let rows = await scanKeys(connection, range); rows.length > 0;) {
      listing.onRows(rows);
      rows = await scanKeys(connection, { ...range, after: (rows.at(-1) as RowKey).key });
    }
  }
  return countBuckets(connection);
}

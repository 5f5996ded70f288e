import { FILES_FLAG_KEYS } from "../../kernel/device-mark-keys.ts";
import { nextTurn } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import { type Body, BUCKET_KEY, bodiesIn, mayHaveBodies } from "../../storage/blobs/manifest.ts";
import type { RowKey } from "../../storage/store.ts";
import { Unavailable } from "../api.ts";
import type { Replica } from "../replica.ts";

// A scan for references to chunks. There are no reference counts, so only the records say which chunks are needed.

/** Small pages, because clients' requests wait while one is read. */
const PAGE_RECORDS = 250;

export interface ScanParts {
  readonly replica: Pick<Replica, "storedRecords" | "owners">;
  readonly env: Pick<Env, "timers">;
  readonly isStopped: () => boolean;
}

/** `all`: every bucket, so that none can be overlooked. Deleting chunks requires this. `of-objects`: the buckets that
 *  S3 lists, and those that have had files. */
export type Buckets = "all" | "of-objects";

/** The stored records that reference chunks. Rejects with Unavailable unless it has seen all records of these
 *  buckets. */
export async function* scanReferences(
  parts: ScanParts,
  buckets: Buckets = "all",
): AsyncGenerator<{ key: RowKey; bodies: Body[] }> {
  const { storedRecords, owners } = parts.replica;
  throwIfStopped(parts);
  for (const bucket of await storedRecords.buckets()) {
    if (bucket.startsWith("$") || owners.destroyed.has(bucket)) continue;
    if (buckets === "of-objects" && !(await isOfObjects(parts, bucket))) continue;
    let after: string | undefined;
    do {
      await pause(parts);
      const page = await storedRecords.page(bucket, after, PAGE_RECORDS);
      for (const { key, row } of page) {
        const bodies = bodiesIn(row);
        if (bodies.length > 0) yield { key: { bucket, key }, bodies };
      }
      after = page.at(-1)?.key;
    } while (after !== undefined);
  }
}

/** A bucket's own record is in only one of its shards. It is missing if an object was written while another region
 *  deleted the bucket. */
async function isOfObjects(parts: ScanParts, bucket: string): Promise<boolean> {
  const { storedRecords } = parts.replica;
  await pause(parts);
  const [[first], own] = await Promise.all([
    storedRecords.page(bucket, undefined, 1),
    storedRecords.read({ bucket, key: BUCKET_KEY }),
  ]);
  if (own.cells.size > 0 || (first !== undefined && mayHaveBodies(first.row))) return true;
  // Any record may have a file, so the first upload leaves a marker record in its bucket.
  const [marker] = await storedRecords.page(bucket, FILES_FLAG_KEYS, 1);
  return marker?.key.startsWith(FILES_FLAG_KEYS) ?? false;
}

async function pause(parts: ScanParts): Promise<void> {
  await nextTurn(parts.env.timers);
  throwIfStopped(parts);
}

export function throwIfStopped({ isStopped }: Pick<ScanParts, "isStopped">): void {
  if (isStopped()) throw new Unavailable("stopping", "this replica is closing");
}

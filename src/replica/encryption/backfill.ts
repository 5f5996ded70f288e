import { bucketOfEntry } from "../../../crdt/index.ts";
import type { RowRead, Store } from "../../storage/store.ts";
import { commitOf, DiskFullError } from "../../storage/store.ts";
import { pagesOf, scopesOf } from "../gc/bucket-scopes.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import { Unavailable } from "../types/unavailable.ts";
import { isSealed } from "./envelope.ts";

// The backfill of encryption at rest: a bucket may get its key when it has rows already.

const LOG_STEP = { records: 2_000, bytes: 4 * 2 ** 20 };
const JOURNAL_STEP = 500;

export interface OldValues {
  /** The store as it is on the disk. */
  readonly inner: Store;
  /** The store that seals what it is given. */
  readonly store: Store;
  readonly alone: <T>(run: () => Promise<T>) => Promise<T>;
  /** Gives other work a turn. */
  readonly pause: () => Promise<void>;
}

/** Seals the rows of a bucket that were written before it had a key. Returns false if there are none. Rejects with Unavailable if the
 *  disk has no room. */
export async function sealOldRows({ inner, store, alone, pause }: OldValues, bucket: string): Promise<boolean> {
  let found = false;
  for (const scope of scopesOf(bucket))
    for await (const rows of pagesOf(inner, scope)) {
      if (rows.some(isPlain)) {
        found = true;
        await alone(async () => {
          const now = await inner.readRows(rows);
          const old = now.filter((row) => row !== undefined && isPlain(row)) as RowRead[];
          if (old.length > 0) await store.commit(commitOf({ rows: old })).catch(asUnavailable);
        });
      }
      await pause();
    }
  return found;
}

function asUnavailable(error: unknown): never {
  throw error instanceof DiskFullError ? new Unavailable("disk-full", error.message) : error;
}

function isPlain({ body }: Pick<RowRead, "body">): boolean {
  return body !== null && !isSealed(body);
}

/** The buckets of which the log or the journal has plain values. They can't be sealed there. A bucket may be named many times. */
async function* plainInLogs({ inner, pause }: OldValues): AsyncGenerator<readonly string[]> {
  for (let pos = 0; ; await pause()) {
    const records = await inner.readLog(pos, LOG_STEP.records, LOG_STEP.bytes);
    const last = records.at(-1);
    if (!last) break;
    yield records.filter(isPlain).map(({ body }) => bucketOfEntry(body));
    pos = last.pos;
  }
  for (let beforeSeq = Number.MAX_SAFE_INTEGER; ; await pause()) {
    const records = await inner.readJournal({ beforeSeq, limit: JOURNAL_STEP });
    const last = records.at(-1);
    if (!last) return;
    yield records.filter(isPlain).map(({ bucket }) => bucket);
    beforeSeq = last.seq;
  }
}

/** Does the log or the journal have values of a bucket from before it had a key? */
export async function hasOldValues(old: OldValues, bucket: string): Promise<boolean> {
  for await (const buckets of plainInLogs(old)) if (buckets.includes(bucket)) return true;
  return false;
}

/** Seals the old rows of many buckets. Returns those of them that had plain values, in rows, log or journal. */
export async function sealOldBuckets(old: OldValues, isWanted: (bucket: string) => boolean): Promise<Set<string>> {
  const found = new Set<string>();
  for (const { bucket } of await old.inner.buckets())
    if (!isAuxRow({ bucket }) && isWanted(bucket) && (await sealOldRows(old, bucket))) found.add(bucket);
  for await (const buckets of plainInLogs(old)) for (const bucket of buckets.filter(isWanted)) found.add(bucket);
  return found;
}

import { bucketOfEntry } from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import { bodyBytes } from "../../storage/byte-limit.ts";
import type { RowRead, Store } from "../../storage/store.ts";
import { commitOf, DiskFullError } from "../../storage/store.ts";
import { pagesOf, scopesOf } from "../gc/bucket-scopes.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import { readIntactJournal } from "../rows/intact-journal.ts";
import { rowSteps, stepWeight } from "../rows/row-steps.ts";
import { Unavailable } from "../types/unavailable.ts";
import { isEncrypted } from "./envelope.ts";

// Encrypts existing data, because a bucket may already have rows when it gets its key.

const LOG_STEP = { records: 2_000, bytes: 4 * 2 ** 20 };
const JOURNAL_STEP = 500;

export interface OldValues {
  /** The store as it is on the disk. */
  readonly inner: Store;
  /** The store that encrypts what is written to it. */
  readonly store: Store;
  readonly env: Pick<Env, "log" | "account">;
  readonly alone: <T>(run: () => Promise<T>) => Promise<T>;
  /** Gives other work a turn. */
  readonly pause: () => Promise<void>;
}

/** Encrypts the rows of a bucket that were written before it had a key. Returns false if there are none. Rejects with
 *  Unavailable if the disk is full. */
export async function encryptOldRows({ inner, store, env, alone, pause }: OldValues, bucket: string): Promise<boolean> {
  const source = { store: inner, env };
  let hadPlain = false;
  for (const scope of scopesOf(bucket))
    for await (const rows of pagesOf(source, scope)) {
      if (rows.some(isPlain)) {
        hadPlain = true;
        await alone(async () => {
          for await (const { reads } of rowSteps(source, "background", rows, (row) => 2 * bodyBytes(row))) {
            const old = reads.filter((row) => row !== undefined && isPlain(row)) as RowRead[];
            if (old.length > 0) await store.commit(commitOf({ rows: old })).catch(asUnavailable);
          }
        });
      }
      await pause();
    }
  return hadPlain;
}

function asUnavailable(error: unknown): never {
  throw error instanceof DiskFullError ? new Unavailable("disk-full", error.message) : error;
}

function isPlain({ body }: Pick<RowRead, "body">): boolean {
  return body !== null && !isEncrypted(body);
}

/** The buckets with plaintext values in the log or the journal, where they can't be encrypted. A bucket may be listed
 *  many times. */
async function* plainInLogs({ inner, env, pause }: OldValues): AsyncGenerator<readonly string[]> {
  for (let pos = 0; ; await pause()) {
    const records = await inner.readLog(pos, LOG_STEP.records, stepWeight(env.account, "background", LOG_STEP.bytes));
    const last = records.at(-1);
    if (!last) break;
    yield records.filter(isPlain).map(({ body }) => bucketOfEntry(body));
    pos = last.pos;
  }
  let records = 0;
  for await (const record of readIntactJournal(inner, env.log, { limit: Number.POSITIVE_INFINITY })) {
    if (isPlain(record)) yield [record.bucket];
    if (++records % JOURNAL_STEP === 0) await pause();
  }
}

/** Does the log or the journal have values of a bucket from before it had a key? */
export async function hasOldValues(old: OldValues, bucket: string): Promise<boolean> {
  for await (const buckets of plainInLogs(old)) if (buckets.includes(bucket)) return true;
  return false;
}

/** Encrypts the old rows of many buckets. Returns the buckets that had plaintext values in their rows, the log or the
 *  journal. */
export async function encryptOldBuckets(old: OldValues, isWanted: (bucket: string) => boolean): Promise<Set<string>> {
  const withPlain = new Set<string>();
  for (const { bucket } of await old.inner.buckets())
    if (!isAuxRow({ bucket }) && isWanted(bucket) && (await encryptOldRows(old, bucket))) withPlain.add(bucket);
  for await (const buckets of plainInLogs(old)) for (const bucket of buckets.filter(isWanted)) withPlain.add(bucket);
  return withPlain;
}

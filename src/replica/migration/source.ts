import type { Part, Row, VersionVector } from "../../../crdt/index.ts";
import {
  addedCells,
  decodeEntry,
  decodeRow,
  dotKey,
  EMPTY_ROW,
  encodeRow,
  isDocument,
  partsOf,
  valueInSteps,
} from "../../../crdt/index.ts";
import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import { finishInTurns } from "../../storage/mutex.ts";
import type { RowKey, RowRead, Store } from "../../storage/store.ts";
import { holdsIn } from "../escrow/hold.ts";
import { dueBucket } from "../expiry/expiry-index.ts";
import { receiptOf } from "../idempotency/deduplication.ts";
import { type Receipt, readReceipt, receiptBuckets } from "../idempotency/receipts.ts";
import type { DocumentStore } from "../read/documents.ts";
import type { RowReader } from "../read/reader.ts";
import { auxPrefix, recordOfAuxRow } from "../rows/aux-rows.ts";
import type { Partition } from "../rows/partitions.ts";
import { rowSteps, stepWeight } from "../rows/row-steps.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Pipeline } from "../write/pipeline.ts";

// The source side of a bucket migration: its records page by page, and then their changes.

/** What one replica has of a record, for another replica. */
export interface MigratedRecord {
  readonly key: string;
  /** The encoded row, or no bytes if there is none. Null: the row stays, and gets `parts` as further edits. */
  readonly body: Uint8Array | null;
  readonly parts: readonly Part[];
  readonly receipts: readonly Receipt[];
}

/** A hold, and the counter from which it took. */
export interface HoldAt {
  readonly hold: RowKey;
  readonly counter: RowKey;
}

/** `next`: the key after which the next page begins; null at the end. */
export interface SourcePage {
  readonly records: readonly MigratedRecord[];
  readonly next: string | null;
}

export interface SourceChanges {
  /** One for each entry, without a body. An edit of a document has its part. */
  readonly records: readonly MigratedRecord[];
  /** New holds that are in the bucket, or that took from a counter there. */
  readonly holds: readonly HoldAt[];
  readonly told: readonly VersionVector[];
  /** Where these changes end. */
  readonly upTo: readonly VersionVector[];
  readonly isEnd: boolean;
}

/** The check of a large store may outlast a request. Its result then serves the repeated request. */
const INDEXES_MAX_AGE_MS = 60_000;

export interface MigrationSourceOptions {
  readonly store: Store;
  readonly env: Pick<Env, "account">;
  readonly pipeline: Pipeline;
  readonly partitions: readonly Partition[];
  readonly reader: Pick<RowReader, "read">;
  readonly documents: Pick<DocumentStore, "all" | "read">;
  readonly pause: () => Promise<void>;
}

/** One step. More: a faster move; fewer: clients' writes wait less behind one commit. */
export const STEP = { limit: 500, maxBytes: 2 ** 20 } as const;
/** How many log entries one request for changes reads. */
const ENTRIES_MAX = 4_096;
/** Ranges of the log that are read at once. */
const READAHEAD_MAX = 64;

/** Reads a bucket as it is stored, for another replica. Each method rejects with Unavailable while storage is
 *  damaged. */
export class MigrationSource {
  readonly #options: MigrationSourceOptions;

  constructor(options: MigrationSourceOptions) {
    this.#options = options;
  }

  /** The vectors once every write that was planned before this call is committed. */
  vectors(): Promise<VersionVector[]> {
    return this.#options.pipeline.alone(async () => this.#options.partitions.map(({ state }) => state.vector.copy()));
  }

  /** A row without values doesn't count: it may wait forever for a value that was removed before it arrived, and was
   *  then lost. */
  async has(bucket: string): Promise<boolean> {
    for (let after: string | undefined; ;) {
      const reads = await this.#options.store.scanKeys({
        bucket,
        prefix: "",
        ...STEP,
        ...(after !== undefined && { after }),
      });
      if (reads.some(({ body }) => body === null || decodeRow(body).cells.size > 0)) return true;
      after = reads.at(-1)?.key;
      if (after === undefined) return false;
    }
  }

  async page(bucket: string, after: string | null): Promise<SourcePage> {
    // A damaged index would hide records from this scan, and the move would leave them behind.
    if (after === null) await this.#options.store.checks.indexes(INDEXES_MAX_AGE_MS);
    const reads = await this.#scan(bucket, "", after);
    const records = await this.#completeRecords(bucket, reads);
    return { records, next: records.at(-1)?.key ?? null };
  }

  /** As many of these records as fit into one step, from the first on. */
  async read(bucket: string, keys: readonly string[]): Promise<MigratedRecord[]> {
    const wanted = keys.slice(0, STEP.limit).map((key) => ({ bucket, key }));
    const rows = await this.#options.store.readRows(wanted, this.#stepBytes);
    this.#requireUndamaged();
    const reads = wanted.slice(0, rows.length).map(({ key }, i) => rows[i] ?? { key, body: EMPTY_BYTES });
    return this.#completeRecords(bucket, reads);
  }

  /** Receipts of the bucket's records that lie in one of `receiptBuckets`. */
  async receipts(bucket: string, among: string, after: string | null): Promise<SourcePage> {
    const reads = await this.#scan(among, `${bucket}/`, after);
    const records = reads.flatMap(({ key, body }) =>
      body ? [{ key: recordOfAuxRow({ key }).record.key, body: null, parts: [], receipts: [readReceipt(body)] }] : [],
    );
    return { records, next: reads.at(-1)?.key ?? null };
  }

  async receiptsOf(record: RowKey): Promise<Receipt[]> {
    const receipts: Receipt[] = [];
    for (const bucket of receiptBuckets)
      for (let after: string | null = null, isEnd = false; !isEnd;) {
        const reads = await this.#scan(bucket, auxPrefix(record), after);
        for (const { body } of reads) if (body) receipts.push(readReceipt(body));
        after = reads.at(-1)?.key ?? null;
        isEnd = after === null;
      }
    return receipts;
  }

  /** Holds that are in the bucket, or that took from a counter there. Every hold expires, so only expiring records are
   *  read. */
  async holds(bucket: string, after: string | null): Promise<{ holds: HoldAt[]; next: string | null }> {
    const due = await this.#scan(dueBucket, "", after);
    const records = due.map((row) => recordOfAuxRow(row).record);
    const holds: HoldAt[] = [];
    for await (const { reads } of rowSteps(this.#options, "background", records))
      for (const read of reads) if (read?.body) holds.push(...holdsAbout(bucket, read, decodeRow(read.body)));
    return { holds, next: due.at(-1)?.key ?? null };
  }

  /** The records of a bucket that entries above `since` changed. Null if the log no longer has all these entries.
   *  @param except an actor whose entries are known
   *  @param upTo later entries are left out; by default, those that arrive after this call */
  async changes(
    bucket: string,
    since: readonly VersionVector[],
    except: ActorId | null,
    upTo?: readonly VersionVector[],
  ): Promise<SourceChanges | null> {
    const told = since.map((vector) => vector.copy());
    const now = this.#options.partitions.map(({ state }) => state.vector.copy());
    const changes = { records: [] as MigratedRecord[], holds: [] as HoldAt[], told, upTo: upTo ?? now };
    let entries = 0;
    let bytes = 0;
    const gaps = told.flatMap((mine, partition) =>
      (now[partition]?.missingFrom(mine) ?? []).flatMap(({ actor, to: newest }) => {
        const to = Math.min(newest, upTo?.[partition]?.seq(actor) ?? newest);
        return actor === except || to <= mine.seq(actor) ? [] : [{ partition, mine, actor, to }];
      }),
    );
    const read = (
      { partition, mine, actor }: (typeof gaps)[number],
      maxBytes: number,
    ): ReturnType<Store["readLogOf"]> =>
      this.#options.store.readLogOf(partition, actor, mine.seq(actor) + 1, STEP.limit, maxBytes);
    // On a busy node each read waits for a turn of the event loop, and a shard may have hundreds of short gaps. The
    // readahead starts small, so that little is wasted if the first entries fill the response.
    for (let ahead = 2; gaps.length > 0; ahead = Math.min(2 * ahead, READAHEAD_MAX)) {
      const batch = gaps.splice(0, ahead);
      const firstPages = await Promise.all(batch.map((gap) => read(gap, STEP.maxBytes / ahead)));
      for (const [i, gap] of batch.entries())
        for (let page = firstPages[i]; gap.mine.seq(gap.actor) < gap.to; page = undefined) {
          if (entries >= ENTRIES_MAX || bytes >= STEP.maxBytes) return { ...changes, isEnd: false };
          const { mine, actor, to } = gap;
          const log = page ?? (await read(gap, STEP.maxBytes));
          if (log.length === 0) return null;
          for (const { first, last, body } of log) {
            if (first > mine.seq(actor) + 1) return null;
            if (first > to) break;
            noteChange(bucket, body, changes);
            mine.rise(actor, last);
          }
          entries += log.length;
          bytes += log.reduce((sum, { body }) => sum + body.length, 0);
        }
    }
    return { ...changes, isEnd: true };
  }

  get #stepBytes(): number {
    return stepWeight(this.#options.env.account, "background", STEP.maxBytes);
  }

  async #scan(bucket: string, prefix: string, after: string | null): Promise<RowRead[]> {
    const range = { bucket, prefix, limit: STEP.limit, maxBytes: this.#stepBytes };
    const reads = await this.#options.store.scanKeys(after === null ? range : { ...range, after });
    this.#requireUndamaged();
    return reads;
  }

  /** A damaged leaf may be missing entire rows. */
  #requireUndamaged(): void {
    if (this.#options.partitions.some(({ damaged }) => damaged.size > 0)) throw damaged();
  }

  async #completeRecords(bucket: string, reads: readonly Pick<RowRead, "key" | "body">[]): Promise<MigratedRecord[]> {
    const records: MigratedRecord[] = [];
    let bytes = 0;
    for (const { key, body } of reads) {
      if (bytes >= STEP.maxBytes) break;
      if (body === null) {
        await this.#options.reader.read({ bucket, key }); // heals the row
        throw damaged();
      }
      const isPlain = body.length === 0 || !isDocument(decodeRow(body));
      const record = isPlain ? { key, body, parts: [], receipts: [] } : await this.#document({ bucket, key });
      records.push(record);
      bytes += record.parts.reduce((sum, { update }) => sum + update.length, body.length);
    }
    return records;
  }

  async #document(key: RowKey): Promise<MigratedRecord> {
    const { pipeline, documents, pause } = this.#options;
    const row = await pipeline.rows.read(key);
    if (!row) throw damaged();
    const live = [...row.cells.values()].filter(({ content }) => content.kind === "document").map(({ dot }) => dot);
    const { parts, missing } = await finishInTurns(valueInSteps(live, await documents.all(key)), pause);
    if (missing.length === 0) return { key: key.key, body: encodeRow(row), parts, receipts: [] };
    await documents.read(key); // fetches lost parts from a peer
    throw new Unavailable("damaged", "a document was missing a part while it was read");
  }
}

function damaged(): Unavailable {
  return new Unavailable("damaged", "storage is damaged and being healed from a peer");
}

function noteChange(bucket: string, body: Uint8Array, changes: { records: MigratedRecord[]; holds: HoldAt[] }): void {
  const entry = decodeEntry(body);
  if (entry.stamp.expiries || entry.adds.some(({ content }) => content.kind === "expiry")) {
    const cells = new Map(addedCells(entry).map((cell) => [dotKey(cell.dot), cell]));
    changes.holds.push(...holdsAbout(bucket, entry, { ...EMPTY_ROW, cells }));
  }
  if (entry.bucket !== bucket) return;
  const receipt = receiptOf(entry, EMPTY_ROW, []);
  const parts = entry.adds.length === 1 ? partsOf(entry) : [];
  changes.records.push({ key: entry.key, body: null, parts, receipts: receipt ? [receipt] : [] });
}

function holdsAbout(bucket: string, at: RowKey, row: Row): HoldAt[] {
  const hold = { bucket: at.bucket, key: at.key };
  return holdsIn(row)
    .filter(({ counter }) => counter.bucket === bucket || at.bucket === bucket)
    .map(({ counter }) => ({ hold, counter: { bucket: counter.bucket, key: counter.key } }));
}

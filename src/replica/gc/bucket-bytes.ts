import { decodeRow, EMPTY_ROW, encodeRow, isPresent, mayHide, type Row, withoutHidden } from "../../../crdt/index.ts";
import { utf8Length } from "../../kernel/bytes.ts";
import { nextTurn } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import { bodiesIn, mayHaveBodies } from "../../storage/blobs/manifest.ts";
import type { RowRead, Store } from "../../storage/store.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";
import { partsBucket } from "../rows/document-parts.ts";
import { rowSteps } from "../rows/row-steps.ts";
import type { BucketRules } from "../types/bucket-rules.ts";
import type { Published } from "../write/pipeline.ts";
import { pagesOf } from "./bucket-scopes.ts";

// Usage accounting for quotas: an incremental count, corrected by a periodic scan.

const STEP = { limit: 500, maxBytes: 2 ** 20 };
/** The pause after a count, as a multiple of the time that the count took. So counting one bucket takes at most 2 % of
 *  the time. */
const REST_FACTOR = 50;
const REST_MS_MIN = 5_000;
/** A commit doesn't encode a larger row to measure it. The next count corrects the estimate. */
const EXACT_BYTES_MAX = 16_384;

export interface BucketBytesOptions {
  readonly store: Store;
  readonly env: Pick<Env, "clock" | "timers" | "account">;
  readonly rules: BucketRules;
}

interface Tally {
  isCounted: boolean;
  /** What commits have added since the last count began. */
  addedBytes: number;
  restsUntilMs: number;
}

const NONE: ReadonlySet<string> = new Set();

/** Caches set differences, by the later set and then the earlier set. All shards of a home make the same transition
 *  between sets. */
const steps = new WeakMap<ReadonlySet<string>, WeakMap<ReadonlySet<string>, readonly string[]>>();

function addedTo(before: ReadonlySet<string>, after: ReadonlySet<string>): readonly string[] {
  const known = steps.get(after) ?? new WeakMap();
  const added = known.get(before) ?? [...after].filter((bucket) => !before.has(bucket));
  steps.set(after, known.set(before, added));
  return added;
}

/** The bytes of a record's objects that are stored in chunks. Equal chunks count each time, so that the figure matches
 *  what clients see. */
function fileBytesOf(row: Row): number {
  return mayHaveBodies(row) ? bodiesIn(row).reduce((sum, { size }) => sum + size, 0) : 0;
}

/** The row without its tombstones and hidden cells. It is empty if the record is deleted. These cells stay while an
 *  owner is away, and no user can remove them, so they must not fill a quota. */
function countedPartOf(row: Row): Row {
  if (!isPresent(row)) return EMPTY_ROW;
  if (!mayHide(row)) return row;
  const visible = withoutHidden(row).cells;
  return { cells: new Map([...row.cells].filter(([key]) => visible.has(key))), stubs: EMPTY_ROW.stubs };
}

/** What a record adds to its bucket's bytes, apart from the edits of a document.
 *  @param isExact if false, the hidden cells of a record that exists are counted too, which saves encoding the row */
function bytesOfRecord(key: string, row: Row, storedBytes: number, isExact = true): number {
  const counted = countedPartOf(row);
  if (counted.cells.size === 0) return 0;
  const rowBytes = counted === row || !isExact ? storedBytes : encodeRow(counted).length;
  return utf8Length(key) + rowBytes + fileBytesOf(counted);
}

/** Knows the bytes of each bucket with a quota in one replica: keys, rows, the files of objects, and the edits of
 *  documents that exist. A count reads the whole bucket, and each commit changes the number afterwards. A commit can't
 *  tell what the deletion of a document frees, and knows the size of a large row only roughly, so a bucket that changes
 *  is counted again from time to time. */
export class BucketBytes {
  readonly #options: BucketBytesOptions;
  readonly #tallies = new Map<string, Tally>();
  /** The buckets that were never counted, or were written since their last count began. */
  readonly #due = new Set<string>();
  #followed: ReadonlySet<string> = NONE;
  #counted: [string, number][] | null = null;
  #isRefreshing = false;

  constructor(options: BucketBytesOptions) {
    this.#options = options;
  }

  /** Undefined unless the bucket has a quota and was counted. */
  known(bucket: string): number | undefined {
    return this.#tallies.get(bucket)?.isCounted ? this.#options.rules.bytesHere.get(bucket) : undefined;
  }

  /** All buckets that are known, with their bytes. It is the same list until one of them changes. */
  get counted(): [string, number][] {
    this.#counted ??= [...this.#options.rules.bytesHere].filter(([bucket]) => this.#tallies.get(bucket)?.isCounted);
    return this.#counted;
  }

  committed({ rows, edits }: Published): void {
    const { withQuota } = this.#options.rules;
    if (withQuota.size === 0) return;
    for (const { place, before, row, beforeBytes, committedBytes } of rows) {
      if (!withQuota.has(place.bucket)) continue;
      const isExact = Math.max(beforeBytes, committedBytes) <= EXACT_BYTES_MAX;
      const bytes = bytesOfRecord(place.key, row, committedBytes, isExact);
      this.#add(place.bucket, bytes - bytesOfRecord(place.key, before, beforeBytes, isExact));
    }
    for (const { place, part } of edits) if (withQuota.has(place.bucket)) this.#add(place.bucket, part.update.length);
  }

  /** Counts the buckets with a quota that are due, one after the other. Rejects if the store does. */
  async refresh(): Promise<void> {
    if (this.#isRefreshing) return;
    this.#isRefreshing = true;
    try {
      for (const bucket of [...this.#due]) {
        const tally = this.#tallies.get(bucket);
        if (tally && this.#options.env.clock.monotonicMs() >= tally.restsUntilMs) await this.#recount(bucket, tally);
      }
    } finally {
      this.#isRefreshing = false;
    }
  }

  /** To be called when the rules have changed. Writes to a bucket without a quota are not tracked, so its count becomes
   *  wrong. */
  followRules(): void {
    const { withQuota, bytesHere } = this.#options.rules;
    for (const bucket of addedTo(this.#followed, withQuota)) this.#tallyOf(bucket);
    this.#followed = withQuota;
    if (this.#tallies.size === withQuota.size) return;
    for (const bucket of this.#tallies.keys())
      if (!withQuota.has(bucket)) for (const table of [this.#tallies, this.#due, bytesHere]) table.delete(bucket);
    this.#counted = null;
  }

  /** Reads the whole bucket. */
  async count(bucket: string): Promise<number> {
    let bytes = 0;
    for await (const rows of pagesOf(this.#options, { bucket, prefix: "", ...STEP })) {
      for (const { key, body } of rows) if (body) bytes += bytesOfRecord(key, decodeRow(body), body.length);
      await nextTurn(this.#options.env.timers);
    }
    for await (const parts of pagesOf(this.#options, { bucket: partsBucket, prefix: `${bucket}/`, ...STEP })) {
      bytes += await this.#ofLiveDocuments(bucket, parts);
      await nextTurn(this.#options.env.timers);
    }
    return bytes;
  }

  /** The edits of a deleted document are kept for undo. They don't count, or a deletion would free no quota. */
  async #ofLiveDocuments(bucket: string, parts: readonly RowRead[]): Promise<number> {
    const byKey = new Map<string, number>();
    for (const part of parts) {
      const { key } = recordOfAuxRow(part).record;
      byKey.set(key, (byKey.get(key) ?? 0) + (part.body?.length ?? 0));
    }
    const documents = [...byKey.keys()].map((key) => ({ bucket, key }));
    let bytes = 0;
    for await (const { reads } of rowSteps(this.#options, "background", documents))
      for (const row of reads) if (row?.body && isPresent(decodeRow(row.body))) bytes += byKey.get(row.key) ?? 0;
    return bytes;
  }

  async #recount(bucket: string, tally: Tally): Promise<void> {
    const { rules, env } = this.#options;
    const startedMs = env.clock.monotonicMs();
    this.#due.delete(bucket);
    tally.addedBytes = 0;
    const bytes = await this.count(bucket).catch((error: unknown) => {
      if (this.#tallies.has(bucket)) this.#due.add(bucket);
      throw error;
    });
    if (this.#tallies.get(bucket) !== tally) return;
    const nowMs = env.clock.monotonicMs();
    // The count may have seen some of the commits that came meanwhile. These commits cause another count, which
    // corrects that.
    rules.bytesHere.set(bucket, Math.max(0, bytes + tally.addedBytes));
    tally.isCounted = true;
    this.#counted = null;
    tally.restsUntilMs = nowMs + Math.max(REST_MS_MIN, REST_FACTOR * (nowMs - startedMs));
  }

  #add(bucket: string, bytes: number): void {
    const { bytesHere } = this.#options.rules;
    const tally = this.#tallyOf(bucket);
    this.#due.add(bucket);
    this.#counted = null;
    tally.addedBytes += bytes;
    bytesHere.set(bucket, Math.max(0, (bytesHere.get(bucket) ?? 0) + bytes));
  }

  #tallyOf(bucket: string): Tally {
    const known = this.#tallies.get(bucket);
    if (known) return known;
    const tally = { isCounted: false, addedBytes: 0, restsUntilMs: Number.NEGATIVE_INFINITY };
    this.#tallies.set(bucket, tally);
    this.#due.add(bucket);
    return tally;
  }
}

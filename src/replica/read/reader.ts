import {
  decodeEntry,
  decodeRow,
  hashKey,
  leafOf,
  partitionOf,
  type Row,
  slotOf,
  VersionVector,
} from "../../../crdt/index.ts";
import { equalBytes } from "../../kernel/bytes.ts";
import { isMarkKey, MARK_KEYS, PAST_MARKS } from "../../kernel/device-mark-keys.ts";
import { nodeOfActor } from "../../kernel/ids.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { KeyRange, OpenedRead, OpeningPlace, OpeningRange, RowKey, RowRead, Store } from "../../storage/store.ts";
import { OVER, withEnd } from "../expiry/expiry-filter.ts";
import { checkKey } from "../limits/admission.ts";
import type { MerkleRepair } from "../repair/merkle-repair.ts";
import { rowWeight } from "../rows/cell-weight.ts";
import { type KeyLocation, rowId } from "../rows/row-ids.ts";
import { rowPages } from "../rows/row-pages.ts";
import type { BulkSource } from "../sync/host.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { Deletion, Page, ReadResult, ScanRange, ScanResult } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { CacheReads } from "../types/status.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Pipeline } from "../write/pipeline.ts";
import type { TransactionContext } from "../write/transaction.ts";

// The read path: point reads and scans of committed rows, with read repair of damaged ones, and lookups of log entries
// by their dots, for the history of a record and the ancestors of a conflict.

export interface RowReaderOptions extends TransactionContext {
  readonly env: Env;
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly repair: MerkleRepair;
  readonly ofNode: { readonly cacheReads: CacheReads };
  readonly owners: ReplicaSet;
  readonly peers: () => readonly OutboundPeer[];
}

type Bounds = Pick<KeyRange, "limit" | "maxBytes">;

const HEAL_TIMEOUT_MS = 3_000;
const HEAL_RETRY_MS = 100;
const SCAN_BYTES = 2 ** 20;
/** How many stored rows are scanned for one page. More: fewer empty pages; fewer: a faster response. */
const SCANNED_MAX = 5_000;
/** The context vector of a scanned row, for which no vector from before the read is known. */
const NO_CONTEXT = new VersionVector();

/** Reads rows as of the last commit, with the vectors that belong to them. A damaged row is healed first. */
export class RowReader {
  readonly #options: RowReaderOptions;
  readonly #inFlight = new Map<string, Promise<void>>();

  constructor(options: RowReaderOptions) {
    this.#options = options;
  }

  async read(key: RowKey): Promise<ReadResult> {
    this.#options.owners.mustServe(key.bucket);
    return this.peek(key) ?? this.#readStored(key);
  }

  /** Returns at once what memory holds: most reads find their row there. Undefined if the store must be asked. */
  peek(key: RowKey): ReadResult | undefined {
    const cached = this.#options.pipeline.rows.cached(rowId(key));
    if (!cached) return undefined;
    const { keyHash, partition, leaf } = cached.place;
    if (this.#isDamaged(partition, leaf)) return undefined;
    this.#options.ofNode.cacheReads.hits += 1;
    const vector = this.#options.pipeline.vectorOf(cached.place);
    cached.showsAsItIs ??= this.#options.expiryFilter.showsAsItIs(cached.row);
    const shown = cached.showsAsItIs ? cached : this.#options.expiryFilter.show(cached.row);
    const digest = shown.row === cached.row ? cached.digests?.digest : undefined;
    const { row } = shown;
    return withEnd({ row, keyHash, digest, partition, contextVector: vector, sessionVector: vector }, shown);
  }

  async #readStored(key: RowKey): Promise<ReadResult> {
    checkKey(key.bucket, key.key, this.#options.limits);
    this.#options.ofNode.cacheReads.misses += 1;
    const place = this.#options.pipeline.place(key);
    const { partition, keyHash, leaf } = place;
    const contextVector = this.#options.pipeline.vectorOf(place);
    let row = await this.#readUndamaged(key, partition, leaf);
    if (row === null) {
      await this.#healForRead(partition, leaf);
      row = await this.#readUndamaged(key, partition, leaf);
    }
    if (row === null)
      throw new Unavailable(
        "damaged",
        "this record's storage is damaged and no peer could heal it yet; try another node",
      );
    const shown = this.#options.expiryFilter.show(row);
    const sessionVector = this.#options.pipeline.vectorOf(place);
    return withEnd({ row: shown.row, keyHash, digest: undefined, partition, contextVector, sessionVector }, shown);
  }

  /** Null if the row is damaged, or lies in a damaged leaf. */
  async #readUndamaged(key: RowKey, partition: number, leaf: number): Promise<Row | null> {
    const { pipeline, repair } = this.#options;
    while (!this.#isDamaged(partition, leaf)) {
      const { damageChanges } = repair;
      const row = await pipeline.rows.read(key);
      // The leaf may have been marked, and even healed, during this read. Read again, because only a row that is bad
      // now is damage.
      if (damageChanges !== repair.damageChanges) continue;
      // Here, and not in the caller: by then a leaf that was damaged may have healed, and would be marked again.
      if (row === null) repair.quarantine(partition, leaf);
      return row;
    }
    return null;
  }

  /** No row of a damaged leaf is served, not even an intact one: entries since the damage were applied to incomplete
   *  data. */
  #isDamaged(partition: number, leaf: number): boolean {
    return this.#options.pipeline.partition(partition).damaged.has(leaf);
  }

  /** A bad checksum damages the whole leaf. The leaf is healed from a peer at once (docs/internals/storage.md, Damaged
   *  leaves). */
  async #healForRead(partition: number, leaf: number): Promise<void> {
    await this.#retryUntil(
      () => this.#once(`${partition} ${leaf}`, () => this.heal(partition, [leaf])),
      async () => !this.#isDamaged(partition, leaf),
    );
  }

  /** Retries for a while: peers may be connecting just now, or be ahead of this node by entries that are in flight. */
  async #retryUntil(request: () => Promise<void>, isDone: () => Promise<boolean>): Promise<void> {
    const { timers, clock } = this.#options.env;
    const untilMs = clock.monotonicMs() + HEAL_TIMEOUT_MS;
    while (clock.monotonicMs() < untilMs) {
      await request();
      if (await isDone()) return;
      await sleep(timers, HEAL_RETRY_MS);
    }
  }

  /** All waiters for a leaf share one request, because each request costs a read at the peer and a commit here. */
  #once(id: string, request: () => Promise<void>): Promise<void> {
    const pending = this.#inFlight.get(id) ?? request().finally(() => this.#inFlight.delete(id));
    this.#inFlight.set(id, pending);
    return pending;
  }

  /** Fetches this key's missing auxiliary rows from peers, until `isComplete` or a timeout. The leaf isn't marked as
   *  damaged, because its rows are not in doubt. It must keep serving snapshots: the only peer that has the missing
   *  rows may be waiting for one. */
  async complete(key: RowKey, isComplete: () => Promise<boolean>): Promise<void> {
    const { partition, leaf } = this.#options.pipeline.place(key);
    const compareWithPeers = async (): Promise<void> => {
      for (const peer of this.#options.peers()) await this.#compare(peer, partition, [leaf]);
    };
    await this.#retryUntil(() => this.#once(`beside ${partition} ${leaf}`, compareWithPeers), isComplete);
  }

  /** Asks one peer after the other until these leaves are sound again. Never rejects. */
  async heal(partition: number, leaves: readonly number[]): Promise<void> {
    for (const peer of this.#options.peers()) {
      const left = leaves.filter((leaf) => this.#options.pipeline.partition(partition).damaged.has(leaf));
      if (left.length === 0) return;
      await this.#compare(peer, partition, left);
    }
  }

  /** Never rejects. */
  async #compare(peer: BulkSource, partition: number, leaves: readonly number[]): Promise<void> {
    await this.#options.repair.compareLeaves(peer, partition, leaves).catch((error: unknown) => {
      this.#options.env.log.warn("repair.peer-failed", {
        peer: peer.node,
        partition,
        reason: error instanceof Error ? error.message : String(error),
      });
    });
  }

  async scan(range: ScanRange, withMarks = false): Promise<Page> {
    const { store } = this.#options;
    this.#options.owners.mustServe(range.bucket);
    const from = range.after === undefined ? undefined : { bucket: range.bucket, key: range.after };
    return this.#page(range, from, keyOf, (after, bounds) => {
      const rest = { ...range, ...bounds, ...(after && { after: after.key }) };
      return withMarks ? store.scanKeys(rest) : scanWithoutMarks(store, rest);
    });
  }

  conflicts(range: OpeningRange, withRemainders = false): Promise<Page<OpeningPlace>> {
    const placeOf = (read: OpenedRead): OpeningPlace => ({ ...keyOf(read), openedMs: read.openedMs });
    return this.#page({ ...range, withRemainders }, range.after, placeOf, (after, bounds) =>
      this.#options.store.scanOpenings({ ...range, ...bounds, ...(after && { after }) }),
    );
  }

  /** Reads until the page is full or nothing is left: a stored row may have no visible value, and a damaged row may be
   *  empty once healed. If many records have expired but are not removed yet, a page ends early, and may be empty. */
  async #page<P extends RowKey, R extends RowRead>(
    { limit, maxBytes, withRemainders }: Bounds & { readonly withRemainders?: boolean },
    from: P | undefined,
    placeOf: (read: R) => P,
    readAfter: (after: P | undefined, bounds: Bounds) => Promise<R[]>,
  ): Promise<Page<P>> {
    this.#options.owners.mustServe();
    const rows: (P & ScanResult)[] = [];
    let bytes = 0;
    // Half, because the last row exceeds the limit.
    let room = sizesOf(this.#options.env).rowsWeight / 2;
    let after = from;
    const isFull = (): boolean => rows.length >= limit || room <= 0 || (rows.length > 0 && bytes >= maxBytes);
    for (let scanned = 0; !isFull() && scanned < SCANNED_MAX;) {
      const { damageChanges } = this.#options.repair;
      // One more row tells whether the page is the last. After many rows without a visible value, more are likely to
      // follow, so take larger steps.
      const step = Math.max(limit - rows.length + 1, scanned);
      const reads = await readAfter(after, { limit: step, maxBytes: Math.min(maxBytes - bytes, SCAN_BYTES) });
      if (reads.length === 0) return { rows, next: null };
      scanned += reads.length;
      for (const read of reads) {
        if (isFull()) return { rows, next: after ?? null };
        after = placeOf(read);
        if (this.#options.owners.destroyed.has(read.bucket) || !this.#options.owners.isListed(read)) continue;
        const resolving = this.#resolve(read, damageChanges);
        const found = resolving instanceof Promise ? await resolving : resolving;
        const result = withRemainders ? inConflict(found) : found;
        if (result.row.cells.size === 0) continue;
        rows.push(Object.assign(result, after));
        bytes += read.body?.length ?? 0;
        room -= rowWeight(result.row, 0);
      }
    }
    const isLast = (await readAfter(after, { limit: 1, maxBytes: 1 })).length === 0;
    return { rows, next: isLast ? null : (after ?? null) };
  }

  /** Returns a promise only if the row must wait for a repair or a commit: waiting for each row would slow down scans.
   *  @param damageChanges its value before the row was read */
  #resolve(read: RowRead, damageChanges: number): (RowKey & ScanResult) | Promise<RowKey & ScanResult> {
    const { bucket, key, slot, body } = read;
    const { layout } = this.#options;
    // The checksum of an intact row covers its slot.
    const place = { bucket, key, partition: partitionOf(slot, layout), leaf: leafOf(slot, layout) };
    if (
      body === null ||
      this.#isDamaged(place.partition, place.leaf) ||
      damageChanges !== this.#options.repair.damageChanges
    )
      return this.read({ bucket, key }).then((result) => ({ bucket, key, ...result }));
    return (
      this.#options.pipeline.rows.settled(read)?.then(() => this.#resultOf(place, body)) ?? this.#resultOf(place, body)
    );
  }

  #resultOf(place: RowKey & Pick<KeyLocation, "partition" | "leaf">, body: Uint8Array): RowKey & ScanResult {
    const { bucket, key, partition } = place;
    const vector = this.#options.pipeline.vectorOf(place);
    const shown = this.#options.expiryFilter.show(decodeRow(body));
    const result = {
      bucket,
      key,
      row: shown.row,
      digest: undefined,
      partition,
      contextVector: NO_CONTEXT,
      sessionVector: vector,
    };
    return withEnd(result, shown);
  }

  async deletion(key: RowKey): Promise<Deletion | undefined> {
    this.#options.owners.mustServe(key.bucket);
    const body = await this.#options.store.readDeletion(key);
    if (!body || body.length === 0) return undefined;
    const entry = decodeEntry(body);
    const { author, reason, hlc } = entry.stamp;
    const hasEnded = author === OVER.author && reason === OVER.reason;
    const attribution = { author, hasEnded, ...(reason !== undefined && { reason }) };
    return { ...attribution, node: nodeOfActor(entry.actor), atMs: hlc.ms, entry };
  }

  async findByHash(keyHash: Uint8Array): Promise<(RowKey & ReadResult) | undefined> {
    this.#options.owners.mustServe();
    const slot = slotOf(keyHash);
    const { salt, repair } = this.#options;
    const { damageChanges } = repair;
    const matches = ({ bucket, key }: RowKey): boolean =>
      equalBytes(hashKey(this.#options.env.sha256, salt, bucket, key), keyHash);
    for await (const rows of rowPages(this.#options.store, { from: slot, to: slot + 1 })) {
      const read = rows.find(matches);
      if (read && this.#options.owners.destroyed.has(read.bucket)) return undefined;
      if (read) return { ...inConflict(await this.#resolve(read, damageChanges)), keyHash };
    }
    return undefined;
  }
}

/** Puts the row of a conflict between a delete and an edit in the place of the absent record. */
function inConflict<T extends ScanResult>(found: T): T {
  return found.remainder ? { ...found, row: found.remainder } : found;
}

function keyOf({ bucket, key }: RowKey): RowKey {
  return { bucket, key };
}

/** Scans as if the bucket had no device marks. It skips all marks at once, so no mark ends a page or becomes a
 *  cursor. */
function scanWithoutMarks(store: Pick<Store, "scanKeys">, range: KeyRange): Promise<RowRead[]> {
  return store.scanKeys(range).then((reads) => {
    const first = reads.findIndex(({ key }) => isMarkKey(key));
    if (first !== 0) return first < 0 ? reads : reads.slice(0, first);
    return store.scanKeys({ ...range, after: range.isReverse ? MARK_KEYS : PAST_MARKS });
  });
}

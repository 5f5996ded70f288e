import type { Env, Timer } from "../../runtime/env/env.ts";
import { type Body, bodiesIn } from "../../storage/blobs/manifest.ts";
import type { RowKey } from "../../storage/store.ts";
import { isTransient } from "../api.ts";
import type { ChunkStore } from "./chunk-store.ts";
import { type ChunkFetcher, ChunkMissing, throwWorst } from "./fetch.ts";
import { type Buckets, type ScanParts, scanReferences, throwIfStopped } from "./reference-scan.ts";

// Background resync of chunks. Replication brings only records, so each node pulls the chunks itself.

/** The most records that are remembered as incomplete. Further ones are found by a scan. */
export const WAITING_MAX = 50_000;
/** Records that are completed at a time: small objects have one chunk each. */
const AT_ONCE = 8;
const RETRY_MS = { least: 500, most: 30_000 };

export interface ChunkResyncParts extends ScanParts {
  readonly env: Pick<Env, "timers" | "log">;
  readonly chunkStore: ChunkStore;
  readonly fetcher: ChunkFetcher;
}

/** Fetches the chunks that this node's records reference, so that each owner of a record eventually has its object. */
export class ChunkResync {
  readonly #parts: ChunkResyncParts;
  readonly #waiting = new Map<string, RowKey>();
  /** Bodies whose chunks were all present, so that a new version of a key doesn't recheck the files of all other
   *  versions. Only bodies of records in memory match again, and the garbage collector spares their chunks. Any other
   *  loss of a file triggers a scan. */
  #completeBodies = new WeakSet<Body>();
  /** Waiting records that are missing only chunks which most owners are missing too. */
  readonly #rare = new WeakSet<RowKey>();
  /** True if `#waiting` has each incomplete record: all buckets were scanned, and nothing was dropped or damaged
   *  since. */
  #knowsAll = false;
  #needsScan = false;
  #buckets: Buckets = "all";
  /** Counts the requests for a scan: a request that comes during a scan needs another scan. */
  #scanRequests = 0;
  #isRunning = false;
  #timer: Timer | null = null;
  #retryMs = RETRY_MS.least;
  /** Why the last round left records incomplete. */
  lastError: string | null = null;

  constructor(parts: ChunkResyncParts) {
    this.#parts = parts;
  }

  /** The number of records whose chunks may be missing here; null while a scan for them is pending. */
  get incomplete(): number | null {
    return this.#needsScan ? null : this.#waiting.size;
  }

  /** These records, by `bucket/key`. */
  get waiting(): ReadonlyMap<string, RowKey> {
    return this.#waiting;
  }

  /** Like `waiting`, for callers that must not overlook any record. Returns null, and starts a scan, while one is
   *  needed. */
  allWaiting(): ReadonlyMap<string, RowKey> | null {
    if (this.#knowsAll || (this.#needsScan && this.#buckets === "all")) this.runNow();
    else this.wantAll();
    return this.#knowsAll ? this.#waiting : null;
  }

  /** @param key one of `waiting` */
  isMissingOnMost(key: RowKey): boolean {
    return this.#rare.has(key);
  }

  want(key: RowKey): void {
    if (this.#addWaiting(key)) this.runNow();
    else this.wantAll();
  }

  /** To be called when some unknown record may be missing chunks. */
  wantAll(buckets: Buckets = "all"): void {
    this.#knowsAll = false;
    this.#requestScan(buckets);
  }

  /** A routine scan for chunk files that were deleted from the disk. */
  checkAll(): void {
    if (!this.#needsScan) this.#requestScan("all");
  }

  #requestScan(buckets: Buckets): void {
    if (!this.#needsScan || buckets === "all") this.#buckets = buckets;
    this.#completeBodies = new WeakSet();
    this.#needsScan = true;
    this.#scanRequests += 1;
    this.runNow();
  }

  /** False if too many records wait. */
  #addWaiting(key: RowKey): boolean {
    if (this.#waiting.size >= WAITING_MAX) return false;
    this.#waiting.set(`${key.bucket}/${key.key}`, { ...key });
    return true;
  }

  /** Resets the backoff, and ends a long pause between two attempts. */
  runNow(): void {
    if (this.#retryMs > RETRY_MS.least) this.stop();
    this.#retryMs = RETRY_MS.least;
    if (!this.#timer) void this.#run();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  /** Resolves when this node holds all chunks of a record. Rejects with Unavailable. */
  async complete(key: RowKey): Promise<void> {
    const { replica, chunkStore, fetcher } = this.#parts;
    throwIfStopped(this.#parts);
    const row = await replica.storedRecords.read(key);
    const source = fetcher.sourceFor(key);
    const failures: Error[] = [];
    const completeBodies = this.#completeBodies;
    // A version whose chunks are unavailable must not hold back the others.
    for (const body of bodiesIn(row).filter((candidate) => !completeBodies.has(candidate)))
      await chunkStore
        .pinning(async (pins) => fetcher.keep(pins, await fetcher.namesOf(pins, body, source), source))
        .then(
          () => completeBodies.add(body),
          (error: Error) => failures.push(error),
        );
    const isRare = (error: Error): boolean =>
      error instanceof ChunkMissing && 2 * error.denials > replica.owners.others.length;
    if (failures.every(isRare)) this.#rare.add(key);
    else this.#rare.delete(key);
    throwWorst(failures);
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    let lastError: string | null = null;
    while (lastError === null && this.incomplete !== 0 && !this.#parts.isStopped()) lastError = await this.#round();
    this.#isRunning = false;
    this.lastError = lastError;
    if (lastError === null || this.#parts.isStopped()) return;
    this.#timer = this.#parts.env.timers.after(this.#retryMs, () => {
      this.#timer = null;
      this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS.most);
      void this.#run();
    });
  }

  /** Returns why something is left to do; null if nothing is. */
  async #round(): Promise<string | null> {
    let lastError: string | null = null;
    const isDone = (work: Promise<void>): Promise<boolean> =>
      work.then(
        () => true,
        (error: unknown) => {
          if (!isTransient(error)) throw error;
          lastError = error.message;
          return false;
        },
      );
    const remaining = [...this.#waiting].values();
    const work = async (): Promise<void> => {
      for (const [id, key] of remaining) {
        if (this.#parts.isStopped()) return;
        const isGone = this.#parts.replica.owners.destroyed.has(key.bucket);
        // The record may have changed meanwhile.
        if ((isGone || (await isDone(this.complete(key)))) && this.#waiting.get(id) === key) this.#waiting.delete(id);
      }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, work));
    if (this.#needsScan) await isDone(this.#scan(isDone));
    return lastError;
  }

  async #scan(isDone: (work: Promise<void>) => Promise<boolean>): Promise<void> {
    const requestsAtStart = this.#scanRequests;
    const running: Promise<void>[] = [];
    let isFull = false;
    const complete = async (key: RowKey): Promise<void> => {
      if (!(await isDone(this.complete(key))) && !this.#addWaiting(key)) isFull = true;
    };
    for await (const { key } of scanReferences(this.#parts, this.#buckets))
      if (running.push(complete(key)) >= AT_ONCE) await running.shift();
    await Promise.all(running);
    this.#needsScan = isFull || requestsAtStart !== this.#scanRequests;
    this.#knowsAll = !this.#needsScan && this.#buckets === "all";
  }
}

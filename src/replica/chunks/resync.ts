import type { Env, Timer } from "../../runtime/env/env.ts";
import { type Body, bodiesIn } from "../../storage/blobs/manifest.ts";
import type { RowKey } from "../../storage/store.ts";
import { isTransient } from "../api.ts";
import type { ChunkStore } from "./chunk-store.ts";
import { type ChunkFetcher, ChunkMissing, throwWorst } from "./fetch.ts";
import { type Buckets, mustGoOn, type SurveyParts, scanReferences } from "./reference-scan.ts";

// Background resync of chunks. Replication brings only records, so each node pulls the chunks itself.

/** Records that are remembered as incomplete. Further ones are found by a survey. */
const WAITING_MAX = 50_000;
/** Records that are completed at a time: small objects have one chunk each. */
const AT_ONCE = 8;
const RETRY_MS = { least: 500, most: 30_000 };

export interface ChunkResyncParts extends SurveyParts {
  readonly env: Pick<Env, "timers" | "log">;
  readonly chunkStore: ChunkStore;
  readonly fetcher: ChunkFetcher;
}

/** Fetches the chunks that this node's records name, so that each owner of a record comes to hold its object. */
export class ChunkResync {
  readonly #parts: ChunkResyncParts;
  readonly #waiting = new Map<string, RowKey>();
  /** Bodies whose chunks were all here, so that a new version of a key doesn't cost a look at the files of all others. Only a body of
   *  a record in memory is found again, and the garbage collector spares its chunks. Whatever else loses a file asks for a survey. */
  #whole = new WeakSet<Body>();
  /** Waiting records that lack only chunks which most owners lack, too. */
  readonly #rare = new WeakSet<RowKey>();
  /** True if `#waiting` has each incomplete record: all buckets were surveyed, and nothing was dropped or damaged since. */
  #knowsAll = false;
  #needsSurvey = false;
  #buckets: Buckets = "all";
  /** Counts the wishes for a survey: one that comes during a survey needs another. */
  #surveys = 0;
  #isRunning = false;
  #timer: Timer | null = null;
  #retryMs = RETRY_MS.least;
  /** Why the last round left records incomplete. */
  trouble: string | null = null;

  constructor(parts: ChunkResyncParts) {
    this.#parts = parts;
  }

  /** The records whose chunks may be missing here; null while this node has to look for them. */
  get incomplete(): number | null {
    return this.#needsSurvey ? null : this.#waiting.size;
  }

  /** These records, by `bucket/key`. */
  get waiting(): ReadonlyMap<string, RowKey> {
    return this.#waiting;
  }

  /** Like `waiting`, for those who must overlook no record. Null while a survey is needed, which this begins. */
  allWaiting(): ReadonlyMap<string, RowKey> | null {
    if (this.#knowsAll || (this.#needsSurvey && this.#buckets === "all")) this.hurry();
    else this.wantAll();
    return this.#knowsAll ? this.#waiting : null;
  }

  /** @param key one of `waiting` */
  isLackedByMost(key: RowKey): boolean {
    return this.#rare.has(key);
  }

  want(key: RowKey): void {
    if (this.#note(key)) this.hurry();
    else this.wantAll();
  }

  /** To be called when some record may lack chunks, and nobody knows which. */
  wantAll(buckets: Buckets = "all"): void {
    this.#knowsAll = false;
    this.#askForSurvey(buckets);
  }

  /** A routine look for files that somebody has deleted. */
  checkAll(): void {
    if (!this.#needsSurvey) this.#askForSurvey("all");
  }

  #askForSurvey(buckets: Buckets): void {
    if (!this.#needsSurvey || buckets === "all") this.#buckets = buckets;
    this.#whole = new WeakSet();
    this.#needsSurvey = true;
    this.#surveys += 1;
    this.hurry();
  }

  /** False if too many records wait. */
  #note(key: RowKey): boolean {
    if (this.#waiting.size >= WAITING_MAX) return false;
    this.#waiting.set(`${key.bucket}/${key.key}`, { ...key });
    return true;
  }

  /** Ends a long pause between two tries. */
  hurry(): void {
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
    mustGoOn(this.#parts);
    const row = await replica.storedRecords.read(key);
    const source = fetcher.sourceFor(key);
    const failures: Error[] = [];
    const whole = this.#whole;
    // A version whose chunks can't be had must not hold back the others.
    for (const body of bodiesIn(row).filter((one) => !whole.has(one)))
      await chunkStore
        .pinning(async (pins) => fetcher.keep(pins, await fetcher.namesOf(pins, body, source), source))
        .then(
          () => whole.add(body),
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
    let trouble: string | null = null;
    while (trouble === null && this.incomplete !== 0 && !this.#parts.isStopped()) trouble = await this.#round();
    this.#isRunning = false;
    this.trouble = trouble;
    if (trouble === null || this.#parts.isStopped()) return;
    this.#timer = this.#parts.env.timers.after(this.#retryMs, () => {
      this.#timer = null;
      this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS.most);
      void this.#run();
    });
  }

  /** Returns why something is left to do; null if nothing is. */
  async #round(): Promise<string | null> {
    let trouble: string | null = null;
    const isDone = (work: Promise<void>): Promise<boolean> =>
      work.then(
        () => true,
        (error: unknown) => {
          if (!isTransient(error)) throw error;
          trouble = error.message;
          return false;
        },
      );
    const left = [...this.#waiting].values();
    const work = async (): Promise<void> => {
      for (const [id, key] of left) {
        if (this.#parts.isStopped()) return;
        const isGone = this.#parts.replica.owners.destroyed.has(key.bucket);
        // The record may have changed meanwhile.
        if ((isGone || (await isDone(this.complete(key)))) && this.#waiting.get(id) === key) this.#waiting.delete(id);
      }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, work));
    if (this.#needsSurvey) await isDone(this.#survey(isDone));
    return trouble;
  }

  async #survey(isDone: (work: Promise<void>) => Promise<boolean>): Promise<void> {
    const wishes = this.#surveys;
    const running: Promise<void>[] = [];
    let isFull = false;
    const complete = async (key: RowKey): Promise<void> => {
      if (!(await isDone(this.complete(key))) && !this.#note(key)) isFull = true;
    };
    for await (const { key } of scanReferences(this.#parts, this.#buckets))
      if (running.push(complete(key)) >= AT_ONCE) await running.shift();
    await Promise.all(running);
    this.#needsSurvey = isFull || wishes !== this.#surveys;
    this.#knowsAll = !this.#needsSurvey && this.#buckets === "all";
  }
}

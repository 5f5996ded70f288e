import type { Row } from "../../../crdt/index.ts";
import { EVERYWHERE, type Shard, shardsOf } from "../../cluster/placement/shard-map.ts";
import { type Home, homeOf, isInside } from "../../core/metadata/homes.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Semaphore } from "../../storage/mutex.ts";
import type { Context } from "../context.ts";
import { asRefusal } from "../router/fan-out.ts";
import type { Router } from "../router/router.ts";
import { OWN, type PlainChange } from "../rows/routed-rows.ts";
import { ignoreTransient, Rows, Unavailable, type Writer } from "../rows/rows.ts";
import { EverywhereSource } from "./everywhere-source.ts";
import { HomeSource } from "./home-source.ts";
import { MEET_TERMS } from "./read-terms.ts";
import type { Pass, Sink, Source } from "./source.ts";

// Keeps a protocol's in-memory view of a bucket or prefix up to date, wherever the bucket lives, and while it moves. The mirror writes
// nothing to this node's disk. Callers check rights.

/** Errors that end when a move or a failover has finished. They are retried here, because clients of other protocols wouldn't retry. */
const TRANSIENT: readonly string[] = ["moved", "bucket-closed", "no-holder", "not-serving", "store-closed"];
const RETRY_TIMEOUT_MS = 8_000;
const RETRY_MS = 200;
const RELOAD_MS = 1_000;

export interface MirrorListener {
  /** Returns false if the view keeps nothing of the record. @param row null if the record is gone */
  take(key: string, row: Row | null): boolean;
  /** The view can't be kept up to date now, and `whole` rejects. */
  lost(): void;
}

/** Starts loading at the first call of `whole`, which waits until the mirror is complete. */
export class BucketMirror {
  readonly #router: Router;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #listener: MirrorListener;
  /** The keys that the listener has, each with the pass that last delivered it. */
  readonly #delivered = new Map<string, Pass>();
  #source: Source | null = null;
  /** Names the shards of the source; empty if there is none. */
  #sourceId = "";
  #unfollow: (() => void) | undefined;
  #isStopped = false;

  constructor(router: Router, bucket: string, listener: MirrorListener, prefix = "") {
    this.#router = router;
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#listener = listener;
  }

  get #home(): Readonly<Home> | null {
    const { state } = this.#router.everywhere.plane;
    return (state && homeOf(state, this.#bucket)) ?? null;
  }

  get hasHome(): boolean {
    return this.#home !== null;
  }

  /** True if no file of this node may have a key or a value of the bucket. */
  get isOutside(): boolean {
    const home = this.#home;
    return home !== null && !isInside(home, this.#router.everywhere.replica.region);
  }

  get isServed(): boolean {
    const home = this.#home;
    return !home || !(home.outside === "refuse" && this.isOutside);
  }

  /** True while the listener has all records, and receives their changes. */
  get isWhole(): boolean {
    return this.#source?.isWhole ?? false;
  }

  /** Why the listener receives no changes from the bucket's home. Null if it does, or is only catching up. */
  get trouble(): string | null {
    return this.#source?.trouble ?? null;
  }

  /** Throws 421 `lives-elsewhere`. */
  mustBeServed(): void {
    if (this.isServed) return;
    this.#router.mustBeAllowed(this.#home ?? EVERYWHERE, OWN);
    new Rows(this.#router.everywhere).mustLiveHere(this.#bucket);
  }

  /** Waits until `isWhole`. Rejects like `mustBeServed`, and with a 503 that names the missing shards. */
  async whole(): Promise<void> {
    await this.#completeSource();
  }

  /** Waits until the listener meets the bucket's default read level. Throws 503 `level-not-met`. */
  meetReadLevel(): Promise<void> {
    return this.#withRetries((source) => source.meetReadLevel());
  }

  /** Waits until the listener has what a session has written to these keys; without a session, what their holders have now. */
  async catchUp(keys: readonly string[], session: string | null): Promise<void> {
    const work = (source: Source): Promise<void> => source.catchUp(keys, session);
    // The first attempt needs no other shard than those of the keys.
    if (this.#source) await work(this.#source).catch(() => this.#withRetries(work));
  }

  /** Waits until the listener has what a read with this session, level and bound would see. Rejects as that read would. */
  meetTerms(context: Context): Promise<void> {
    const call = (shard: Shard, node?: string): Promise<null> =>
      this.#router.one(shard, MEET_TERMS, context, { bucket: this.#bucket }, node ? { node } : {});
    return this.#withRetries((source) => source.atSources(call));
  }

  /** Resolves when the listener has the changes. Changes in one shard are applied together, and the first change's shard is written first.
   *  A change may be applied twice if a link breaks, or the bucket moves.
   *  @param slots one of them is held while the changes of a bucket without a home wait for the disk */
  write(writer: Writer, changes: readonly PlainChange[], slots: Semaphore): Promise<void> {
    return this.#withRetries((source) => source.write(writer, changes, slots));
  }

  /** The listener keeps its data, for the responses that are in progress. */
  stop(): void {
    this.#isStopped = true;
    this.#unfollow?.();
    this.#source?.stop();
  }

  async #withRetries(work: (source: Source) => Promise<void>): Promise<void> {
    const { clock, timers } = this.#router.everywhere.env;
    for (const untilMs = clock.monotonicMs() + RETRY_TIMEOUT_MS; ;) {
      const source = await this.#completeSource();
      try {
        await work(source);
        return source === this.#source ? undefined : await this.whole();
      } catch (error) {
        if (!TRANSIENT.includes(asRefusal(error).slug) || this.#isStopped || clock.monotonicMs() >= untilMs)
          throw error;
      }
      await sleep(timers, RETRY_MS);
    }
  }

  async #completeSource(): Promise<Source> {
    while (!this.#isStopped) {
      this.#unfollow ??= this.#router.everywhere.plane.onChange(() => this.#follow());
      this.#follow();
      this.mustBeServed();
      const source = this.#source;
      await source?.whole();
      if (source?.isWhole && source === this.#source) return source;
    }
    if (this.#source?.isWhole) return this.#source;
    throw new Unavailable("stopping", "this node is stopping: ask another one");
  }

  /** Changes the source at the switch of a move, before the old home deletes the bucket's records. */
  #follow(): void {
    const [router, home, mirrored] = [this.#router, this.#home, { bucket: this.#bucket, prefix: this.#prefix }];
    const sourceId = !this.isServed ? "" : home ? `${home.first}+${home.shards}` : EVERYWHERE.name;
    if (sourceId === this.#sourceId) return;
    this.#sourceId = sourceId;
    this.#source?.stop();
    if (sourceId === "") {
      this.#source = null;
      this.#sweep();
      this.#listener.lost();
      return;
    }
    const sink: Sink = {
      take: (key, row, pass) => this.#take(key, row, pass),
      whole: () => this.#sweep(),
      wholeShard: (reader) => this.#sweep(reader),
      lost: () => this.#listener.lost(),
    };
    this.#source = home
      ? new HomeSource(router, mirrored, shardsOf(home), sink)
      : new EverywhereSource(new Rows(router.everywhere), mirrored, sink);
    this.#load(this.#source);
  }

  /** A listener that was complete before a move has no reason to call `whole` again. The readers of a home retry by themselves. */
  #load(source: Source): void {
    if (source !== this.#source || this.#isStopped) return;
    void source.whole().catch((error: unknown) => {
      ignoreTransient(error);
      if (!this.hasHome) this.#router.everywhere.env.timers.after(RELOAD_MS, () => this.#load(source));
    });
  }

  #take(key: string, row: Row, pass: Pass): void {
    if (pass.isOver) return;
    if (this.#listener.take(key, row.cells.size > 0 ? row : null)) this.#delivered.set(key, pass);
    else this.#delivered.delete(key);
  }

  /** Removes the records that only finished passes have delivered.
   *  @param only limits this to the records of one shard's reader */
  #sweep(only?: object): void {
    for (const [key, { isOver, reader }] of this.#delivered) {
      if (!isOver || (only && reader !== only)) continue;
      this.#delivered.delete(key);
      this.#listener.take(key, null);
    }
  }
}

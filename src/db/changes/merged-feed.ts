import type { Shard } from "../../cluster/placement/shard-map.ts";
import { Signal } from "../../runtime/async/signal.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import { HEARTBEAT_MS } from "../event-queue.ts";
import { problemOf } from "../problems.ts";
import { FeedFailover } from "../router/feed-failover.ts";
import type { Page } from "../stream-memory.ts";
import type { Scope } from "../tokens/feed-token.ts";
import { type FullPlace, holderHash, type ReportedPosition, type ResumePoint } from "../tokens/shard-positions.ts";
import { toJson } from "../values/json.ts";
import { ANEW, EARLY, type Form, type Texts } from "./feed-forms.ts";
import { encodeText } from "./feed-text.ts";
import type { ShardChunk } from "./remote-feed.ts";
import type { ShardFeed } from "./shard-feeds.ts";

// Fan-in of the feeds of a home's shards, with failover between holders.

/** How long the other shards wait for a shard that is in the middle of a group of changes. Higher: a constantly changing shard delays the
 *  others longer. Lower: tokens are sent less often under load. */
const GROUP_WAIT_MS = 250;
/** Without this delay, a holder that fails at once would be retried in a busy loop. */
const RETRY_MS = 250;
/** A stream ends if one of its shards has had no holder for this time. The reader's next request then gets the reason. */
export const WITHOUT_HOLDER_MS = 30_000;

export interface MergedOptions {
  readonly env: Pick<Env, "timers" | "clock">;
  /** Counts the text that the reader has yet to take. */
  readonly page: Page;
  readonly scope: Scope;
  readonly form: Form;
  readonly shards: readonly Shard[];
  readonly open: (shard: Shard, from: ResumePoint) => Promise<ShardFeed>;
  readonly tokenOf: (places: readonly ReportedPosition[]) => string;
  /** Called once. */
  readonly onEnd: () => void;
}

/** The stream's state for one shard. */
interface Part {
  readonly shard: Shard;
  readonly failover: FeedFailover<ShardFeed>;
  /** Notified when the reader has taken the shard's chunk. */
  readonly taken: Signal;
  /** When the stream gives up reopening the feed. Null while the feed is open. */
  deadlineMs: number | null;
  /** The position that the shard's holder last reported. Null until the shard's snapshot is complete. */
  reported: ReportedPosition | null;
  /** The reader's position before that snapshot, or before this stream. */
  readonly beforeSnapshot: FullPlace | undefined;
  /** True once the reader has got a record of this shard. */
  hasSent: boolean;
}

/** One reader's stream of the changes in all shards of a home. It keeps each shard's full position, so another holder can take over at any
 *  time. It requests a shard's next chunk only when the reader has taken the previous one. */
export class MergedFeed implements Texts {
  readonly #options: MergedOptions;
  #parts: readonly Part[] = [];
  /** Chunks that wait for the reader, with the holders that sent them. */
  readonly #ready = new Map<Part, { readonly piece: ShardChunk; readonly node: string }>();
  /** Shards from which the reader may have an incomplete group of changes. A token is sent only while this set is empty. */
  readonly #unfinished = new Set<Part>();
  #text: Uint8Array[] = [];
  #isTokenDue = false;
  #isHeartbeatDue = false;
  #wasRead = false;
  #groupTimer: Timer | "over" | null = null;
  #heartbeat: Timer | null = null;
  readonly #changed = new Signal();
  #isEnded = false;
  #failure: { readonly error: unknown } | null = null;

  constructor(options: MergedOptions) {
    this.#options = options;
  }

  /** Resolves when a holder has opened a feed for each shard. If a shard has no holder, the stream ends and this rejects.
   *  @param from a position for each shard, or one start for all; ANEW is a snapshot for a reader that has a token
   *  @param before the positions in that token */
  async begin(
    from: readonly ResumePoint[] | "now" | "snapshot" | typeof ANEW,
    before: readonly ResumePoint[] = [],
  ): Promise<void> {
    const isSnapshot = from === "snapshot" || from === ANEW;
    if (isSnapshot) this.#text = encodeText(this.#snapshot(from === ANEW ? ANEW : null));
    const startOf = (index: number): ResumePoint =>
      (typeof from === "object" ? from[index] : undefined) ?? { start: from === "now" ? "now" : "snapshot" };
    // A holder may find that it can't resume from a position, and begin a snapshot.
    const known = typeof from === "object" ? from : before;
    this.#newParts(known.map(({ start }) => (typeof start === "object" && "vectors" in start ? start : undefined)));
    try {
      await Promise.all(this.#parts.map(async (part, at) => this.#follow(part, await this.#open(part, startOf(at)))));
    } catch (error) {
      this.end();
      throw error;
    }
    if (!this.#isEnded) this.#scheduleHeartbeat();
  }

  async next(): Promise<Uint8Array[] | null> {
    const { page, form } = this.#options;
    this.#wasRead = true;
    page.release();
    while (!this.#isEnded) {
      this.#gather();
      const text = this.#text.length === 0 && this.#isHeartbeatDue ? encodeText(form.heartbeat) : this.#text;
      [this.#text, this.#isHeartbeatDue] = [[], false];
      if (text.length > 0) {
        page.hold(text);
        return text;
      }
      await this.#changed.wait();
    }
    if (this.#failure) throw this.#failure.error;
    return null;
  }

  /** Ends the feeds from the holders for which `isGone` is true. Other holders take over. */
  leave(isGone: (shard: Shard, node: string) => boolean): void {
    for (const { shard, failover } of this.#parts)
      if (failover.feed && isGone(shard, failover.feed.node)) failover.feed.end();
  }

  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#endParts();
    this.#heartbeat?.cancel();
    this.#options.page.close();
    this.#options.onEnd();
    this.#changed.notify();
  }

  // ---- towards the reader

  /** Sends unfinished groups first, so that all shards reach a group boundary together, where a token can be sent. */
  #gather(): void {
    const mayWait = this.#groupTimer !== "over";
    if (this.#unfinished.size > 0) this.#pass((part) => this.#unfinished.has(part));
    this.#passToken();
    if (this.#unfinished.size === 0 || !mayWait) {
      this.#stopWaiting();
      this.#pass(() => true);
      this.#passToken();
    } else if (this.#ready.size > 0)
      this.#groupTimer ??= this.#options.env.timers.after(GROUP_WAIT_MS, () => {
        this.#groupTimer = "over";
        this.#changed.notify();
      });
  }

  #pass(isWanted: (part: Part) => boolean): void {
    for (const [part, { piece, node }] of [...this.#ready]) {
      if (part.failover.isStopped || !isWanted(part)) continue;
      this.#ready.delete(part);
      if (piece.isSnapshot) this.#restart(piece.isLost ? part : null);
      else this.#passOne(part, piece, holderHash(node));
    }
  }

  #passOne(part: Part, { before, text, after }: ShardChunk, teller: number): void {
    const hasText = text.length > 0;
    // A chunk without text only reports where the holder has begun, which the stream may know already.
    if (before && (hasText || !part.reported))
      part.reported = { place: before, teller: part.reported?.teller ?? teller };
    // Records that were read after a clock jump must follow a token that records the jump.
    if (before && hasText && !this.#options.scope.marks) this.#text.push(...encodeText(this.#token(EARLY)));
    this.#text.push(...text);
    part.hasSent ||= hasText;
    if (after) {
      part.reported = { place: after, teller };
      this.#unfinished.delete(part);
      this.#isTokenDue = true;
    } else if (hasText) this.#unfinished.add(part);
    part.taken.notify();
  }

  #passToken(): void {
    if (!this.#isTokenDue || this.#unfinished.size > 0) return;
    this.#isTokenDue = false;
    this.#text.push(...encodeText(this.#token()));
  }

  #token(json = "{}"): string {
    const places = this.#parts.flatMap(({ reported }) => reported ?? []);
    return places.length < this.#parts.length
      ? ""
      : this.#options.form.event("token", json, this.#options.tokenOf(places));
  }

  #snapshot(id: typeof ANEW | null): string {
    const { bucket, prefix, marks } = this.#options.scope;
    // Each shard has its own backups. After a restore, a device can tell which batches a shard has only from that shard's mark.
    const shards =
      marks && this.#options.shards.length > 1 ? this.#options.shards.map(({ number }) => number) : undefined;
    return this.#options.form.event("snapshot", toJson({ bucket, prefix, shards }), id);
  }

  /** A snapshot replaces all that the reader has, so if one shard must restart, all shards do.
   *  @param lost a shard that has lost data which the reader saw. Its old position is dropped, or its next holder would restart again */
  #restart(lost: Part | null = null): void {
    this.#endParts();
    this.#text = encodeText(this.#snapshot(ANEW));
    this.#newParts(
      this.#parts.map((part) => (part === lost ? undefined : (part.reported?.place ?? part.beforeSnapshot))),
    );
    for (const part of this.#parts) this.#follow(part);
    this.#changed.notify();
  }

  // ---- towards the holders

  #newParts(before: readonly (FullPlace | undefined)[]): void {
    this.#parts = this.#options.shards.map((shard, index) => ({
      shard,
      failover: new FeedFailover(),
      taken: new Signal(),
      deadlineMs: null,
      reported: null,
      beforeSnapshot: before[index],
      hasSent: false,
    }));
    for (const part of this.#parts) this.#unfinished.add(part);
  }

  #endParts(): void {
    for (const { failover } of this.#parts) failover.stop();
    this.#ready.clear();
    this.#unfinished.clear();
    this.#stopWaiting();
  }

  #follow(part: Part, first?: ShardFeed): void {
    const read = (feed: ShardFeed): Promise<void> => this.#read(part, feed);
    const steps = { open: () => this.#reopen(part), read, retryMs: () => RETRY_MS };
    part.failover.run(this.#options.env, steps, first).catch((error: unknown) => {
      this.#failure ??= { error };
      this.end();
    });
  }

  async #open({ shard, beforeSnapshot }: Part, from: ResumePoint): Promise<ShardFeed> {
    if (from.start !== "snapshot") return this.#options.open(shard, from);
    // The stream has announced the snapshot already.
    return { ...(await this.#options.open(shard, { ...from, beforeSnapshot })), first: null };
  }

  async #reopen(part: Part): Promise<ShardFeed | null> {
    const { clock } = this.#options.env;
    part.deadlineMs ??= clock.monotonicMs() + WITHOUT_HOLDER_MS;
    try {
      if (part.reported || !part.hasSent) return await this.#open(part, { start: part.reported?.place ?? "snapshot" });
      // No holder can resume a partly sent snapshot.
      this.#restart();
    } catch (error) {
      if (!problemOf(error)) throw error;
      if (!part.failover.isStopped && clock.monotonicMs() >= part.deadlineMs) this.end();
    }
    return null;
  }

  async #read(part: Part, feed: ShardFeed): Promise<void> {
    part.deadlineMs = null;
    let piece = feed.first ?? (await feed.next());
    while (piece && !part.failover.isStopped) {
      this.#ready.set(part, { piece, node: feed.node });
      this.#changed.notify();
      await part.taken.wait();
      piece = part.failover.isStopped ? null : await feed.next();
    }
  }

  // ---- waiting

  #stopWaiting(): void {
    if (this.#groupTimer !== "over") this.#groupTimer?.cancel();
    this.#groupTimer = null;
  }

  #scheduleHeartbeat(): void {
    this.#heartbeat = this.#options.env.timers.after(HEARTBEAT_MS, () => {
      // A client that disconnected before the response began never reads, and never ends the stream.
      if (!this.#wasRead) return this.end();
      this.#isHeartbeatDue = true;
      this.#changed.notify();
      this.#scheduleHeartbeat();
    });
  }
}

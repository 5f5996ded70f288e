import { holdersOf, type Shard } from "../../../cluster/placement/shard-map.ts";
import type { Shards } from "../../../cluster/placement/shards/shards.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { assertNever } from "../../../kernel/assert.ts";
import { pollUntil, withTimeout } from "../../../runtime/async/timeout.ts";
import type { Env, Timer } from "../../../runtime/env/env.ts";
import { FeedFailover } from "../../router/feed-failover.ts";
import type { TimedBound, TimedSession } from "../api.ts";
import type { KeptTable } from "../backend.ts";
import { seenInShard, sessionIsLate } from "../sessions.ts";
import { tableIsLate } from "../table-state.ts";
import { seenOf, watermarkFrom } from "../watermarks.ts";
import { reasonOf } from "./feed.ts";
import { errorOf, type FeedMessage, type Freshness } from "./feed-messages.ts";
import type { FeedSource, Feeds } from "./feeds.ts";
import type { FeedProgress } from "./progress.ts";
import type { SharedFile } from "./shared-file.ts";

// The consumer of one shard's row feed, with failover among its holders.

/** How long a table keeps serving the rows that it has, after it has lost the holder of a shard. */
export const SILENCE_MS = 4_000;
/** The delay before a retry, if no holder was found or the last holder sent nothing. */
const RETRY_MS = 500;

/** A holder waits for the full timeout of a bound before it names the late owners. Its response may take this much longer. */
const RESPONSE_GRACE_MS = 1_000;

type Reached = Extract<FeedMessage, { kind: "reached" }>;

export interface ShardRowsParts {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly self: string;
  readonly plane: { readonly state: ControlState | null };
  readonly shards: Pick<Shards, "find">;
  readonly feeds: Pick<Feeds, "open">;
  readonly table: KeptTable;
  readonly file: SharedFile;
  /** Called when rows or the state have changed. `keys` is given if only the rows of these keys have changed. */
  readonly onChange: (keys?: readonly string[]) => void;
  /** Called when the file can't be written. */
  readonly onFailure: (error: unknown) => void;
}

/** Keeps the rows of one shard up to date in a table. It follows one holder at a time. */
export class ShardRows {
  readonly #options: ShardRowsParts;
  readonly #shard: Shard;
  readonly #progress: FeedProgress;
  readonly #failover = new FeedFailover<FeedSource>();
  #silence: Timer | null = null;
  /** True while a holder's feed has caught up and sends each change. */
  #isStreaming = false;
  #isSilent = false;
  #lastReason = "no holder has responded yet";
  /** The callbacks that wait for responses to barriers, by barrier id. */
  readonly #barriers = new Map<number, (reached: Reached | null) => void>();
  #lastBarrier = 0;
  /** True if the rows are a consistent snapshot of the shard. */
  isConsistent = false;
  reported: Omit<Extract<FeedMessage, { kind: "state" }>, "kind" | "isReady"> = {
    done: 0,
    total: 0,
    behind: 0,
    problem: null,
  };

  constructor(parts: ShardRowsParts, shard: Shard, progress: FeedProgress) {
    this.#options = parts;
    this.#shard = shard;
    this.#progress = progress;
    this.#startSilenceTimer();
    void this.#failover.run(parts.env, {
      open: () => this.#open(),
      read: async (source) => {
        this.#lastReason = await source.ended;
      },
      retryMs: () => this.#disconnected(),
    });
  }

  get isReady(): boolean {
    return this.isConsistent && !this.#isSilent;
  }

  get problem(): string | null {
    return this.#isSilent
      ? `no updates arrive from shard ${this.#shard.name} (${this.#lastReason})`
      : this.reported.problem;
  }

  stop(): void {
    this.#silence?.cancel();
    this.#failover.stop();
  }

  /** Implements `TableMaterializer.reach` for this shard's rows. */
  async reach(bound: TimedBound): Promise<readonly string[]> {
    const late = await this.#barrier({ bound }, bound.timeoutMs);
    if (!late) throw tableIsLate(this.#options.table, bound, this.#noResponse);
    return late;
  }

  /** Implements `TableMaterializer.reachSession` for this shard's rows. If the holder is lost, the next one gets the remaining time. */
  async reachSession(session: TimedSession): Promise<void> {
    const { env, table } = this.#options;
    const seen = seenInShard(session.seen, this.#shard.number);
    const untilMs = env.clock.monotonicMs() + session.timeoutMs;
    const leftMs = (): number => Math.max(0, Math.ceil(untilMs - env.clock.monotonicMs()));
    while (await pollUntil(env, () => this.#isStreaming || this.#failover.isStopped, leftMs())) {
      if (this.#failover.isStopped || !this.#failover.feed) break;
      const timeoutMs = leftMs();
      if (await this.#barrier({ session: { seen, timeoutMs } }, timeoutMs)) return;
      if (leftMs() === 0) break;
    }
    throw sessionIsLate(table, session, this.#noResponse);
  }

  get #noResponse(): string {
    return `gets no response from a holder of shard ${this.#shard.name}`;
  }

  /** Waits until the holder has sent all rows that are required, and returns the owners that it left out. Null if it doesn't respond. */
  async #barrier(freshness: Freshness, timeoutMs: number): Promise<readonly string[] | null> {
    const source = this.#failover.feed;
    if (!source) return null;
    const id = ++this.#lastBarrier;
    const response = new Promise<Reached | null>((resolve) => this.#barriers.set(id, resolve));
    source.barrier({ id, ...freshness });
    const reached = await withTimeout(this.#options.env.timers, timeoutMs + RESPONSE_GRACE_MS, response, () => null);
    this.#barriers.delete(id);
    // After a failover, another holder may have sent older rows in the meantime.
    if (!reached || this.#failover.feed !== source) return null;
    if (reached.refusal) throw errorOf(reached.refusal);
    return reached.late;
  }

  /** Disconnects from a node that no longer holds the shard. Switches back to this node's own replica once it is ready, because no
   *  network partition can hide that replica's writes. Never rejects. */
  async checkSource(): Promise<void> {
    const { plane, shards, self } = this.#options;
    const source = this.#failover.feed;
    if (!source || source.node === self) return;
    const holders = plane.state && holdersOf(plane.state, this.#shard);
    if (!holders?.holds.includes(source.node)) return source.end(`${source.node} holds the shard no more`);
    const held = shards.find(this.#shard.number);
    const watermark = this.#isStreaming && held?.isFit && watermarkFrom(this.#progress.watermark ?? undefined);
    const missing = watermark && (await held.replica.waitFor(seenOf(watermark) ?? [], 0).catch(() => null));
    if (missing && missing.length === 0) source.end("this node's own copy is ready");
  }

  #open(): Promise<FeedSource | null> {
    const { feeds, table } = this.#options;
    const pending = feeds.open(table, this.#shard, this.#progress.resume(), (message) => this.#receive(message));
    return pending.catch((error: unknown) => {
      this.#lastReason = reasonOf(error);
      return null;
    });
  }

  /** Returns the delay before the next attempt: none after a feed that had caught up. */
  #disconnected(): number {
    const delayMs = this.#isStreaming ? 0 : RETRY_MS;
    this.#isStreaming = false;
    for (const resolve of this.#barriers.values()) resolve(null);
    this.#startSilenceTimer();
    return delayMs;
  }

  #startSilenceTimer(): void {
    this.#silence ??= this.#options.env.timers.after(SILENCE_MS, () => {
      this.#isSilent = true;
      this.#options.onChange();
    });
  }

  #endSilence(): void {
    this.#silence?.cancel();
    this.#silence = null;
    this.#isSilent = false;
  }

  async #receive(message: FeedMessage): Promise<void> {
    if (this.#failover.isStopped) return;
    const { isReady, problem } = this;
    try {
      await this.#apply(message);
    } catch (error) {
      if (!this.#failover.isStopped) this.#options.onFailure(error);
      throw error;
    }
    if (message.kind === "mark" || message.kind === "reached" || this.#failover.isStopped) return;
    const keys = message.kind === "rows" ? [...message.rows.map(({ key }) => key), ...message.gone] : [];
    this.#options.onChange(isReady && this.isReady && problem === this.problem ? keys : undefined);
  }

  async #apply(message: FeedMessage): Promise<void> {
    const { file } = this.#options;
    const progress = this.#progress;
    switch (message.kind) {
      case "anew": {
        this.#tear();
        const { hasRows } = progress;
        await file.write({ rows: [], gone: [], notes: progress.withoutWatermark() });
        if (hasRows) await file.clear(this.#shard.index);
        return;
      }
      case "torn":
        return this.#tear();
      case "rows": {
        const { rows, gone } = message;
        return file.write({ rows, gone, notes: progress.wrote([...rows.map(({ key }) => key), ...gone]) });
      }
      case "mark":
        return file.write({ rows: [], gone: [], notes: progress.atWatermark(message.mark) });
      case "reached":
        return this.#barriers.get(message.id)?.(message);
      case "state":
        this.reported = message;
        if (!message.isReady) return;
        this.isConsistent = true;
        this.#isStreaming = true;
        return this.#endSilence();
      default:
        assertNever(message);
    }
  }

  #tear(): void {
    this.isConsistent = false;
    this.#endSilence();
  }
}

import { Signal } from "../../runtime/async/signal.ts";
import type { Env } from "../../runtime/env/env.ts";

interface Steps<Feed> {
  /** Opens the feed at the holder that `ShardRpc.ask` picks, which may be this node. Resolves with null if that has failed. */
  readonly open: () => Promise<Feed | null>;
  /** Consumes the feed until it ends. */
  readonly read: (feed: Feed) => Promise<void>;
  /** Returns the delay before the next attempt, given the time since the last one began. */
  readonly retryMs: (elapsedMs: number) => number;
}

/** Reads a feed of one shard, and reopens it whenever it ends. The owner stops the loop when the bucket moves. */
export class FeedFailover<Feed extends { end(): void }> {
  readonly #stopped = new Signal();
  /** Null between two feeds. End this feed to switch to another holder. */
  feed: Feed | null = null;
  isStopped = false;

  /** Runs until `stop`, and rejects if a step throws.
   *  @param first a feed that the caller has opened already */
  async run({ clock, timers }: Pick<Env, "clock" | "timers">, steps: Steps<Feed>, first?: Feed): Promise<void> {
    do {
      const startedMs = clock.monotonicMs();
      this.feed = first ?? (await steps.open());
      if (this.isStopped) return this.feed?.end();
      if (this.feed) await steps.read(this.feed);
      [this.feed, first] = [null, undefined];
      const delayMs = this.isStopped ? 0 : steps.retryMs(clock.monotonicMs() - startedMs);
      if (delayMs > 0) await this.#stopped.waitAtMost(timers, delayMs);
    } while (!this.isStopped);
  }

  stop(): void {
    this.isStopped = true;
    this.feed?.end();
    this.#stopped.notify();
  }
}

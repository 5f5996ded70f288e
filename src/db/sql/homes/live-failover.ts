import { InputError } from "../../../kernel/assert.ts";
import { Signal } from "../../../runtime/async/signal.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { NoMemory } from "../../request-budget.ts";
import { type LiveEvent, type LiveQuery, TableMissing } from "../api.ts";
import { ResultMemory, sizeOfEvent } from "../result-memory.ts";
import { isTransientRefusal } from "./owner-search.ts";

// Failover for live queries, and the memory of the events that wait for their readers.

/** How long a live result stays unchanged while no table replica is available. After that, the reader gets an error. */
const FAILOVER_TIMEOUT_MS = 4_000;
const RETRY_MS = 500;
/** The same while a result doesn't fit into memory. Stalled clients have lost their memory before this time ends. */
export const MEMORY_TIMEOUT_MS = 30_000;
const MEMORY_RETRY_MS = 2_000;
/** Smaller events of a running query are never refused: a new snapshot would take more memory. */
const SMALL_EVENT_BYTES = 2 ** 13;

/** A live query at one node. */
export interface Followed {
  readonly live: LiveQuery;
  readonly isHere: boolean;
  /** False once the caller has lost some of the read access that was sent to the other node with the statement. */
  readonly isAllowed: () => boolean;
}

export interface LiveFailoverParts {
  readonly env: Pick<Env, "clock" | "timers" | "account">;
  /** Starts the query again at a node that can run it. */
  readonly find: () => Promise<Followed>;
  readonly onEnd: () => void;
}

/** A live query that continues at the next table replica, with a new snapshot, when its table replica is lost or its bucket moves.
 *  It also starts again when an event doesn't fit into memory, so that it holds no rows while it waits. */
export class LiveFailover implements LiveQuery {
  readonly #options: LiveFailoverParts;
  /** Counts the last event, until the reader asks for the next one. */
  readonly #memory: ResultMemory;
  #followed: Followed | null = null;
  /** The first event of `#followed`, until the reader takes it. */
  #snapshot: LiveEvent | null = null;
  #isEnded = false;
  readonly #ended = new Signal();

  constructor(parts: LiveFailoverParts) {
    this.#options = parts;
    this.#memory = new ResultMemory(parts.env.account, "live-queries");
  }

  /** Rejects as `QueriesApi.subscribe` does. */
  async begin(): Promise<void> {
    try {
      await this.#start();
    } catch (error) {
      this.end();
      throw error;
    }
  }

  async next(): Promise<LiveEvent | null> {
    try {
      while (!this.#isEnded) {
        if (!this.#followed) await this.#restart();
        const event = this.#followed && !this.#isEnded ? await this.#eventOf(this.#followed) : null;
        if (event) return event;
        this.#stop();
      }
      return null;
    } catch (error) {
      if (this.#isEnded) return null;
      this.end();
      throw error;
    }
  }

  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#stop();
    this.#ended.notify();
    this.#options.onEnd();
  }

  async #start(): Promise<void> {
    const followed = await this.#options.find();
    this.#followed = followed;
    try {
      this.#snapshot = await followed.live.next();
      if (this.#isEnded) this.#stop();
      else if (this.#snapshot) this.#memory.resize(sizeOfEvent(this.#snapshot));
    } catch (error) {
      this.#stop();
      throw error;
    }
  }

  #stop(): void {
    this.#followed?.live.end();
    this.#followed = null;
    this.#snapshot = null;
    this.#memory.release();
  }

  /** Null if the query has to be restarted. */
  async #eventOf({ live, isHere, isAllowed }: Followed): Promise<LiveEvent | null> {
    const snapshot = this.#snapshot;
    this.#snapshot = null;
    if (snapshot) return isAllowed() ? snapshot : null;
    this.#memory.release();
    try {
      const event = await live.next();
      if (!event || this.#isEnded || !isAllowed()) return null;
      this.#memory.resize(sizeOfEvent(event), SMALL_EVENT_BYTES);
      return event;
    } catch (error) {
      const isLost = error instanceof TableMissing || error instanceof LinkError;
      if (isLost || error instanceof NoMemory || (!isHere && isTransientRefusal(error))) return null;
      throw error;
    }
  }

  /** Waits without a time limit for a table that is being built, as a node without homes does. */
  async #restart(): Promise<void> {
    const { env } = this.#options;
    let sinceMs = env.clock.monotonicMs();
    while (!this.#isEnded) {
      let retryMs = RETRY_MS;
      try {
        return await this.#start();
      } catch (error) {
        if (error instanceof NoMemory) {
          if (env.clock.monotonicMs() - sinceMs >= MEMORY_TIMEOUT_MS) throw error;
          retryMs = MEMORY_RETRY_MS;
        } else {
          if (!(isTransientRefusal(error) || (error instanceof InputError && error.slug === "no-keeper"))) throw error;
          if (error.slug === "table-building") sinceMs = env.clock.monotonicMs();
          if (env.clock.monotonicMs() - sinceMs >= FAILOVER_TIMEOUT_MS) throw error;
        }
      }
      if (!this.#isEnded) await this.#ended.waitAtMost(env.timers, retryMs);
    }
  }
}

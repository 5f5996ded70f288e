import { InputError } from "../../../kernel/assert.ts";
import { Signal } from "../../../runtime/async/signal.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { type LiveEvent, type LiveQuery, TableMissing } from "../api.ts";
import { isTransientRefusal } from "./owner-search.ts";

// Failover for live queries.

/** How long a live result stays unchanged while no table replica is available. After that, the reader gets an error. */
const FAILOVER_TIMEOUT_MS = 4_000;
const RETRY_MS = 500;

/** A live query at one node. */
export interface Followed {
  readonly live: LiveQuery;
  readonly isHere: boolean;
  /** False once the caller has lost some of the read access that was sent to the other node with the statement. */
  readonly isAllowed: () => boolean;
}

export interface LiveFailoverParts {
  readonly env: Pick<Env, "clock" | "timers">;
  /** Starts the query again at a node that can run it. */
  readonly find: () => Promise<Followed>;
  readonly onEnd: () => void;
}

/** A live query that continues at the next table replica, with a new snapshot, when its table replica is lost or its bucket moves. */
export class LiveFailover implements LiveQuery {
  readonly #options: LiveFailoverParts;
  #followed: Followed | null;
  #isEnded = false;
  readonly #ended = new Signal();

  constructor(parts: LiveFailoverParts, first: Followed) {
    this.#options = parts;
    this.#followed = first;
  }

  async next(): Promise<LiveEvent | null> {
    try {
      while (!this.#isEnded) {
        this.#followed ??= await this.#find();
        const event = this.#followed && !this.#isEnded ? await this.#eventOf(this.#followed) : null;
        if (event) return event;
        this.#followed?.live.end();
        this.#followed = null;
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
    this.#followed?.live.end();
    this.#ended.notify();
    this.#options.onEnd();
  }

  /** Null if the query has to be restarted. */
  async #eventOf({ live, isHere, isAllowed }: Followed): Promise<LiveEvent | null> {
    try {
      const event = await live.next();
      return isAllowed() ? event : null;
    } catch (error) {
      if (error instanceof TableMissing || error instanceof LinkError || (!isHere && isTransientRefusal(error)))
        return null;
      throw error;
    }
  }

  /** Waits without a time limit for a table that is being built, as a node without homes does. Null if the query has ended. */
  async #find(): Promise<Followed | null> {
    const { env, find } = this.#options;
    let sinceMs = env.clock.monotonicMs();
    while (!this.#isEnded) {
      try {
        return await find();
      } catch (error) {
        if (!(isTransientRefusal(error) || (error instanceof InputError && error.slug === "no-keeper"))) throw error;
        if (error.slug === "table-building") sinceMs = env.clock.monotonicMs();
        if (env.clock.monotonicMs() - sinceMs >= FAILOVER_TIMEOUT_MS) throw error;
      }
      if (!this.#isEnded) await this.#ended.waitAtMost(env.timers, RETRY_MS);
    }
    return null;
  }
}

import { InputError } from "../../../core/kernel/assert.ts";
import { Signal } from "../../../runtime/async/signal.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { type LiveEvent, type LiveQuery, TableMissing } from "../api.ts";
import { isPassingRefusal } from "./owner-search.ts";

// Failover for live queries.

/** How long a live result stays as it was while no keeper can answer. Then its reader is told. */
const KEEPER_WITHIN_MS = 4_000;
const AGAIN_MS = 500;

/** A live query at one node. */
export interface Followed {
  readonly live: LiveQuery;
  readonly isHere: boolean;
  /** False once the caller may no longer read all that the other node was told it may. */
  readonly isAllowed: () => boolean;
}

export interface LiveFailoverParts {
  readonly env: Pick<Env, "clock" | "timers">;
  /** Begins the query anew at a node that can answer it. */
  readonly find: () => Promise<Followed>;
  readonly onEnd: () => void;
}

/** A live query that goes on at the next keeper, with a new snapshot, when its keeper is lost or its bucket moves. */
export class LiveFailover implements LiveQuery {
  readonly #o: LiveFailoverParts;
  #followed: Followed | null;
  #isEnded = false;
  readonly #ended = new Signal();

  constructor(parts: LiveFailoverParts, first: Followed) {
    this.#o = parts;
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
    this.#o.onEnd();
  }

  /** Null if the query has to begin anew. */
  async #eventOf({ live, isHere, isAllowed }: Followed): Promise<LiveEvent | null> {
    try {
      const event = await live.next();
      return isAllowed() ? event : null;
    } catch (error) {
      if (error instanceof TableMissing || error instanceof LinkError || (!isHere && isPassingRefusal(error)))
        return null;
      throw error;
    }
  }

  /** Waits for a table that is being built however long that takes, as at a node without homes. Null if the query has ended. */
  async #find(): Promise<Followed | null> {
    const { env, find } = this.#o;
    let sinceMs = env.clock.monotonicMs();
    while (!this.#isEnded) {
      try {
        return await find();
      } catch (error) {
        if (!(isPassingRefusal(error) || (error instanceof InputError && error.slug === "no-keeper"))) throw error;
        if (error.slug === "table-building") sinceMs = env.clock.monotonicMs();
        if (env.clock.monotonicMs() - sinceMs >= KEEPER_WITHIN_MS) throw error;
      }
      if (!this.#isEnded) await this.#ended.waitAtMost(env.timers, AGAIN_MS);
    }
    return null;
  }
}

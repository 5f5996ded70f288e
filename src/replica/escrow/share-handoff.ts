import type { Side } from "../../../crdt/index.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import type { RowReader } from "../read/reader.ts";
import type { Page } from "../types/records.ts";
import { ignoreTransient, isTransient } from "../types/transient-errors.ts";

// Handoff of escrow shares when a node is decommissioned, or when it stops while an owner is away.

/** One counter with bounds, at a key or in a map. */
export interface Counter extends RowKey {
  readonly path: readonly string[];
}

/** What a share has on one side. */
export interface Passed extends Counter {
  readonly side: Side;
}

export interface EscrowHandoffOptions {
  readonly env: Pick<Env, "clock" | "timers" | "log">;
  readonly reader: Pick<RowReader, "scan">;
  readonly buckets: () => Promise<readonly { readonly bucket: string }[]>;
  /** This node's non-empty shares in a row. */
  readonly sharesIn: (row: Page["rows"][number]) => readonly Passed[];
  /** Offers all of this share to the other nodes. Resolves with false if no node takes it. */
  readonly pass: (share: Passed) => Promise<boolean>;
}

const PAGE = { prefix: "", limit: 500, maxBytes: 2 ** 20 } as const;
/** How many shares are handed off concurrently. One at a time, a hundred thousand shares would take hours between
 *  regions. */
const CONCURRENCY = 50;
/** After this time the node leaves, even with shares that nobody took. */
const TIMEOUT_MS = 60_000;
const RETRY_MS = 500;
/** If `isDone` isn't polled for this long, the node is no longer leaving. */
const POLL_TIMEOUT_MS = 10_000;

/** A node that leaves permanently gives its shares of bounded counters to other nodes, because nobody may use them once
 *  it is gone. */
export class EscrowHandoff {
  readonly #options: EscrowHandoffOptions;
  #polledMs = Number.NEGATIVE_INFINITY;
  #state: "none" | "under way" | "done" = "none";
  #isStopping = false;

  constructor(options: EscrowHandoffOptions) {
    this.#options = options;
  }

  get isLeaving(): boolean {
    return this.#isStopping || this.#options.env.clock.monotonicMs() - this.#polledMs < POLL_TIMEOUT_MS;
  }

  /** Hands off the shares of these counters, as long as other nodes take them. From now on, the node prefetches
   *  nothing. */
  async beforeStop(counters: readonly Counter[], sharesOf: (counter: Counter) => Promise<Passed[]>): Promise<void> {
    this.#isStopping = true;
    const passAll = async (counter: Counter): Promise<boolean> => {
      // A transfer empties one share, and the node may have several.
      for (let [share] = await sharesOf(counter); share; [share] = await sharesOf(counter))
        if (!(await this.#options.pass(share))) return false;
      return true;
    };
    for (let at = 0; at < counters.length; at += CONCURRENCY) {
      const part = counters.slice(at, at + CONCURRENCY);
      const passed = await Promise.all(part.map((counter) => passAll(counter).catch(ignoreTransient)));
      if (!passed.includes(true)) return;
    }
  }

  /** Have all shares been handed off? The first call starts the work. */
  isDone(): boolean {
    if (!this.isLeaving && this.#state === "done") this.#state = "none";
    this.#polledMs = this.#options.env.clock.monotonicMs();
    if (this.#state === "none") void this.#run();
    return this.#state === "done";
  }

  async #run(): Promise<void> {
    this.#state = "under way";
    try {
      await this.#handOff();
      this.#state = "done";
    } catch (error) {
      if (!isTransient(error)) throw error;
      this.#state = "none"; // the next call of `isDone` starts again
    }
  }

  async #handOff(): Promise<void> {
    const { clock, timers, log } = this.#options.env;
    const untilMs = clock.monotonicMs() + TIMEOUT_MS;
    let left = await this.#round();
    while (left > 0 && clock.monotonicMs() < untilMs && this.isLeaving) {
      await sleep(timers, RETRY_MS);
      left = await this.#round();
    }
    if (left > 0) log.warn("counters.not-handed-on", { shares: left });
  }

  /** Returns how many shares nobody took. */
  async #round(): Promise<number> {
    let left = 0;
    for (const { bucket } of await this.#options.buckets())
      for (let after: string | undefined, isEnd = false; !isEnd;) {
        const { rows, next } = await this.#options.reader.scan({
          bucket,
          ...PAGE,
          ...(after !== undefined && { after }),
        });
        const shares = rows.flatMap(this.#options.sharesIn);
        for (let at = 0; at < shares.length; at += CONCURRENCY) {
          const taken = await Promise.all(shares.slice(at, at + CONCURRENCY).map(this.#options.pass));
          left += taken.filter((isTaken) => !isTaken).length;
        }
        after = next?.key;
        isEnd = next === null;
      }
    return left;
  }
}

import type { Side } from "../../../crdt/index.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import type { RowReader } from "../read/reader.ts";
import type { Page } from "../types/records.ts";
import { isTransient } from "../types/transient-errors.ts";

// Handoff of escrow shares when a node is decommissioned.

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
  /** This node's shares in a row, as far as there is anything in them. */
  readonly sharesIn: (row: Page["rows"][number]) => readonly Passed[];
  /** Lets another node take all of this share. Resolves with false if none does. */
  readonly pass: (share: Passed) => Promise<boolean>;
}

const PAGE = { prefix: "", limit: 500, maxBytes: 2 ** 20 } as const;
/** How many shares are passed on at once. One after the other, a hundred thousand of them would take hours between regions. */
const AT_ONCE = 50;
/** After this time the node leaves with what nobody took. */
const MOST_MS = 60_000;
const AGAIN_MS = 500;
/** A node that isn't asked for this long whether all is handed on is no longer leaving. */
const ASKED_MS = 10_000;

/** A node that leaves for good gives its shares of counters with bounds to others: nobody may use them when it is gone. */
export class EscrowHandoff {
  readonly #o: EscrowHandoffOptions;
  #askedMs = Number.NEGATIVE_INFINITY;
  #state: "none" | "under way" | "done" = "none";

  constructor(options: EscrowHandoffOptions) {
    this.#o = options;
  }

  get isGoing(): boolean {
    return this.#o.env.clock.monotonicMs() - this.#askedMs < ASKED_MS;
  }

  /** Has everything been handed on? The first question begins the work. */
  isDone(): boolean {
    if (!this.isGoing && this.#state === "done") this.#state = "none";
    this.#askedMs = this.#o.env.clock.monotonicMs();
    if (this.#state === "none") void this.#run();
    return this.#state === "done";
  }

  async #run(): Promise<void> {
    this.#state = "under way";
    try {
      await this.#handOn();
      this.#state = "done";
    } catch (error) {
      if (!isTransient(error)) throw error;
      this.#state = "none"; // the next question begins anew
    }
  }

  async #handOn(): Promise<void> {
    const { clock, timers, log } = this.#o.env;
    const untilMs = clock.monotonicMs() + MOST_MS;
    let left = await this.#round();
    while (left > 0 && clock.monotonicMs() < untilMs && this.isGoing) {
      await sleep(timers, AGAIN_MS);
      left = await this.#round();
    }
    if (left > 0) log.warn("counters.not-handed-on", { shares: left });
  }

  /** Returns how many shares nobody took. */
  async #round(): Promise<number> {
    let left = 0;
    for (const { bucket } of await this.#o.buckets())
      for (let after: string | undefined, isEnd = false; !isEnd; ) {
        const { rows, next } = await this.#o.reader.scan({ bucket, ...PAGE, ...(after !== undefined && { after }) });
        const shares = rows.flatMap(this.#o.sharesIn);
        for (let at = 0; at < shares.length; at += AT_ONCE) {
          const taken = await Promise.all(shares.slice(at, at + AT_ONCE).map(this.#o.pass));
          left += taken.filter((isTaken) => !isTaken).length;
        }
        after = next?.key;
        isEnd = next === null;
      }
    return left;
  }
}

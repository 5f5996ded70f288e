import type { Env, Timer } from "../../runtime/env/env.ts";

// A rate limiter with priorities for traffic between regions, so that a bulk transfer doesn't starve new writes.

/** Pushes carry new writes, so they are sent before snapshots and other responses ("copy", as on the wire). */
export type Urgency = "push" | "copy";

interface Waiting {
  readonly urgency: Urgency;
  readonly bytes: number;
  readonly sinceMs: number;
  readonly go: () => void;
}

/** The longest that snapshot data waits behind pushes. Its receiver times out after 30 s. */
const SNAPSHOT_WAIT_MS_MAX = 5_000;
/** The longest that one large response may delay later messages. It caps the token debt at what the limit allows in
 *  this time. */
const DEBT_MS = 5_000;
const SECOND_MS = 1_000;

/** Limits the bytes a second that this node sends to other regions, with a token bucket that holds one second's worth.
 *  Each link has only a few frames in flight, so the queue stays short. */
export class WanThrottle {
  readonly #env: Pick<Env, "clock" | "timers">;
  /** Bytes per second; null: no limit. A reload may change it. */
  readonly #limit: () => number | null;
  #waiting: Waiting[] = [];
  /** How many bytes may be sent now; negative after a large frame. */
  #tokens = Number.POSITIVE_INFINITY;
  #filledMs = 0;
  #timer: Timer | null = null;

  constructor(env: Pick<Env, "clock" | "timers">, limit: () => number | null) {
    this.#env = env;
    this.#limit = limit;
  }

  /** Resolves when these bytes may be sent. */
  pass(bytes: number, urgency: Urgency): Promise<void> {
    return new Promise((go) => {
      this.#waiting.push({ urgency, bytes, sinceMs: this.#env.clock.monotonicMs(), go });
      this.#run();
    });
  }

  #run(): void {
    const limit = this.#limit();
    const nowMs = this.#env.clock.monotonicMs();
    if (limit === null) {
      this.#tokens = Number.POSITIVE_INFINITY;
      for (const { go } of this.#waiting.splice(0)) go();
      return;
    }
    this.#tokens = Math.min(limit, this.#tokens + ((nowMs - this.#filledMs) * limit) / SECOND_MS);
    this.#filledMs = nowMs;
    while (this.#waiting.length > 0 && this.#tokens > 0) {
      const next = this.#next(nowMs);
      this.#waiting = this.#waiting.filter((waiting) => waiting !== next);
      this.#tokens = Math.max(this.#tokens - next.bytes, (-DEBT_MS * limit) / SECOND_MS);
      next.go();
    }
    if (this.#waiting.length === 0 || this.#timer) return;
    // At most a second, because the limit may have become higher meanwhile.
    const dueMs = Math.min(SECOND_MS, Math.ceil(((1 - this.#tokens) * SECOND_MS) / limit));
    this.#timer = this.#env.timers.after(dueMs, () => {
      this.#timer = null;
      this.#run();
    });
  }

  #next(nowMs: number): Waiting {
    const [first] = this.#waiting as [Waiting];
    const isLate = first.urgency === "copy" && nowMs - first.sinceMs >= SNAPSHOT_WAIT_MS_MAX;
    return isLate ? first : (this.#waiting.find(({ urgency }) => urgency === "push") ?? first);
  }
}

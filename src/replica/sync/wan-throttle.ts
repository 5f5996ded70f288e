import type { Env, Timer } from "../../runtime/env/env.ts";

// A rate limiter with priorities for traffic between regions, so that a bulk transfer doesn't starve new writes.

/** Pushes bring new writes, and leave before copies and other answers. */
export type Urgency = "push" | "copy";

interface Waiting {
  readonly urgency: Urgency;
  readonly bytes: number;
  readonly sinceMs: number;
  readonly go: () => void;
}

/** How long a copy waits behind pushes. After that it is next. Its receiver gives up after 30 s. */
const COPY_PATIENCE_MS = 5_000;
/** How far one large answer may delay everything after it, by what the limit allows in this time. */
const DEBT_MS = 5_000;
const SECOND_MS = 1_000;

/** Keeps what this node sends to other regions within a limit of bytes a second: a token bucket that holds the bytes of one second. Each
 *  link has at most some frames under way, so few wait here. */
export class WanThrottle {
  readonly #env: Pick<Env, "clock" | "timers">;
  /** Bytes per second; null: no limit. A reload may change it. */
  readonly #limit: () => number | null;
  #waiting: Waiting[] = [];
  /** How many bytes may leave now; below 0 after a large frame. */
  #tokens = Number.POSITIVE_INFINITY;
  #filledMs = 0;
  #timer: Timer | null = null;

  constructor(env: Pick<Env, "clock" | "timers">, limit: () => number | null) {
    this.#env = env;
    this.#limit = limit;
  }

  /** Resolves when these bytes may leave. */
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
      this.#waiting = this.#waiting.filter((one) => one !== next);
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
    const isLate = first.urgency === "copy" && nowMs - first.sinceMs >= COPY_PATIENCE_MS;
    return isLate ? first : (this.#waiting.find(({ urgency }) => urgency === "push") ?? first);
  }
}

import type { Clock } from "../../runtime/env/env.ts";

// Exponential backoff for attempts to join or found a cluster.

const FIRST_MS = 2_000;
/** An operator who has removed the cause waits at most this long. */
const LONGEST_MS = 60_000;

/** The pauses between attempts that are costly and keep failing. Each pause is twice as long as the one before it. */
export class BootstrapBackoff {
  readonly #clock: Clock;
  #nextMs = FIRST_MS;
  #pause: { readonly untilMs: number; readonly reason: string } | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Why the last attempt failed, while its pause lasts. Null if the next attempt may begin. */
  get reason(): string | null {
    return this.#pause && this.#clock.monotonicMs() < this.#pause.untilMs ? this.#pause.reason : null;
  }

  begin(reason: string): void {
    this.#pause = { untilMs: this.#clock.monotonicMs() + this.#nextMs, reason };
    this.#nextMs = Math.min(2 * this.#nextMs, LONGEST_MS);
  }

  /** Ends like the attempt, and begins a pause if the attempt rejects. */
  async afterFailure<T>(attempt: Promise<T>): Promise<T> {
    try {
      return await attempt;
    } catch (error) {
      if (error instanceof Error) this.begin(error.message);
      throw error;
    }
  }
}

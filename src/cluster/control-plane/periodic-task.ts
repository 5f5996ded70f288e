import type { Env, Timer } from "../../runtime/env/env.ts";

// A periodic task, which drives the control plane's reconciliation loops.

/** Runs a periodic check, never twice at the same time. */
export class PeriodicTask {
  readonly #env: Pick<Env, "clock" | "timers">;
  /** Runs the check. Returns after how many ms to run it again. Never rejects. */
  readonly #look: () => Promise<number>;
  #timer: Timer | null = null;
  #dueMs = 0;
  #isLooking = false;
  /** Delay that was asked for while a check was running: that check may have seen old data already. */
  #againMs = Number.POSITIVE_INFINITY;
  #isStopped = false;

  constructor(env: Pick<Env, "clock" | "timers">, look: () => Promise<number>) {
    this.#env = env;
    this.#look = look;
  }

  /** Makes the next check start within this many ms. */
  within(ms: number): void {
    if (this.#isStopped) return;
    if (this.#isLooking) {
      this.#againMs = Math.min(this.#againMs, ms);
      return;
    }
    const dueMs = this.#env.clock.monotonicMs() + ms;
    if (this.#timer !== null && this.#dueMs <= dueMs) return;
    this.#timer?.cancel();
    this.#dueMs = dueMs;
    this.#timer = this.#env.timers.after(ms, () => void this.#run());
  }

  async #run(): Promise<void> {
    this.#timer = null;
    this.#isLooking = true;
    this.#againMs = Number.POSITIVE_INFINITY;
    const restMs = await this.#look();
    this.#isLooking = false;
    this.within(Math.min(restMs, this.#againMs));
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }
}

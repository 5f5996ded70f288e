import type { Timers } from "../env/env.ts";

/** A condition variable: a loop waits until other code reports a change. A notification without a waiter is not remembered, so
 *  check the condition before each wait:
 *
 *      while (queue.length === 0) await signal.wait();
 */
export class Signal {
  #waiters: (() => void)[] = [];

  /** Resolves at the next `notify`. */
  wait(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  /** Resolves at the next `notify`, or after `ms`. */
  waitAtMost(timers: Timers, ms: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel();
        resolve();
      };
      const timer = timers.after(ms, () => {
        this.#waiters = this.#waiters.filter((waiter) => waiter !== wake);
        resolve();
      });
      this.#waiters.push(wake);
    });
  }

  /** Wakes all waiters. */
  notify(): void {
    if (this.#waiters.length > 0) for (const wake of this.#waiters.splice(0)) wake();
  }
}

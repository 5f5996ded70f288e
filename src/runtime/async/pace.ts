import type { Env } from "../env/env.ts";

/** What follows a job, such as the write to a socket, takes time that the clock doesn't see. So jobs are counted, too. */
export const JOBS_PER_TURN = 64;
const TURN_MS = 8;

/** Runs jobs in the order of their arrival, and only a few in each turn of the event loop, so that other clients are served between them.
 *  A job must not throw. One that is waiting already runs once. */
export class Pace {
  readonly #env: Pick<Env, "clock" | "timers">;
  readonly #budget: number;
  readonly #waiting = new Set<() => void>();
  #spent = 0;
  #spentMs = 0;
  #isTurnAsked = false;

  /** @param budget what the jobs of one turn may cost. Each costs 1, and what it adds with `spend` */
  constructor(env: Pick<Env, "clock" | "timers">, budget: number = JOBS_PER_TURN) {
    this.#env = env;
    this.#budget = budget;
  }

  /** Runs the job in a later turn. */
  add(job: () => void): void {
    this.#waiting.add(job);
    this.#askForTurn();
  }

  /** Runs the job at once if none waits and the budget allows it, else in a later turn. */
  addOrRun(job: () => void): void {
    if (this.#isSpent || this.#waiting.size > 0) this.add(job);
    else this.#do(job);
  }

  /** Like `add`, for a job that has a result or may throw. */
  run<T>(job: () => T | Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.add(() => {
        try {
          resolve(job());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** Called by a job that costs more than others. */
  spend(cost: number): void {
    this.#spent += cost;
  }

  get #isSpent(): boolean {
    return this.#spent >= this.#budget || this.#spentMs >= TURN_MS;
  }

  #do(job: () => void): void {
    const { clock } = this.#env;
    const startedMs = clock.monotonicMs();
    this.#spent += 1;
    job();
    this.#spentMs += clock.monotonicMs() - startedMs;
    if (this.#isSpent) this.#askForTurn();
  }

  #askForTurn(): void {
    if (this.#isTurnAsked) return;
    this.#isTurnAsked = true;
    this.#env.timers.soon(() => this.#turn());
  }

  #turn(): void {
    this.#isTurnAsked = false;
    this.#spent = 0;
    this.#spentMs = 0;
    for (const job of this.#waiting) {
      if (this.#isSpent) return;
      this.#waiting.delete(job);
      this.#do(job);
    }
  }
}

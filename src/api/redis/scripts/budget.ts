import { countSetupSteps } from "../../../runtime/async/counted-work.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { Mutex } from "../../../storage/mutex.ts";
import { Stopped } from "./engine.ts";

// Limits the work of scripts, which run inside the single writer.
//
// A request first gets a small budget. If that isn't enough, its run is discarded, and it waits in its node's queue for
// slow scripts. These run one at a time with the full budget, and with a rest after each. So however many slow scripts
// arrive, another write waits for at most one of them.

interface Limits {
  /** Of metering.ts. A step takes about 3 ns. */
  readonly steps: number;
  /** For work that the steps underestimate, and for a machine that is overloaded. */
  readonly ms: number;
}

const QUICK: Limits = { steps: 1_000_000, ms: 50 };
export const FULL: Limits = { steps: 50_000_000, ms: 750 };
const REST_MS = 50;
/** A step of counted-work.ts is about this many of the engine's. */
const STEPS_PER_COUNTED_STEP = 10;

class NotQuick extends Error {}

/** The work of all scripts in one run of a request. */
export class Budget {
  readonly #clock: Env["clock"];
  readonly #limits: Limits;
  #steps = 0;
  #endMs: number | undefined;

  constructor(clock: Env["clock"], limits: Limits) {
    this.#clock = clock;
    this.#limits = limits;
  }

  /** Throws if the budget is used up. The time begins with the first call. */
  spend(steps: number): void {
    const nowMs = this.#clock.monotonicMs();
    this.#endMs ??= nowMs + this.#limits.ms;
    this.#steps += steps;
    countSetupSteps(steps / STEPS_PER_COUNTED_STEP);
    if (this.#steps <= this.#limits.steps && nowMs <= this.#endMs) return;
    if (this.#limits === QUICK) throw new NotQuick();
    throw new Stopped(`it took more than ${this.#steps > FULL.steps ? `${FULL.steps} steps` : `${FULL.ms} ms`}`);
  }
}

/** All shards of a node share its event loop, and so one queue. */
const queues = new WeakMap<Env["timers"], Mutex>();

/** @param attempt must have no effect if a budget throws */
export async function withBudget<T>(
  { clock, timers }: Pick<Env, "clock" | "timers">,
  attempt: (newBudget: () => Budget) => Promise<T>,
): Promise<T> {
  try {
    return await attempt(() => new Budget(clock, QUICK));
  } catch (error) {
    if (!(error instanceof NotQuick)) throw error;
  }
  const queue = queues.get(timers) ?? new Mutex();
  queues.set(timers, queue);
  const running = queue.run(() => attempt(() => new Budget(clock, FULL)));
  void queue.run(() => sleep(timers, REST_MS));
  return running;
}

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
//
// A script that uses undeclared keys runs several times in one turn of the writer. Each run has the whole number of
// steps, but the runs share the time. If a turn isn't enough, the script continues in another, with the keys that it
// has found.

interface Limits {
  /** Of metering.ts. A step takes about 3 ns. */
  readonly steps: number;
  /** For work that the steps underestimate, and for a machine that is overloaded. */
  readonly ms: number;
}

const QUICK: Limits = { steps: 1_000_000, ms: 50 };
export const FULL: Limits = { steps: 50_000_000, ms: 750 };
const REST_MS = 50;
/** The runs of one turn together may take this many times the steps of one run. */
const RUNS_PER_TURN = 3;
/** The most turns with the full budget for one request. */
export const TURNS_MAX = 8;
/** A step of counted-work.ts is about this many of the engine's. */
const STEPS_PER_COUNTED_STEP = 10;

class NeedsTurn extends Error {}

/** The work of all scripts of a request in one turn of the writer. */
export class Budget {
  readonly #clock: Env["clock"];
  readonly #limits: Limits;
  readonly #isLastTurn: boolean;
  #steps = 0;
  /** The steps of the discarded runs. */
  #earlierSteps = 0;
  #endMs: number | undefined;

  constructor(clock: Env["clock"], limits: Limits, isLastTurn: boolean) {
    this.#clock = clock;
    this.#limits = limits;
    this.#isLastTurn = isLastTurn;
  }

  /** Begins another run in the same turn. */
  repeat(): void {
    this.#earlierSteps += this.#steps;
    this.#steps = 0;
  }

  /** Counts the steps, and returns false from the moment when the budget is used up. The time begins with the first call. */
  trySpend(steps: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    this.#endMs ??= nowMs + this.#limits.ms;
    this.#steps += steps;
    countSetupSteps(steps / STEPS_PER_COUNTED_STEP);
    const stepsMax = Math.min(this.#limits.steps, RUNS_PER_TURN * this.#limits.steps - this.#earlierSteps);
    return this.#steps <= stepsMax && nowMs <= this.#endMs;
  }

  /** Throws if the budget is used up. */
  spend(steps: number): void {
    if (this.trySpend(steps)) return;
    if (this.#limits === QUICK) throw new NeedsTurn();
    if (this.#steps > FULL.steps) throw new Stopped(`it took more than ${FULL.steps} steps`);
    if (this.#earlierSteps === 0) throw new Stopped(`it took more than ${FULL.ms} ms`);
    if (!this.#isLastTurn) throw new NeedsTurn();
    throw new Stopped("it had to run again too often, to load keys that it doesn't declare");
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
    return await attempt(() => new Budget(clock, QUICK, false));
  } catch (error) {
    if (!(error instanceof NeedsTurn)) throw error;
  }
  // The request keeps its place between its turns, so that other slow scripts don't change its keys.
  const inTurns = async (): Promise<T> => {
    for (let turn = 1; ; turn++) {
      try {
        return await attempt(() => new Budget(clock, FULL, turn === TURNS_MAX));
      } catch (error) {
        if (!(error instanceof NeedsTurn)) throw error;
      }
      await sleep(timers, REST_MS);
    }
  };
  const queue = queues.getOrInsertComputed(timers, () => new Mutex());
  const running = queue.run(inTurns);
  void queue.run(() => sleep(timers, REST_MS));
  return running;
}

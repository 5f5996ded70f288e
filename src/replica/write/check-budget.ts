import { InputError } from "../../kernel/assert.ts";
import { Unavailable } from "../types/unavailable.ts";

// Limits the steps (runtime/async/counted-work.ts) that the schema checks of one request take at one shard. The check
// that passes a limit is finished, so each request makes progress.

/** The single writer commits nothing else meanwhile, for a second or two. */
export const BATCH_STEPS_MAX = 100_000_000;
/** An atomic batch is planned twice, and can't yield. */
export const ATOMIC_STEPS_MAX = 20_000_000;

/** The refusal of further records after this many steps; undefined within the budget. */
export function budgetRefusal(steps: number, isAtomic: boolean): Error | undefined {
  const max = isAtomic ? ATOMIC_STEPS_MAX : BATCH_STEPS_MAX;
  if (steps <= max) return undefined;
  const why = `the records before this one took more than ${max} steps to check against their schemas`;
  // A retry of the remaining items gets a new budget, while an atomic batch would fail again.
  return isAtomic
    ? new InputError("too-costly", `${why}: send fewer or smaller records together`)
    : new Unavailable("overloaded", `${why}: send it again in another request`);
}

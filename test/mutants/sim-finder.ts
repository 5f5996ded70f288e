// Looks for a planted bug in whole simulated clusters. The runner starts this program in its patched copy.

import { simulate } from "../sim/simulate.ts";
import type { SimFinder } from "./mutant.ts";

export interface SimOrder {
  readonly finder: SimFinder;
  /** Whether to go on after the seeds that the finder names. */
  readonly others: boolean;
  readonly budgetMs: number;
}

/** Until one fails or the budget of CPU time is spent. */
async function find({ finder, others, budgetMs }: SimOrder): Promise<string | null> {
  const before = process.cpuUsage();
  const { sim, seeds = [], homes = false, moves = false } = finder;
  const options = { small: true, homes, moves, ...(sim !== "drawn" && { faults: sim }) };
  const tries = others || seeds.length === 0 ? Number.POSITIVE_INFINITY : seeds.length;
  for (let i = 0; i < tries && process.cpuUsage(before).user < 1000 * budgetMs; i++) {
    const seed = seeds[i] ?? i - seeds.length + 1;
    const { violations } = await simulate({ seed, ...options });
    const [first] = violations;
    if (first) return `seed ${seed}: ${first.invariant}`;
  }
  return null;
}

console.log(JSON.stringify(await find(JSON.parse(process.argv[2] ?? "") as SimOrder)));

import { describe, it } from "vitest";
import { simulate } from "./simulate.ts";

// A seed fails on the commit that it was found on: new kinds of faults change what a seed draws. One core runs 2,200 to 6,000
// long seeds an hour, or 24,000 small ones (`npm run -s sim -- --small --seeds A..B` on two virtual cores).

/** Those of `npm test` (first-seeds.test.ts). */
export const FIRST_SEEDS = 1;
/** The whole suite goes on from there, up to the first long seed. More: SIM_SEEDS=2000 npx vitest run test/sim/seeds */
export const SEEDS = Number(process.env.SIM_SEEDS ?? 101);
const SEEDS_PER_TEST = 10;
/** After the first, one in so many has ten virtual minutes and more than 500 operations; it costs as much as five small ones. In the
 *  same processor time small ones find more planted bugs: long ones are for what takes long to grow. Neither even nor a multiple of
 *  five: odd seeds alone copy in small pieces, and every fifth has tokens. Long ones must meet both kinds. */
const LONG_EVERY = 101;
const TIMEOUT_MS = 600_000;

/** Every `of`-th test of ten seeds, so that files, and with them workers, share the seeds. */
export function describeSeeds(from: number, to: number, part = 1, of = 1): void {
  if (to < from) throw new Error(`seeds ${from} to ${to}: SIM_SEEDS must be above ${FIRST_SEEDS}`);
  describe(`seeds ${from} to ${to}, part ${part} of ${of}: converge, lose and resurrect nothing, and agree with the naive twin`, () => {
    for (let first = from, i = 0; first <= to; first += SEEDS_PER_TEST, i++) {
      const last = Math.min(to, first + SEEDS_PER_TEST - 1);
      if (i % of !== part - 1) continue;
      it(`seeds ${first} to ${last}`, () => runSeeds(first, last), TIMEOUT_MS);
    }
  });
}

async function runSeeds(first: number, last: number): Promise<void> {
  for (let seed = first; seed <= last; seed++) {
    const result = await simulate({ seed, small: seed <= FIRST_SEEDS || seed % LONG_EVERY !== 0 });
    if (!result.ok) throw new Error(result.report());
  }
}

import { describe, it } from "vitest";
import { seedsFor } from "../seed.ts";
import { MIX_NAMES, type MixName } from "./mixes.ts";
import { simulate } from "./simulate.ts";

// A new kind of fault changes what every seed draws, so a seed repeats its failure only until the simulator's plan
// changes. Keep a bug that must stay covered as a scenario, too: `npm run -s sim -- --seed N --small --shrink`.

/** Small seeds that have found a bug since the plan last changed. */
const REGRESSION_SEEDS: readonly number[] = [
  239_103, // a request had a receipt under each of two days, and the incomplete one was used
  532_532, // the final check didn't wait until a table had noticed a corrected clock
  609_744, // a tombstone was collected while a holder that was given up still continued a sum
  610_349, // the check of backups expected an entry that a node with a slow clock wrote after the final backup
  627_223, // the final check didn't wait for an entry of garbage collection
  627_250, // a snapshot left out a receipt whose log entry had been cut
  630_475, // the check of documents judged a holder that had crashed after it sent its response
  710_088, // garbage collection wrote an entry while the final check was reading
  800_144, // an open, deleted document ignored a part that this node had written and that repair brought back
];

/** More: SIM_SEEDS=2000 npx vitest run test/sim/seeds */
const SMALL_SEEDS = seedsFor("simulator", {
  regression: REGRESSION_SEEDS,
  gate: 25,
  all: 160,
  campaign: process.env.SIM_SEEDS,
});

/** A long seed has ten virtual minutes and more than 500 operations, and costs as much as five small ones. In the same
 *  CPU time, small seeds find more planted bugs. Long ones are for what takes long to grow. */
const LONG_SEEDS = seedsFor("simulator, long", { gate: 0, all: 1, campaign: process.env.SIM_LONG_SEEDS });

/** More: SIM_MIX_SEEDS=100 npx vitest run test/sim/seeds -t "of the mix" */
const MIX_CASES = MIX_NAMES.flatMap((mix) => {
  const seeds = seedsFor(`simulator, ${mix}`, { gate: 1, all: 4, campaign: process.env.SIM_MIX_SEEDS });
  return seeds.map((seed) => ({ seed, small: true, mix }));
});

const TIMEOUT_MS = 600_000;

export interface Case {
  readonly seed: number;
  readonly small: boolean;
  readonly mix?: MixName;
}

const CASES: readonly Case[] = [
  ...SMALL_SEEDS.map((seed) => ({ seed, small: true })),
  ...LONG_SEEDS.map((seed) => ({ seed, small: false })),
  ...MIX_CASES,
];

/** Every second case, so that two files, and with them two workers, share the seeds. */
export function halfOfCases(half: 0 | 1): Case[] {
  return CASES.filter((_, i) => i % 2 === half);
}

export function describeSeeds(cases: readonly Case[]): void {
  describe("nodes converge, lose and resurrect nothing, and agree with the naive twin", () => {
    for (const options of cases) {
      const { seed, small, mix } = options;
      const name = `${small ? "small" : "long"} seed ${seed}${mix ? ` of the mix ${mix}` : ""}`;
      it(name, { timeout: TIMEOUT_MS }, async () => {
        const result = await simulate(options);
        if (!result.ok) throw new Error(result.report());
      });
    }
  });
}

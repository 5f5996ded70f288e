import { expect, it } from "vitest";
import { seedsFor } from "../../seed.ts";
import { liveInHomes } from "./home-life.ts";

/** Seed 1 finds a planted bug of test/mutants/of-the-objects.ts, 8 loses a disk, and 851819 gives up the last complete
 *  holder of a shard. */
const REGRESSION_SEEDS = [1, 8, 851819];
const SEEDS = seedsFor("S3 in homes", { regression: REGRESSION_SEEDS, gate: 1, all: 3 });

it.each(SEEDS)("no chunk is lost among moves, changes of holders and lost disks: seed %i", async (seed) => {
  const checked = await liveInHomes(seed);
  if (REGRESSION_SEEDS.includes(seed)) expect(checked).toBeGreaterThan(0);
});

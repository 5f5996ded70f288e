import { expect, it } from "vitest";
import { forEachSeed, nameSeeds, seedsFor } from "../../seed.ts";
import { runSchedule } from "./schedule.ts";

// `npm run sim:folds` runs more schedules.

/** These reach each case that the test counts. After a change, check test/mutants/of-the-folds.ts. */
const REGRESSION_SEEDS = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];
const SEEDS = seedsFor("folds", { regression: REGRESSION_SEEDS, gate: 6, all: 16 });

it(`counters that fold agree with their twins (${nameSeeds(SEEDS)})`, async () => {
  const totals = new Map<string, number>();
  await forEachSeed(SEEDS, async (seed) => {
    const counts = await runSchedule(seed);
    if (!REGRESSION_SEEDS.includes(seed)) return;
    for (const [what, count] of counts) totals.set(what, (totals.get(what) ?? 0) + count);
  });
  for (const what of [
    "folds",
    "removals at a seal",
    "removals refused",
    "limit 1: a late increment is ignored, and logged",
  ])
    expect(totals.get(what), what).toBeGreaterThan(0);
});

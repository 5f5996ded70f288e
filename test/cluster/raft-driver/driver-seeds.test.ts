import { expect, it } from "vitest";
import { forEachSeed, nameSeeds, seedsFor } from "../../seed.ts";
import { driverCampaign } from "./driver-campaign.ts";

/** Seeds 48, 50, 87 and 146 found a status that called a snapshot applied before the state machine had it.
 *  Seed 59076 ends during an election. */
const REGRESSION_SEEDS = [1, 2, 3, 4, 48, 50, 87, 146, 59_076];
const SEEDS = seedsFor("Raft driver", {
  regression: REGRESSION_SEEDS,
  gate: 12,
  all: 24,
  campaign: process.env.DRIVER_SEEDS,
});

it(`members on machines that fail in all ways lose nothing that was acknowledged: ${nameSeeds(SEEDS)}`, {
  timeout: 600_000,
}, async () => {
  const totals = { acknowledged: 0, refused: 0, unknown: 0, reads: 0, starts: 0, changes: 0 };
  await forEachSeed(SEEDS, async (seed) => {
    const result = await driverCampaign(seed);
    if (!REGRESSION_SEEDS.includes(seed)) return;
    for (const name of Object.keys(totals) as (keyof typeof totals)[]) totals[name] += result[name];
  });
  // The regression seeds reach each kind of outcome often enough to mean something.
  const count = REGRESSION_SEEDS.length;
  expect(totals.acknowledged).toBeGreaterThan(30 * count);
  expect(totals.unknown).toBeGreaterThan(count);
  expect(totals.refused).toBeGreaterThan(count);
  expect(totals.reads).toBeGreaterThan(15 * count);
  expect(totals.changes).toBeGreaterThan(count);
  expect(totals.starts).toBeGreaterThan(6 * count);
});

it("a seed runs the same way twice", async () => {
  expect(await driverCampaign(3)).toEqual(await driverCampaign(3));
});

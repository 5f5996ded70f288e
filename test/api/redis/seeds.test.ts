import { expect, it } from "vitest";
import { seedsFor } from "../../seed.ts";
import { liveWithRedis } from "./life.ts";

// `npm run sim:redis` runs more seeds.

/** This seed has both a home and a policy. */
const REGRESSION_SEEDS = [6];
const SEEDS = seedsFor("Redis", { regression: REGRESSION_SEEDS, gate: 3, all: 6 });

it.each(SEEDS)("writes count as their replies say, and SET NX has at most one winner: seed %i", async (seed) => {
  const { acknowledged } = await liveWithRedis(seed);
  if (REGRESSION_SEEDS.includes(seed)) expect(acknowledged).toBeGreaterThan(0);
});

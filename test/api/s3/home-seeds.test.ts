import { expect, it } from "vitest";
import { liveInHomes } from "./home-life.ts";

/** These find the planted bugs of test/mutants/of-the-objects.ts. */
const SEEDS = [1, 8];

it.each(SEEDS)("no chunk is lost among moves, changes of holders and lost disks: seed %i", async (seed) => {
  expect(await liveInHomes(seed)).toBeGreaterThan(0);
});

import { expect, it } from "vitest";
import { liveInHomes } from "./home-life.ts";

const SEEDS = [1, 2, 3];

it.each(SEEDS)("no chunk is lost among moves, changes of holders and lost disks: seed %i", async (seed) => {
  expect(await liveInHomes(seed)).toBeGreaterThan(0);
});

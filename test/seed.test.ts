import { expect, it } from "vitest";
import { forEachSeed, nameSeeds, seedsFor } from "./seed.ts";

const seedsOf = (seed: number, isFullRun: boolean): number[] =>
  seedsFor("a", { regression: [7, 3], gate: 2, all: 5 }, { seed, isFullRun });

it("regression seeds come first, and the further ones depend on TEST_SEED", () => {
  const one = seedsOf(1, false);
  const other = seedsOf(2, false);
  expect(one).toHaveLength(4);
  expect(one.slice(0, 2)).toEqual([7, 3]);
  expect(other.filter((seed) => one.includes(seed))).toEqual([7, 3]);
});

it("a full run begins with the seeds of the gate", () => {
  const full = seedsOf(1, true);
  expect(new Set(full).size).toBe(7);
  expect(full.slice(0, 4)).toEqual(seedsOf(1, false));
});

it("a campaign's variable sets the number of further seeds, and must be a number", () => {
  expect(seedsFor("a", { regression: [7], gate: 1, all: 2, campaign: "9" })).toHaveLength(10);
  expect(() => seedsFor("a", { gate: 1, all: 2, campaign: "1..9" })).toThrow('"1..9" is not a number of seeds');
});

it("a test's name shows consecutive seeds as a range", () => {
  expect(nameSeeds([4, 1, 2, 3, 52_817])).toBe("seeds 4, 1..3, 52817");
});

it("a failure names its seed", async () => {
  await expect(forEachSeed([1, 2, 3], (seed) => expect(seed).toBe(1))).rejects.toThrow(/^seed 2: expected 2/);
});

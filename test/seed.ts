import { createHash } from "node:crypto";
import { type Rng, seededRng } from "../src/kernel/rng.ts";

/** The seed of all random tests. It is fixed, so that all commits run the same cases. `npm run hunt` sets TEST_SEED to try others. */
export const SEED: number = Number(process.env.TEST_SEED ?? 1);

/** Whether randomized tests try many further seeds, as in `.ci/run --all`. The gate, `.ci/run`, tries few. */
export const IS_FULL_RUN: boolean = process.env.TEST_ALL === "1";

/** Further seeds start in this range: above the seeds that people type, and below 1,000,000, where the schedules of the
 *  five rules change their meaning. */
const FURTHER_START = { min: 10_000, max: 900_000 };

export interface SeedPlan {
  /** Seeds that run with any TEST_SEED: they have found a bug, or they reach a case that the test asserts. */
  readonly regression?: readonly number[];
  /** The number of further seeds in the gate. */
  readonly gate: number;
  /** The number of further seeds in a full run. */
  readonly all: number;
  /** The value of the test's own environment variable. If it is set, it replaces both numbers. */
  readonly campaign?: string | undefined;
}

const hashOf = (seed: number, name: string): number =>
  createHash("sha256").update(`${seed} ${name}`).digest().readUInt32BE();

/** A generator that depends only on SEED and on this name, so that other tests of the same process don't change its numbers. */
export function rngFor(name: string): Rng {
  return seededRng(hashOf(SEED, name));
}

/**
 * The seeds of a randomized test: its regression seeds, and then further ones that depend only on SEED and on `name`.
 *
 *     seedsFor("stock", { regression: [4], gate: 2, all: 4 })
 *     // the gate:    4, 52817, 52818
 *     // a full run:  4, 52817, 52818, 52819, 52820
 *
 * Further seeds are consecutive. So a full run includes the gate's seeds, a simulator that treats odd seeds or every
 * fifth one differently gets each kind, and a simulator's `--seeds A..B` repeats them.
 */
export function seedsFor(
  name: string,
  { regression = [], gate, all, campaign }: SeedPlan,
  { seed, isFullRun } = { seed: SEED, isFullRun: IS_FULL_RUN },
): number[] {
  const count = Number(campaign ?? (isFullRun ? all : gate));
  if (!Number.isInteger(count) || count < 0) throw new Error(`${name}: "${campaign}" is not a number of seeds`);
  const first = FURTHER_START.min + (hashOf(seed, name) % (FURTHER_START.max - FURTHER_START.min));
  return [...regression, ...Array.from({ length: count }, (_, i) => first + i)];
}

/** For the name of a test that runs many seeds: "seeds 4, 52817..52820". */
export function nameSeeds(seeds: readonly number[]): string {
  const ranges: { first: number; last: number }[] = [];
  for (const seed of seeds) {
    const range = ranges.at(-1);
    if (range?.last === seed - 1) range.last = seed;
    else ranges.push({ first: seed, last: seed });
  }
  return `seeds ${ranges.map(({ first, last }) => (first === last ? first : `${first}..${last}`)).join(", ")}`;
}

/** Runs `check` for one seed after another. Its error names the seed. */
export async function forEachSeed(seeds: readonly number[], check: (seed: number) => unknown): Promise<void> {
  for (const seed of seeds)
    try {
      await check(seed);
    } catch (cause) {
      throw new Error(`seed ${seed}: ${cause instanceof Error ? cause.message : String(cause)}`, { cause });
    }
}

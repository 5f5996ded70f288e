import { createHash } from "node:crypto";
import { type Rng, seededRng } from "../src/core/kernel/rng.ts";

/** The seed of all random tests. vitest.config.ts derives it from the commit hash, unless TEST_SEED is set. */
export const SEED: number = Number(process.env.TEST_SEED ?? 1);

/** Whether randomized tests try many fresh seeds, as in `.ci/run --all`. The gate, `.ci/run`, tries few. */
export const IS_FULL_RUN: boolean = process.env.TEST_ALL === "1";

/** Fresh seeds start in this range: above the seeds that people type, and below 1,000,000, where the schedules of the
 *  five rules change their meaning. */
const FRESH_START = { min: 10_000, max: 900_000 };

export interface SeedPlan {
  /** Seeds that run on every commit: they have found a bug, or they reach a case that the test asserts. */
  readonly regression?: readonly number[];
  /** The number of fresh seeds in the gate. */
  readonly gate: number;
  /** The number of fresh seeds in a full run. */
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
 * The seeds of a randomized test: its regression seeds, and then fresh ones that depend only on SEED and on `name`.
 *
 *     seedsFor("stock", { regression: [4], gate: 2, all: 4 })
 *     // the gate:    4, 52817, 52818
 *     // a full run:  4, 52817, 52818, 52819, 52820
 *
 * Fresh seeds are consecutive. So a full run includes the gate's seeds, a simulator that treats odd seeds or every
 * fifth one differently gets each kind, and a simulator's `--seeds A..B` repeats them.
 */
export function seedsFor(
  name: string,
  { regression = [], gate, all, campaign }: SeedPlan,
  { seed, isFullRun } = { seed: SEED, isFullRun: IS_FULL_RUN },
): number[] {
  const count = Number(campaign ?? (isFullRun ? all : gate));
  if (!Number.isInteger(count) || count < 0) throw new Error(`${name}: "${campaign}" is not a number of seeds`);
  const first = FRESH_START.min + (hashOf(seed, name) % (FRESH_START.max - FRESH_START.min));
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

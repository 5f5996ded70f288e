import { describe, expect, it } from "vitest";
import { forEachSeed, nameSeeds, seedsFor } from "../../seed.ts";
import { type Result, simulate } from "./cluster.ts";

/** These reach the cases that the second test counts. */
const REGRESSION_SEEDS = Array.from({ length: 50 }, (_, i) => i + 1);
/** More: npm run -s sim:raft -- --seeds A..B */
const SEEDS = seedsFor("Raft", { regression: REGRESSION_SEEDS, gate: 200, all: 500 });

describe(`groups under faults, ${nameSeeds(SEEDS)},`, () => {
  const results: Result[] = [];

  it("keep the five properties, linearizable reads and writes, and come to rest", { timeout: 120_000 }, async () => {
    await forEachSeed(SEEDS, (seed) => results.push(simulate(seed)));
    const failed = results.filter(({ ok }) => !ok);
    const texts = failed.map(({ seed, violation }) => `seed ${seed}: ${violation?.invariant}: ${violation?.text}`);
    expect(texts, failed[0]?.report()).toEqual([]);
  });

  it("meet what they are there for", () => {
    const count = REGRESSION_SEEDS.length;
    const fixed = results.slice(0, count);
    expect(fixed.filter(({ isUndecided }) => isUndecided)).toEqual([]);
    const total = (of: (result: Result) => number): number => fixed.reduce((sum, result) => sum + of(result), 0);
    expect(total(({ operations }) => operations)).toBeGreaterThan(30 * count);
    expect(total(({ met }) => met.elections)).toBeGreaterThan(3 * count);
    expect(total(({ met }) => met.groups)).toBeGreaterThan(2 * count);
    expect(total(({ met }) => met.installs)).toBeGreaterThan(count);
    expect(total(({ met }) => met.replaced)).toBeGreaterThan(count / 2);
    expect(total(({ met }) => met.refusedStarts)).toBeGreaterThan(count / 50);
  });

  it("are the same run each time", () => {
    for (const { seed, traceHash } of results.slice(0, 10)) expect(simulate(seed).traceHash).toBe(traceHash);
  });
});

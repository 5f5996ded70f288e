import { createHash } from "node:crypto";
import { type Rng, seededRng } from "../src/core/kernel/rng.ts";

/** The seed of all random tests. vitest.config.ts derives it from the commit hash, unless TEST_SEED is set. */
export const SEED: number = Number(process.env.TEST_SEED ?? 1);

/** A generator that depends only on SEED and on this name, so that other tests of the same process don't change its numbers. */
export function rngFor(name: string): Rng {
  return seededRng(createHash("sha256").update(`${SEED} ${name}`).digest().readUInt32BE());
}

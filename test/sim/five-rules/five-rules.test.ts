import { expect, it } from "vitest";
import { SEED } from "../../seed.ts";
import { runSchedule } from "./schedule.ts";

/** The planted bugs of test/mutants are found within the fixed seeds. */
const SEEDS = [...Array.from({ length: 12 }, (_, at) => at + 1), 1_000 + (SEED % 1_000_000)];

it.each(SEEDS)("nodes and devices keep the five rules in schedule %i", async (seed) => {
  await expect(runSchedule(seed)).resolves.toBeInstanceOf(Map);
});

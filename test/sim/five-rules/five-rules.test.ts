import { expect, it } from "vitest";
import { SEED } from "../../seed.ts";
import { runSchedule } from "./random-schedule.ts";

/** In seed 137, an edit names a part of a range. */
const SEEDS = [...Array.from({ length: 10 }, (_, at) => at + 1), 137, 1_000 + (SEED % 999_000)];

it.each(SEEDS)("nodes and devices keep the five rules in schedule %i", async (seed) => {
  await expect(runSchedule(seed)).resolves.toBeInstanceOf(Map);
});

import { expect, it } from "vitest";
import { seedsFor } from "../../seed.ts";
import { runSchedule, UNFOCUSED_MAX } from "./random-schedule.ts";

const SEEDS = [
  // In seed 137, an edit names a part of a range. In seed 182, a condition follows a reset that a delete has cancelled.
  // In seed 836, a device waited for ever for a stock whose creator a restore had left behind.
  ...seedsFor("five rules", { regression: [137, 182, 836], gate: 7, all: 14 }),
  // In seed 232837 with a focus, a device hid a confirmed edit with a condition. In seed 34861569, a delete of later
  // counts took the 0 of a reset.
  ...seedsFor("five rules with a focus", { regression: [232_837, 34_861_569], gate: 4, all: 10 }).map(
    (seed) => UNFOCUSED_MAX + seed,
  ),
];

it.each(SEEDS)("nodes and devices keep the five rules (seed %i)", async (seed) => {
  await expect(runSchedule(seed)).resolves.toBeInstanceOf(Map);
});

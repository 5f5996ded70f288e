import { expect, it } from "vitest";
import { runSchedule } from "./schedule.ts";

// The first schedules. `npm run sim:folds` runs more.

it("counters that fold agree with their twins", async () => {
  const totals = new Map<string, number>();
  for (let seed = 1; seed <= 16; seed++)
    for (const [what, count] of await runSchedule(seed)) totals.set(what, (totals.get(what) ?? 0) + count);
  for (const what of [
    "folds",
    "removals at a seal",
    "removals refused",
    "limit 1: a late increment is ignored, and logged",
  ])
    expect(totals.get(what), what).toBeGreaterThan(0);
});

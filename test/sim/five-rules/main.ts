import { runSchedule } from "./random-schedule.ts";
import { RuleBroken } from "./schedule.ts";

// Runs many schedules of devices against the oracle: `node dist/test/sim/five-rules/main.js FIRST_SEED SEEDS`.
// Each seed above 1,000,000 concentrates on a few kinds of steps and operations.

const [first = 1, seeds = 100] = process.argv.slice(2).map(Number);
const totals = new Map<string, number>();
let failed = 0;
for (let seed = first; seed < first + seeds; seed++)
  try {
    for (const [what, count] of await runSchedule(seed)) totals.set(what, (totals.get(what) ?? 0) + count);
  } catch (error) {
    failed += 1;
    console.log(`seed ${seed}:\n${error instanceof RuleBroken ? error.message : (error as Error).stack}\n`);
  }
for (const [what, count] of [...totals].sort()) console.log(`${what}: ${count}`);
console.log(`${seeds - failed} passed, ${failed} failed`);
process.exitCode = Number(failed > 0);

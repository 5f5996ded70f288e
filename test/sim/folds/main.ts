import { runSchedule } from "./schedule.ts";

// Runs many schedules of folding counters against their twins: `node dist/test/sim/folds/main.js FIRST_SEED SEEDS`.

const [first = 1, seeds = 100] = process.argv.slice(2).map(Number);
const totals = new Map<string, number>();
let failed = 0;
for (let seed = first; seed < first + seeds; seed++)
  try {
    for (const [what, count] of await runSchedule(seed)) totals.set(what, (totals.get(what) ?? 0) + count);
  } catch (error) {
    failed += 1;
    console.log(seeds === 1 ? error : (error as Error).message.split("\n")[0]);
  }
for (const [what, count] of [...totals].sort()) console.log(`${what}: ${count}`);
console.log(`${seeds - failed} passed, ${failed} failed`);
process.exitCode = Number(failed > 0);

// npm run -s mutants -- [--json] [--only NAME,…] [--budget SECONDS]
// Plants each bug of mutants.ts and says who finds it, on all cores. Exit 1 if one survives.

import { availableParallelism } from "node:os";
import { inspect, parseArgs } from "node:util";
import { MUTANTS } from "./mutants.ts";
import { controlsOf, MutantRunner, type Outcome } from "./runner.ts";

const { values } = parseArgs({
  options: { json: { type: "boolean" }, only: { type: "string" }, budget: { type: "string", default: "120" } },
});
const names = values.only?.split(",");
const unknown = names?.find((name) => !MUTANTS.some((mutant) => mutant.name === name));
if (unknown !== undefined) throw new Error(`no mutant is called ${unknown}`);
const mutants = MUTANTS.filter(({ name }) => !names || names.includes(name));
const budgetMs = Number(values.budget) * 1000;

const runners = Array.from({ length: availableParallelism() }, () => new MutantRunner());

async function share<T>(items: readonly T[], run: (runner: MutantRunner, item: T) => Promise<void>): Promise<void> {
  const left = items.values();
  await Promise.all(
    runners.map(async (runner) => {
      for (const item of left) await run(runner, item);
    }),
  );
}

const outcomes: Outcome[] = [];
try {
  await share(names ? [] : controlsOf(mutants), async (runner, finder) => {
    const by = await runner.control(finder, budgetMs);
    if (by) throw new Error(`the code as it is already fails: ${by}, with ${inspect(finder)}`);
  });
  await share(mutants, async (runner, mutant) => {
    const outcome = await runner.run(mutant, budgetMs);
    outcomes.push(outcome);
    const line = `${outcome.found ? "found   " : "SURVIVED"} ${outcome.mutant.padEnd(36)} ${outcome.seconds} s  ${outcome.by ?? ""}`;
    console.log(values.json ? JSON.stringify(outcome) : line);
  });
} finally {
  for (const runner of runners) runner.close();
}

const survivors = outcomes.filter(({ found }) => !found).map(({ mutant }) => mutant);
const seconds = Math.round(process.uptime());
const summary = { total: outcomes.length, found: outcomes.length - survivors.length, seconds, survivors };
console.log(values.json ? JSON.stringify(summary) : `${summary.found} of ${summary.total} mutants found, ${seconds} s`);
process.exitCode = survivors.length > 0 ? 1 : 0;

import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { type BenchName, CATALOG } from "./catalog.ts";
import { commitOfCheckout } from "./checkout.ts";
import { measureFigures } from "./figures.ts";
import { printReport, type Report, TOO_FEW_SAMPLES } from "./machine.ts";
import { planOf, UsageError } from "./plan.ts";
import { publish, publishReports } from "./publish.ts";

const USAGE = `usage: npm run -s bench -- NAME [--json] [--quick], NAME one of: ${Object.keys(CATALOG).join(", ")}
       npm run -s bench -- figures [NAME...] [--resume] [--root DIRECTORY] [--quick]
       npm run -s bench -- chart REPORT.json... [--root DIRECTORY]`;

async function runBench(name: BenchName): Promise<void> {
  const plan = planOf(name);
  if (plan.isSet("publish") && plan.isSet("quick"))
    throw new UsageError(`--publish needs a full run (${TOO_FEW_SAMPLES})`);
  // Nodes run the bundle, which `tsc -b` doesn't update.
  execFileSync(process.execPath, [fileURLToPath(new URL("../../bin/program.mjs", import.meta.url))]);
  const bench: { run(): Promise<Report> } = await import(`./${name}.js`);
  const commit = commitOfCheckout();
  const report = { ...(await bench.run()), commit };
  printReport({ ...report, ...(plan.isSet("quick") && { warning: TOO_FEW_SAMPLES }) }, plan.isSet("json"));
  if (plan.isSet("publish")) publishReports([report]);
}

const [name = "", ...args] = process.argv.slice(2);
try {
  if (name === "chart") publish(args);
  else if (name === "figures") process.exitCode = (await measureFigures(args)) ? 0 : 1;
  else if (Object.hasOwn(CATALOG, name)) await runBench(name as BenchName);
  else throw new UsageError(USAGE);
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(error.message);
  process.exit(2);
}

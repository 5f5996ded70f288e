import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { CHART_TITLE, chartOf } from "./chart.ts";
import { type HttpReport, manualTables, readmeRows } from "./http-report.ts";
import { progress, UsageError } from "./plan.ts";

const CHART = "images/writes.svg";

/** `chart REPORT.json [CHART.svg]`: draws the chart of a report of `http`, and prints its Markdown for the manual and the README. */
export function publish(args: readonly string[]): void {
  const [file, chart] = args;
  if (file === undefined || args.length > 2 || args.some((argument) => argument.startsWith("-")))
    throw new UsageError("chart takes REPORT.json [CHART.svg], and no flags");
  const report = read(file);
  if (report.warning && chart === undefined)
    throw new UsageError(`${file} is not for the manual (${report.warning}): name another file for its chart`);
  const path = chart ?? fileURLToPath(new URL(`../../docs/${CHART}`, import.meta.url));
  writeFileSync(path, chartOf(report));
  progress(`the chart is in ${path}`);
  const blocks = [
    ...(report.warning ? [`**${report.warning}**`] : []),
    `<!-- docs/reference/benchmarks.md; measured on ${report.machine} -->`,
    `![${CHART_TITLE}](../${CHART})`,
    manualTables(report.results),
    "<!-- README.md -->",
    readmeRows(report.results),
    `![${CHART_TITLE}](docs/${CHART})`,
  ];
  console.log(blocks.join("\n\n"));
}

function read(file: string): HttpReport {
  try {
    const report: HttpReport = JSON.parse(readFileSync(file, "utf8"));
    if (report.bench !== "http" || !report.results) throw new Error("it has no results of that benchmark");
    return report;
  } catch (error) {
    throw new UsageError(`${file} is no report of \`http --json\`: ${(error as Error).message}`);
  }
}

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { chartOf } from "./chart.ts";
import { ROOT } from "./checkout.ts";
import { type HttpReport, manualTables } from "./http-report.ts";
import { type Figure, markdownTable, type Report, rounded } from "./machine.ts";
import { progress, UsageError } from "./plan.ts";
import { wanChartOf } from "./wan/chart.ts";
import { type WanReport, wanTables } from "./wan/report.ts";

// `chart REPORT.json… [--root DIRECTORY]` writes reports into the manual. Reports of `http` and `wan` also give a chart.
// The place of a benchmark in a page is between the comments <!-- NAME --> and <!-- end -->.

const MANUAL = "docs/reference/benchmarks.md";
const CHART = "docs/images/requests.svg";
const WAN_CHART = "docs/images/three-regions.svg";

export function publish(args: string[]): void {
  const { files, root } = parse(args);
  publishReports(files.map(readReport), root);
}

/** @param root left out: this checkout */
export function publishReports(reports: readonly Report[], root?: string): void {
  const quick = reports.find(({ warning }) => warning);
  if (quick && root === undefined)
    throw new UsageError(`the report of ${quick.bench} is not for the manual (${quick.warning}): name another --root`);
  const pathOf = (page: string): string => join(root ?? ROOT, page);
  const manual = readText(pathOf(MANUAL));
  const homeless = reports.find(({ bench }) => !placeOf(bench).test(manual));
  if (homeless) throw new UsageError(`${MANUAL} has no comments <!-- ${homeless.bench} --> and <!-- end -->`);
  const filled = reports.reduce((text, report) => text.replace(placeOf(report.bench), () => forManual(report)), manual);
  writeFileSync(pathOf(MANUAL), filled);
  const http = reports.find(isHttp);
  if (http) writeFileSync(pathOf(CHART), chartOf(http));
  const wan = reports.find(isWan);
  if (wan) writeFileSync(pathOf(WAN_CHART), wanChartOf(wan));
  progress(`the manual has the figures of ${reports.map(({ bench }) => bench).join(", ")}`);
}

const isHttp = (report: Report): report is HttpReport => report.bench === "http";
const isWan = (report: Report): report is WanReport => report.bench === "wan";
const placeOf = (bench: string): RegExp => new RegExp(`(?<=<!-- ${bench} -->).*?(?=<!-- end -->)`, "s");
const withUnit = ({ value, unit }: Figure): string => `${rounded(value)} ${unit}`.trim();

function tablesOf(report: Report): string {
  if (isHttp(report)) return manualTables(report.results);
  if (isWan(report)) return wanTables(report.results);
  const rows = report.figures.map((figure) => [figure.name, withUnit(figure)]);
  const table = report.table ?? markdownTable(["what is measured", "result"], rows);
  return report.setup ? `${table}\n\n${report.setup}` : table;
}

function forManual(report: Report): string {
  const peers = isHttp(report) || isWan(report) ? `, beside ${report.peers.join(" and ")}` : "";
  return `\n${tablesOf(report)}\n\nMeasured at commit ${report.commit} on ${report.machine}${peers}.\n`;
}

function parse(args: string[]): { files: string[]; root: string | undefined } {
  try {
    const { values, positionals } = parseArgs({ args, options: { root: { type: "string" } }, allowPositionals: true });
    if (positionals.length === 0) throw new Error("No report is named");
    return { files: positionals, root: values.root };
  } catch (error) {
    const [cause] = (error as Error).message.split(/\.\s/);
    throw new UsageError(`${cause}: chart takes REPORT.json... [--root DIRECTORY]`);
  }
}

function readText(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}

export function readReport(file: string): Report {
  try {
    const report: Report = JSON.parse(readFileSync(file, "utf8"));
    if (!/^[\w-]+$/.test(report.bench) || !report.commit || !report.figures?.length)
      throw new Error("it lacks a name, a commit or figures");
    return report;
  } catch (error) {
    throw new UsageError(`${file} is no report of a benchmark with --json: ${(error as Error).message}`);
  }
}

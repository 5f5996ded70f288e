import { spawnSync } from "node:child_process";
import { cpus, totalmem } from "node:os";
import { UsageError } from "./plan.ts";

/** What figures depend on; printed with each. */
export function machineLine(): string {
  const [cpu] = cpus();
  return `${cpus().length} × ${cpu?.model.trim() ?? "unknown CPU"}, ${Math.round(totalmem() / 2 ** 30)} GiB, Node ${process.version}, ${process.platform} ${process.arch}`;
}

/** The first line of a program's `--version`. Throws if the program is missing. */
export function versionOf(program: string, debianPackage: string): string {
  const { error, stdout } = spawnSync(program, ["--version"], { encoding: "utf8" });
  if (error)
    throw new UsageError(`this benchmark needs \`${program}\` (Debian's package ${debianPackage}): ${error.message}`);
  return stdout.split("\n")[0] ?? program;
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[sorted.length >> 1] ?? Number.NaN;
}

export function percentile(values: readonly number[], share: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN;
}

/** One line of a report: a figure, or a ratio with what it aims at. */
export interface Figure {
  readonly name: string;
  readonly value: number;
  readonly unit: string;
  readonly aim?: { readonly atLeast?: number; readonly atMost?: number };
  /** What it is to be read beside, in one line: a formula, a published figure, how many samples. */
  readonly note?: string;
}

/** @param atMost the aim for the p99 */
export function latencyFigures(name: string, ms: readonly number[], atMost: number): Figure[] {
  return [
    { name: `${name}, p50`, value: percentile(ms, 0.5), unit: "ms" },
    { name: `${name}, p99`, value: percentile(ms, 0.99), unit: "ms", aim: { atMost } },
  ];
}

export const TOO_FEW_SAMPLES = "--quick: too few samples to judge by";

export interface Report {
  readonly bench: string;
  readonly question: string;
  readonly machine: string;
  readonly commit?: string;
  readonly peers: readonly string[];
  /** Why its figures must not be relied on. */
  readonly warning?: string;
  /** How it was measured, where the figures alone don't say it. */
  readonly method?: readonly string[];
  /** The sizes of this run, in whole sentences. The manual has them below the table. */
  readonly setup?: string;
  /** Markdown that the manual shows instead of a row for each figure. */
  readonly table?: string;
  readonly figures: readonly Figure[];
}

export function rounded(value: number): string {
  return value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 2 : value < 100 ? 1 : 0 });
}

export function markdownTable(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`;
  return [line(head), `|${"---|".repeat(head.length)}`, ...rows.map(line)].join("\n");
}

function isLost({ value, aim }: Figure): boolean {
  return (aim?.atLeast !== undefined && value < aim.atLeast) || (aim?.atMost !== undefined && value > aim.atMost);
}

/** What a benchmark loses comes first. */
export function printReport(report: Report, asJson: boolean): void {
  if (asJson) {
    console.log(JSON.stringify(report));
    return;
  }
  console.log(`${report.bench}: ${report.question}`);
  if (report.warning) console.log(`  ${report.warning}`);
  console.log(`  on ${report.machine}, at commit ${report.commit}`);
  for (const peer of report.peers) console.log(`  beside ${peer}`);
  for (const line of report.method ?? []) console.log(`  ${line}`);
  if (report.setup) console.log(`  ${report.setup}`);
  const nameLength = Math.max(52, ...report.figures.map(({ name }) => name.length));
  for (const figure of [...report.figures].sort((a, b) => Number(isLost(b)) - Number(isLost(a)))) {
    const { name, value, unit, aim, note } = figure;
    const aimed = aim
      ? `   aim ${aim.atLeast !== undefined ? `≥ ${aim.atLeast}` : `≤ ${aim.atMost}`}${isLost(figure) ? "  LOST" : "  met"}`
      : "";
    console.log(`  ${name.padEnd(nameLength)} ${rounded(value).padStart(10)} ${unit}${aimed}`);
    if (note) console.log(`      ${note}`);
  }
}

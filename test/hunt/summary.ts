import { type Counts, FAILED_MAX, type Progress } from "./progress.ts";

/** The lines that end a hunt: a table of the campaigns, the checkers' excuses, and the totals. */
export function summaryOf(all: readonly Progress[]): string[] {
  const sum = (of: (progress: Progress) => number): number => all.reduce((total, one) => total + of(one), 0);
  const rows = all.flatMap(({ campaign, counts, files, cpuMs }) => [
    [campaign.name, ...cellsOf(counts), String(Math.round(cpuMs / 1000))],
    ...[...files].sort(byName).map(([file, ofFile]) => [`  ${file}`, ...cellsOf(ofFile)]),
  ]);
  const stopped = all.filter(({ counts }) => counts.failed >= FAILED_MAX);
  return [
    ...aligned([["campaign", "seeds", "failed", "CPU s"], ...rows]),
    ...excusesOf(all),
    ...stopped.map(({ campaign }) => `${campaign.name} was stopped after ${FAILED_MAX} failed seeds`),
    `${sum(({ counts }) => counts.tried)} seeds, ${sum(({ counts }) => counts.failed)} failed`,
  ];
}

function excusesOf(all: readonly Progress[]): string[] {
  const totals = new Map<string, number>();
  for (const { excuses } of all) for (const [kind, count] of excuses) totals.set(kind, (totals.get(kind) ?? 0) + count);
  const total = [...totals.values()].reduce((sum, count) => sum + count, 0);
  const lines = [...totals].sort(byName).map(([kind, count]) => `  ${count} ${kind}`);
  return [`the simulator's checkers excused ${total} results`, ...lines];
}

const cellsOf = ({ tried, failed }: Counts): string[] => [String(tried), String(failed)];

const byName = ([a]: readonly [string, unknown], [b]: readonly [string, unknown]): number => (a < b ? -1 : 1);

function aligned(rows: readonly (readonly string[])[]): string[] {
  const width = Math.max(...rows.map(([name = ""]) => name.length));
  return rows.map(([name = "", ...numbers]) => name.padEnd(width) + numbers.map((cell) => cell.padStart(8)).join(""));
}

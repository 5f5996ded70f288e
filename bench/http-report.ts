import type { Footprint } from "./cost.ts";
import { type Figure, markdownTable, type Report, rounded } from "./machine.ts";

// What the benchmark `http` has found, as figures and as tables. In each list of systems, Starling is the first.

export const LOADS = {
  put: "PUT, one client",
  get: "GET, one client",
  scan: "scan of 100, one client",
  puts: "PUT, 64 clients",
  gets: "GET, 64 clients",
  putOfThree: "PUT, one client, three nodes",
  putsOfThree: "PUT, 64 clients, three nodes",
} as const;

/** Of one system under one load. Time and bytes are those for each request. */
export interface Outcome {
  readonly name: string;
  readonly processorUs: number;
  readonly diskBytes: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** The share of the time in which the load generator didn't wait for the server. */
  readonly generatorBusy: number;
}

export interface Rest extends Footprint {
  readonly name: string;
  readonly processorMsPerSecond: number;
  /** Of one record. */
  readonly firstDayBytes: number;
  readonly laterBytes: number;
}

export interface HttpResults {
  /** The records of a single node before the loads, and after them. */
  readonly stored: number;
  readonly records: number;
  readonly loads: Readonly<Record<string, readonly Outcome[]>>;
  readonly rest: readonly Rest[];
}

export interface HttpReport extends Report {
  readonly results: HttpResults;
}

/** One measure, with a value for each system. */
export interface Row {
  readonly title: string;
  readonly unit: string;
  readonly values: readonly number[];
}

/** A load generator that is busier than this limits the rate. */
const GENERATOR_BUSY_MAX = 0.8;
const isLimited = ({ generatorBusy }: Outcome): boolean => generatorBusy > GENERATOR_BUSY_MAX;

function restRows(rest: readonly Rest[]): Record<"time" | "memory" | "files" | "firstDay" | "later", Row> {
  const row = (title: string, unit: string, of: (one: Rest) => number): Row => ({ title, unit, values: rest.map(of) });
  return {
    time: row("at rest", "CPU time, ms a second", (one) => one.processorMsPerSecond),
    memory: row("at rest", "memory, MB", (one) => Math.round(one.residentBytes / 1e6)),
    files: row("at rest", "open files", (one) => one.openFiles),
    firstDay: row("a record, first day", "bytes on disk", (one) => one.firstDayBytes),
    later: row("a record, later", "bytes on disk", (one) => one.laterBytes),
  };
}

/** For the chart. Less is better in each row. */
export function summaryOf({ loads, rest }: HttpResults): { names: string[]; rows: Row[] } {
  const row = (title: string, unit: string, of: "p50Ms" | "processorUs"): Row => {
    return { title, unit, values: (loads[title] ?? []).map((outcome) => outcome[of]) };
  };
  const { time, memory, firstDay, later } = restRows(rest);
  const rows = [
    ...[LOADS.put, LOADS.get, LOADS.scan].map((load) => row(load, "median latency, ms", "p50Ms")),
    row(LOADS.puts, "CPU time, µs", "processorUs"),
  ];
  return { names: rest.map(({ name }) => name), rows: [...rows, time, memory, firstDay, later] };
}

export function figuresOf({ loads, rest }: HttpResults): Figure[] {
  const ofOutcome = (load: string, outcome: Outcome): Figure[] => {
    const { name, processorUs, p50Ms, p99Ms, perSecond, generatorBusy } = outcome;
    const busy = `the load generator was busy for ${Math.round(100 * generatorBusy)} % of the time`;
    const note = isLimited(outcome) ? `${busy}, and limits this rate` : busy;
    return [
      { name: `${load}, ${name}: CPU time`, value: processorUs, unit: "µs" },
      { name: `${load}, ${name}: p50`, value: p50Ms, unit: "ms" },
      { name: `${load}, ${name}: p99`, value: p99Ms, unit: "ms" },
      { name: `${load}, ${name}: rate`, value: perSecond, unit: "req/s", note },
    ];
  };
  return [
    ...Object.entries(loads).flatMap(([load, outcomes]) => outcomes.flatMap((outcome) => ofOutcome(load, outcome))),
    ...Object.values(restRows(rest)).flatMap(({ title, unit, values }) =>
      values.map((value, i) => ({ name: `${title}, ${rest[i]?.name}`, value, unit })),
    ),
  ];
}

function tableOf(names: readonly string[], rows: readonly Row[]): string {
  const cells = rows.map(({ title, unit, values }) => [`${title}: ${unit}`, ...values.map(rounded)]);
  return markdownTable(["one node", ...names], cells);
}

/** For docs/reference/benchmarks.md. */
export function manualTables({ stored, records, loads, rest }: HttpResults): string {
  const cellsOf = (outcome: Outcome): string[] => [
    outcome.name,
    ...[outcome.processorUs, outcome.p50Ms, outcome.p99Ms].map(rounded),
    `${isLimited(outcome) ? "at least " : ""}${rounded(outcome.perSecond)}`,
    rounded(Math.round(outcome.diskBytes / 100) / 10),
    `${Math.round(100 * outcome.generatorBusy)} %`,
  ];
  const head = ["load", "system", "CPU time, µs", "p50, ms", "p99, ms", "a second", "kB to disk", "generator busy"];
  const rows = Object.values(LOADS).flatMap((load) =>
    (loads[load] ?? []).map((outcome, i) => [i === 0 ? load : "", ...cellsOf(outcome)]),
  );
  const names = rest.map(({ name }) => name);
  return [
    markdownTable(head, rows),
    tableOf(names, Object.values(restRows(rest))),
    `Each single node had ${rounded(stored)} records before the loads, and ${rounded(records)} after them.`,
  ].join("\n\n");
}

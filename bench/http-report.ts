import type { Cost } from "./cost.ts";
import type { Figure, Report } from "./machine.ts";

// What the benchmark `http` has found, as figures and as the manual's tables.

export type Pace = Pick<Cost, "name" | "perSecond" | "p50Ms" | "p99Ms">;

/** Where a list compares systems, Starling is its first entry. */
export interface HttpResults {
  readonly stored: number;
  readonly writes: readonly Cost[];
  readonly writesOfThree: readonly Cost[];
  /** Starling under each workload. */
  readonly loads: readonly Cost[];
  readonly reads: readonly Pace[];
  readonly loopDelayMs: number;
}

export interface HttpReport extends Report {
  readonly results: HttpResults;
}

/** The most processor time that a write at one node should take, beside each peer's. */
const AIMS: Readonly<Record<string, number>> = { PostgreSQL: 1.2, etcd: 0.65 };

const ratioTo = (peer: Cost, [starling]: readonly Cost[]): number => (starling?.processorUs ?? 0) / peer.processorUs;

export function figuresOf({ writes, writesOfThree, loads, reads, loopDelayMs }: HttpResults): Figure[] {
  const ofPace = (what: string, { name, perSecond, p99Ms }: Pace): Figure[] => [
    { name: `${what}, ${name}: rate`, value: perSecond, unit: "req/s" },
    { name: `${what}, ${name}: p99`, value: p99Ms, unit: "ms" },
  ];
  const ofCost = (what: string, cost: Cost): Figure[] => [
    { name: `${what}, ${cost.name}: processor time`, value: cost.processorUs, unit: "µs" },
    { name: `${what}, ${cost.name}: to disk`, value: cost.diskBytes / 1_000, unit: "kB" },
    ...ofPace(what, cost),
  ];
  const compared = (what: string, costs: readonly Cost[], aims: typeof AIMS): Figure[] => [
    ...costs.slice(1).map((peer): Figure => {
      const atMost = aims[peer.name];
      return {
        name: `${what}: processor time, beside ${peer.name}`,
        value: ratioTo(peer, costs),
        unit: "×",
        note: `of ${costs[0]?.requests} and ${peer.requests} writes`,
        ...(atMost !== undefined && { aim: { atMost } }),
      };
    }),
    ...costs.flatMap((cost) => ofCost(what, cost)),
  ];
  return [
    ...compared("write", writes, AIMS),
    ...compared("write at three", writesOfThree, {}),
    ...loads.flatMap((cost) => ofCost("alone", cost)),
    ...reads.flatMap((pace) => ofPace("read", pace)),
    { name: "event-loop delay under these loads, p99", value: loopDelayMs, unit: "ms", aim: { atMost: 20 } },
  ];
}

export function rounded(value: number): string {
  const digits = value < 10 ? 1 : 0;
  return value.toLocaleString("en", { minimumFractionDigits: digits, maximumFractionDigits: digits });
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`;
  return [line(head), `|${"---|".repeat(head.length)}`, ...rows.map(line)].join("\n");
}

const COLUMNS = ["µs of processor time", "a second", "p99 in ms", "kB to disk"];

function cellsOf({ name, processorUs, perSecond, p99Ms, diskBytes }: Cost): string[] {
  return [name, ...[processorUs, perSecond, p99Ms, diskBytes / 1_000].map(rounded)];
}

function comparison(title: string, costs: readonly Cost[], aims: typeof AIMS): string {
  const beside = (peer: Cost): string => {
    const [ratio, aim] = [ratioTo(peer, costs), aims[peer.name]];
    return `${ratio.toFixed(2)} ×${aim === undefined ? "" : ` (aim ${aim}${ratio > aim ? ": **missed**" : ""})`}`;
  };
  const rows = costs.map((cost, i) => [...cellsOf(cost), i === 0 ? "" : beside(cost)]);
  return table([title, ...COLUMNS, "Starling's processor time beside it"], rows);
}

/** For docs/reference/benchmarks.md. */
export function manualTables({ stored, writes, writesOfThree, loads, reads, loopDelayMs }: HttpResults): string {
  const readRows = reads.map(({ name, perSecond, p99Ms }) => [name, rounded(perSecond), rounded(p99Ms)]);
  return [
    comparison("a write at one node", writes, AIMS),
    comparison("a write at three nodes", writesOfThree, {}),
    table(["a request at Starling alone", ...COLUMNS], loads.map(cellsOf)),
    table(["a read at one node", "a second", "p99 in ms"], readRows),
    `The single node began with ${rounded(stored)} records. Alone under load, its event loop's delay is ${rounded(loopDelayMs)} ms (p99).`,
  ].join("\n\n");
}

export function readmeRows({ writes, reads }: HttpResults): string {
  const rate = ([starling]: readonly Pace[]): string =>
    `${rounded(Number(starling?.perSecond.toPrecision(3)))} a second`;
  const times = writes.filter(({ name }, i) => i === 0 || name in AIMS);
  return [
    `| durable PUTs of new keys at one node, as the client library sends them | ${rate(writes)} |`,
    `| processor time of such a write | ${times.map(({ name, processorUs }) => `${name} ${rounded(processorUs)} µs`).join(", ")} |`,
    `| GETs at one node | ${rate(reads)} |`,
  ].join("\n");
}

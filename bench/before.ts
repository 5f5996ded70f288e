import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { flag } from "./flags.ts";
import { type Figure, machineLine, median, type Report } from "./machine.ts";
import { sleep } from "./member.ts";
import { HELD_FLAGS, heldBytesOf, residentBytesOf } from "./memory.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { measureTogether, putsTo } from "./wrk.ts";

// Question: does a cluster that uses no new feature need more memory or time than it needed at an earlier commit?
// Peer: a built checkout of that commit. Both clusters run at the same time, so a slow minute of the machine slows both.
// Run: npm run -s bench -- before CHECKOUT [--rounds 5] [--nodes 3] [--package] [--puts]

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
/** V8 gives the garbage of a start back to the system within 80 s, and that takes processor time. */
const SETTLE_MS = 90_000;
const IDLE_MS = 60_000;
/** Each node compiles its code for about 5 s of processor time, and six nodes may share two cores. */
const WARM_UP_SECONDS = 30;
const LOAD_SECONDS = 20;
const CONNECTIONS = 64;
/** The change that counts as none. */
const TOLERANCE = 0.02;
const MB = 1e6;

/** Leaves out the idle minutes. The rate of PUTs varies more than the other figures, and needs more rounds. */
const IS_ONLY_PUTS = process.argv.includes("--puts");

const MEASURES = {
  idleResident: { name: "resident memory of an idle node", unit: "MB" },
  idleHeld: { name: "memory that an idle node holds after a collection", unit: "MB" },
  idleTime: { name: "processor time of an idle node", unit: "ms a second" },
  puts: { name: "durable PUTs", unit: "/s" },
  putTime: { name: "processor time of all nodes for a PUT", unit: "µs" },
  busyResident: { name: "resident memory of a node after these PUTs", unit: "MB" },
} as const;
type Measure = keyof typeof MEASURES;
type Seen = Partial<Record<Measure, number>>;
type Cluster = readonly BenchNode[];
type Pair<T> = readonly [before: T, now: T];

export async function run(): Promise<Report> {
  const checkout = process.argv[3] ?? "";
  const program = process.argv.includes("--package") ? "dist/package/main.js" : "dist/src/main.js";
  const mains = [resolve(checkout, program), join(ROOT, program)] as const;
  for (const main of mains) if (!existsSync(main)) throw new Error(`there is no ${main}: name a built checkout`);
  const rounds: Pair<Seen>[] = [];
  const dir = mkdtempSync(join(tmpdir(), "starling-bench-"));
  try {
    for (let round = 0; round < flag("rounds", 5); round++) {
      // Neither program is always the first to start, or the first to get its load.
      const inTurn = <T>([a, b]: Pair<T>): Pair<T> => (round % 2 === 0 ? [a, b] : [b, a]);
      rounds.push(inTurn(await withBoth(inTurn(mains), (clusters) => measure(dir, clusters))));
    }
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
  return {
    bench: "before",
    question: "does a cluster that uses no new feature need more memory or time than it needed at an earlier commit?",
    machine: machineLine(),
    peers: [mains[0]],
    method: [
      `two clusters of ${flag("nodes", 3)} on loopback, at the same time; the median of ${rounds.length} rounds with new processes`,
      ...(IS_ONLY_PUTS ? [] : [`idle: ${IDLE_MS / 1_000} s, beginning ${SETTLE_MS / 1_000} s after the start`]),
      `PUTs of 100 bytes: ${CONNECTIONS} connections to one node of each cluster, for ${LOAD_SECONDS} s`,
    ],
    figures: (Object.keys(rounds[0]?.[0] ?? {}) as Measure[]).map((measure) => figureOf(measure, rounds)),
  };
}

function withBoth<T>([first, second]: Pair<string>, use: (clusters: Pair<Cluster>) => Promise<T>): Promise<T> {
  const names = Array.from({ length: flag("nodes", 3) }, (_, i) => `n${i + 1}`);
  const options = (main: string, portsFrom: number) => ({ main, portsFrom, nodeFlags: HELD_FLAGS });
  return withNodes(names, (a) => withNodes(names, (b) => use([a, b]), options(second, 25_000)), options(first, 20_000));
}

async function measure(dir: string, clusters: Pair<Cluster>): Promise<Pair<Seen>> {
  const idle = IS_ONLY_PUTS ? [] : await measureIdle(clusters);
  const busy = await measurePuts(dir, clusters);
  return ofBoth(clusters, (_, i) => ({ ...idle[i], ...busy[i] }));
}

async function measureIdle(clusters: Pair<Cluster>): Promise<Pair<Seen>> {
  await sleep(SETTLE_MS);
  const before = ofBoth(clusters, timeMsOf);
  await sleep(IDLE_MS);
  const [after, resident] = [ofBoth(clusters, timeMsOf), ofBoth(clusters, residentMbOf)];
  const held = [await heldMbOf(clusters[0]), await heldMbOf(clusters[1])] as const;
  return ofBoth(clusters, (nodes, i) => ({
    idleResident: resident[i],
    idleHeld: held[i],
    idleTime: (after[i] - before[i]) / nodes.length / (IDLE_MS / 1_000),
  }));
}

async function measurePuts(dir: string, clusters: Pair<Cluster>): Promise<Pair<Seen>> {
  const load = { script: putsTo("bench"), connections: CONNECTIONS };
  const loadsOf = (seconds: number) => ofBoth(clusters, ([node]) => ({ ...load, url: node?.url ?? "", seconds }));
  await measureTogether(dir, loadsOf(WARM_UP_SECONDS));
  const before = ofBoth(clusters, timeMsOf);
  const loads = await measureTogether(dir, loadsOf(LOAD_SECONDS));
  const after = ofBoth(clusters, timeMsOf);
  return ofBoth(clusters, (nodes, i) => ({
    puts: loads[i]?.perSecond ?? Number.NaN,
    putTime: (1_000 * (after[i] - before[i])) / (loads[i]?.requests ?? Number.NaN),
    busyResident: residentMbOf(nodes),
  }));
}

function ofBoth<T>([first, second]: Pair<Cluster>, of: (nodes: Cluster, i: 0 | 1) => T): Pair<T> {
  return [of(first, 0), of(second, 1)];
}

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);
const timeMsOf = (nodes: Cluster): number => sum(nodes.map(cpuMsOf));
const residentMbOf = (nodes: Cluster): number => sum(nodes.map(residentBytesOf)) / nodes.length / MB;

async function heldMbOf(nodes: Cluster): Promise<number> {
  let bytes = 0;
  for (const node of nodes) bytes += await heldBytesOf(node);
  return bytes / nodes.length / MB;
}

/** The time of the threads that run now. `cpuSecondsOf` counts ticks of 10 ms, which is too coarse for an idle node. */
function cpuMsOf({ pid }: BenchNode): number {
  const nsOf = (thread: string): number =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8"), 10);
  return sum(readdirSync(`/proc/${pid}/task`).map(nsOf)) / 1e6;
}

function figureOf(measure: Measure, rounds: readonly Pair<Seen>[]): Figure {
  const { name, unit } = MEASURES[measure];
  const of = (seen: Seen): number => seen[measure] ?? Number.NaN;
  const ratios = rounds.map(([before, now]) => of(now) / of(before));
  const middle = (i: 0 | 1): string => median(rounds.map((pair) => of(pair[i]))).toFixed(1);
  return {
    name,
    value: median(ratios),
    unit: "×",
    aim: measure === "puts" ? { atLeast: 1 - TOLERANCE } : { atMost: 1 + TOLERANCE },
    note: `before ${middle(0)}, now ${middle(1)} ${unit}; each round: ${ratios.map((one) => one.toFixed(3)).join(", ")}`,
  };
}

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { costsOf, type Server } from "./cost.ts";
import { warmUp } from "./load.ts";
import { type Figure, machineLine, median, type Report } from "./machine.ts";
import { sleep } from "./member.ts";
import { HELD_FLAGS, heldBytesOf, residentBytesOf } from "./memory.ts";
import { type BenchNode, importStored, withNodes } from "./nodes.ts";
import { nth, oneOf, planOf, progress, UsageError } from "./plan.ts";
import { scriptOf } from "./workloads.ts";
import { CONNECTIONS, wrk } from "./wrk.ts";

// Question: does a cluster that uses no new feature need more memory or time than it needed at an earlier commit?
// Peer: a built checkout of that commit. Both clusters run at the same time, so a slow minute of the machine slows both.
// Run: npm run -s bench -- before CHECKOUT [--rounds 5] [--nodes 3] [--package] [--puts] [--workload new|hot|mixed]

const PLAN = planOf("before");
const SIZE = PLAN.sizes;
const ROOT = fileURLToPath(new URL("../..", import.meta.url));
/** The change that counts as none. */
const TOLERANCE = 0.02;
const MB = 1e6;

/** Leaves out the idle minutes. The rate of PUTs varies more than the other figures, and needs more rounds. */
const IS_ONLY_PUTS = PLAN.isSet("puts");
const WORKLOAD = oneOf("workload", PLAN.texts("workload")[0] ?? "new", ["new", "hot", "mixed"]);
const BUCKET = "bench";

const MEASURES = {
  idleResident: { name: "resident memory of an idle node", unit: "MB" },
  idleHeld: { name: "memory that an idle node holds after a collection", unit: "MB" },
  idleTime: { name: "processor time of an idle node", unit: "ms a second" },
  puts: { name: "requests", unit: "/s" },
  putTime: { name: "processor time of all nodes for a request", unit: "µs" },
  p99: { name: "p99 of a request", unit: "ms" },
  disk: { name: "what all nodes write to disk for a request", unit: "kB" },
  busyResident: { name: "resident memory of a node after these requests", unit: "MB" },
} as const;
type Measure = keyof typeof MEASURES;
type Seen = Partial<Record<Measure, number>>;
type Cluster = readonly BenchNode[];
type Pair<T> = readonly [before: T, now: T];

export async function run(): Promise<Report> {
  const checkout = PLAN.argument;
  const program = PLAN.isSet("package") ? "dist/package/main.js" : "dist/src/main.js";
  if (checkout === "") throw new UsageError("before takes a built CHECKOUT to compare with");
  const mains = [resolve(checkout, program), join(ROOT, program)] as const;
  for (const main of mains) if (!existsSync(main)) throw new UsageError(`there is no ${main}: name a built checkout`);
  const rounds: Pair<Seen>[] = [];
  for (let round = 0; round < SIZE.rounds; round++) {
    progress(nth("round", round, SIZE.rounds));
    // Neither program is always the first to start, or the first to get its load.
    const inTurn = <T>([a, b]: Pair<T>): Pair<T> => (round % 2 === 0 ? [a, b] : [b, a]);
    rounds.push(inTurn(await withBoth(inTurn(mains), measure)));
  }
  return {
    bench: "before",
    question: "does a cluster that uses no new feature need more memory or time than it needed at an earlier commit?",
    machine: machineLine(),
    peers: [mains[0]],
    method: [
      `two clusters of ${SIZE.nodes} on loopback, at the same time; the median of ${rounds.length} rounds with new processes`,
      ...(IS_ONLY_PUTS ? [] : [`idle: ${SIZE.idleSeconds} s, beginning ${SIZE.startSeconds} s after the start`]),
      `the workload ${WORKLOAD}: ${CONNECTIONS} connections to one node of each cluster, for ${SIZE.seconds} s`,
    ],
    figures: (Object.keys(rounds[0]?.[0] ?? {}) as Measure[]).map((measure) => figureOf(measure, rounds)),
  };
}

function withBoth<T>([first, second]: Pair<string>, use: (clusters: Pair<Cluster>) => Promise<T>): Promise<T> {
  const names = Array.from({ length: SIZE.nodes }, (_, i) => `n${i + 1}`);
  const options = (main: string, portsFrom: number) => ({ main, portsFrom, nodeFlags: HELD_FLAGS });
  return withNodes(names, (a) => withNodes(names, (b) => use([a, b]), options(second, 25_000)), options(first, 20_000));
}

async function measure(clusters: Pair<Cluster>): Promise<Pair<Seen>> {
  const idle = IS_ONLY_PUTS ? [] : await measureIdle(clusters);
  const busy = await measurePuts(clusters);
  return ofBoth(clusters, (_, i) => ({ ...idle[i], ...busy[i] }));
}

async function measureIdle(clusters: Pair<Cluster>): Promise<Pair<Seen>> {
  progress("idle nodes");
  await sleep(1_000 * SIZE.startSeconds);
  const before = ofBoth(clusters, timeMsOf);
  await sleep(1_000 * SIZE.idleSeconds);
  const [after, resident] = [ofBoth(clusters, timeMsOf), ofBoth(clusters, residentMbOf)];
  const held = [await heldMbOf(clusters[0]), await heldMbOf(clusters[1])] as const;
  return ofBoth(clusters, (nodes, i) => ({
    idleResident: resident[i],
    idleHeld: held[i],
    idleTime: (after[i] - before[i]) / nodes.length / SIZE.idleSeconds,
  }));
}

async function measurePuts(clusters: Pair<Cluster>): Promise<Pair<Seen>> {
  for (const [node] of clusters) await importStored(node as BenchNode, BUCKET, SIZE.stored);
  const script = scriptOf(WORKLOAD, BUCKET, { stored: SIZE.stored });
  const servers = ofBoth(
    clusters,
    (nodes, i): Server => ({ name: `cluster ${i + 1}`, processes: nodes, load: wrk(nodes[0]?.url ?? "", script) }),
  );
  progress(`warming up with ${SIZE.warmUp} requests`);
  await Promise.all(servers.map(({ load }) => warmUp(load, SIZE.warmUp)));
  progress("both clusters under load");
  const costs = await costsOf(servers, SIZE.seconds, SIZE.settleSeconds);
  return ofBoth(clusters, (nodes, i) => ({
    puts: costs[i]?.perSecond ?? Number.NaN,
    putTime: costs[i]?.processorUs ?? Number.NaN,
    p99: costs[i]?.p99Ms ?? Number.NaN,
    disk: (costs[i]?.diskBytes ?? Number.NaN) / 1_000,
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

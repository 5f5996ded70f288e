import { readFileSync, rmSync } from "node:fs";
import { packActors, packVectors } from "../crdt/index.ts";
import { makeActorId, parseNodeId } from "../src/kernel/ids.ts";
import { LAYOUT } from "../src/replica/replica.ts";
import { loadVectors } from "../src/replica/rows/stored-vectors.ts";
import { openSqliteStore } from "../src/storage/sqlite/store.ts";
import { commitOf } from "../src/storage/store.ts";
import { type Figure, machineLine, median, type Report, rounded } from "./machine.ts";
import { answers, cpuSecondsOf, sleep, until } from "./member.ts";
import { type BenchNode, importStored, sumOf, withNodes } from "./nodes.ts";
import { openLoop } from "./open-loop.ts";
import { planOf, progress, UsageError } from "./plan.ts";
import { usedBytesOf } from "./starling.ts";

// Question: does a cluster whose nodes have restarted for years cost more than a new one with the same records?
// Peer: the same nodes before their disks are made old. A past run leaves only its entries in the vectors and floors, once its values
// are replaced and its log is cut. So the benchmark adds such entries to the stopped nodes.
// Run: npm run -s bench -- aging [--runs 26000] [--stored 50000] [--nodes 3]

const SIZE = planOf("aging").sizes;
const NAMES = Array.from({ length: SIZE.nodes }, (_, at) => `starling-${at}`);
/** As in a cluster of 100 nodes that restarts weekly, and replaces each node four times a year. */
const SHARE_OF_FORMER_MEMBERS = 1 / 13;
/** Low enough that nine nodes leave two cores partly idle. On busy cores, both clusters would use the same processor time. */
const REQUESTS_PER_SECOND = 20;
const READS = 200;
const READY_MS = 600_000;
/** With a log this short, an empty node catches up by snapshots. It also makes nodes save a checkpoint twice a second. */
const SHORT_LOG = ["--replication.history", "2s"];

/** The settings with which nodes start from now on. */
let settings = SHORT_LOG;

interface Costs {
  readonly startSeconds: number;
  readonly diskBytes: number;
  readonly residentBytes: number;
  readonly requestSeconds: number;
  readonly readBytes: number;
  readonly joinBytes: number;
  readonly joinSeconds: number;
}

export async function run(): Promise<Report> {
  if (SIZE.nodes < 2) throw new UsageError("--nodes must be at least 2, because an emptied node copies from a peer");
  const [young, old] = await withNodes(NAMES, compare, { region: "eu", settings: () => settings });
  return {
    bench: "aging",
    question: `what does a cluster cost after ${SIZE.runs} runs of its nodes, beside a new one?`,
    machine: machineLine(),
    peers: ["the same nodes with the same records, before the runs were added to their disks"],
    method: [
      `${SIZE.nodes} processes on loopback with ${SIZE.stored} records; each past run has written to all partitions`,
      `a start: the median processor time of ${SIZE.starts} starts of one node, until it is ready`,
      `requests: ${REQUESTS_PER_SECOND} a second for ${SIZE.seconds} s after as long a warm-up, half PUT, half GET`,
    ],
    setup:
      `The ${SIZE.nodes} nodes held ${rounded(SIZE.stored)} records, and got ${rounded(SIZE.runs)} past runs. ` +
      `They served ${REQUESTS_PER_SECOND} requests a second for ${SIZE.seconds} s, after a warm-up of the same length.`,
    figures: figuresOf(young, old),
  };
}

async function compare(nodes: readonly BenchNode[]): Promise<[Costs, Costs]> {
  await importStored(nodes[0] as BenchNode, "stored", SIZE.stored);
  const young = await measure(nodes, 0);
  return [young, await measure(nodes, SIZE.runs)];
}

/** Restarts the nodes with so many more runs, and measures them. */
async function measure(nodes: readonly BenchNode[], runs: number): Promise<Costs> {
  const [first, last] = [nodes[0], nodes.at(-1)] as [BenchNode, BenchNode];
  const step = (what: string): void => progress(`after ${runs} past runs: ${what}`);
  step("stopping the nodes");
  await untilLogsAreCut(nodes);
  await Promise.all(nodes.map((node) => node.stop()));
  const bytesBefore = await usedBytesOf(first);
  if (runs > 0) for (const node of nodes) await addPastRuns(node, runs);
  const diskBytes = (await usedBytesOf(first)) - bytesBefore;
  step("starts");
  settings = [];
  await Promise.all(nodes.map(start));
  const starts: number[] = [];
  for (let n = 0; n < SIZE.starts; n++) {
    await first.stop();
    await start(first);
    starts.push(cpuSecondsOf(first));
  }
  step("requests");
  const bytesBeforeReads = await linkBytes(nodes);
  await readAtQuorum(first);
  const readBytes = ((await linkBytes(nodes)) - bytesBeforeReads) / READS;
  const requestSeconds = await secondsOfRequest(nodes);
  const residentBytes = 1024 * Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${first.pid}/status`, "utf8"))?.[1]);
  step("an empty node");
  settings = SHORT_LOG;
  await Promise.all(nodes.map((node) => node.stop()));
  await Promise.all(nodes.map(start));
  await untilLogsAreCut(nodes);
  await last.stop();
  rmSync(last.dataDir, { recursive: true });
  const records = await recordsAt(first);
  await start(last);
  await until("the empty node has all records", async () => (await recordsAt(last)) === records, READY_MS);
  const joinBytes = await linkBytes([last]);
  const joinSeconds = cpuSecondsOf(last);
  return { startSeconds: median(starts), diskBytes, residentBytes, requestSeconds, readBytes, joinBytes, joinSeconds };
}

async function start(node: BenchNode): Promise<void> {
  node.startAgain();
  await answers(`${node.url}/health/ready`, READY_MS);
}

async function addPastRuns({ dataDir }: BenchNode, runs: number): Promise<void> {
  const past = Array.from({ length: runs }, (_, run) => {
    const node = run < runs * SHARE_OF_FORMER_MEMBERS ? `former-${run >> 1}` : (NAMES[run % NAMES.length] as string);
    return makeActorId(parseNodeId(node), 1.6e12 + run * 6e5, Math.imul(run + 1, 0x9e3779b1));
  });
  const store = await openSqliteStore({ dataDir, nowMs: Date.now });
  try {
    const { actors, loaded } = loadVectors(await store.load(), 2 ** LAYOUT.partitionBits);
    const partitions = loaded.map(({ vector, floor }, partition) => {
      const seqs = new Map(past.map((actor, run) => [actor, 1_000 + ((run + partition) % 1_000)]));
      return { partition, body: packVectors(actors, [vector.with(seqs), floor.with(seqs)]) };
    });
    await store.commit(commitOf({ packed: { actors: packActors(actors), partitions } }));
  } finally {
    await store.close();
  }
}

async function readAtQuorum({ url }: BenchNode): Promise<void> {
  for (let n = 0; n < READS; n++) {
    const response = await fetch(`${url}/v1/kv/stored/absent-${n}?r=quorum`);
    const text = await response.text();
    if (response.status !== 404) throw new Error(`a read at a quorum got ${response.status}: ${text}`);
  }
}

/** The processor time of all nodes for one request. */
async function secondsOfRequest(nodes: readonly BenchNode[]): Promise<number> {
  const load = { urls: nodes.map(({ url }) => url), perSecond: REQUESTS_PER_SECOND, seconds: SIZE.seconds };
  const spent = (): number => nodes.reduce((seconds, node) => seconds + cpuSecondsOf(node), 0);
  await openLoop(load);
  const before = spent();
  const latenciesMs = await openLoop(load);
  if (latenciesMs.includes(Number.POSITIVE_INFINITY)) throw new Error("a request failed");
  return (spent() - before) / latenciesMs.length;
}

/** The bytes in both directions on the links that these nodes have opened, since their starts. */
function linkBytes(nodes: readonly BenchNode[]): Promise<number> {
  return sumOf(nodes, "starling_peer_(?:sent|received)_bytes_total");
}

function recordsAt(node: BenchNode): Promise<number> {
  return sumOf([node], "starling_records");
}

function untilLogsAreCut(nodes: readonly BenchNode[]): Promise<void> {
  const areCut = async (): Promise<boolean> => {
    await sleep(1_000);
    return (await sumOf(nodes, "starling_log_bytes")) === 0;
  };
  return until("the logs are cut", areCut, READY_MS);
}

function figuresOf(young: Costs, old: Costs): Figure[] {
  const pair = (name: string, of: keyof Costs, unit: string, scale = 1): Figure[] => [
    { name: `${name}, new`, value: young[of] * scale, unit },
    { name: `${name}, old`, value: old[of] * scale, unit },
  ];
  const ratio = (name: string, of: keyof Costs, atMost: number): Figure => {
    return { name: `${name}, old : new`, value: old[of] / young[of], unit: "×", aim: { atMost } };
  };
  return [
    ...pair("bytes between nodes for one GET at r=quorum", "readBytes", "B"),
    ...pair("processor time of a request, all nodes", "requestSeconds", "µs", 1e6),
    ratio("processor time of a request", "requestSeconds", 1.1),
    ...pair("resident memory of a node", "residentBytes", "MB", 1e-6),
    ...pair("processor time of a start", "startSeconds", "s"),
    { name: "a start, old − new", value: old.startSeconds - young.startSeconds, unit: "s", aim: { atMost: 1 } },
    { name: "disk space of a run", value: old.diskBytes / SIZE.runs, unit: "B", aim: { atMost: 250 } },
    ...pair("bytes of an empty node's catch-up", "joinBytes", "MB", 1e-6),
    ratio("bytes of an empty node's catch-up", "joinBytes", 1.2),
    ...pair("processor time of that node", "joinSeconds", "s"),
  ];
}

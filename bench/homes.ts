import { randomBytes } from "node:crypto";
import { COPIES, makeHome, nodeNames, REGION, SHARDS, settle } from "./home-cluster.ts";
import { type Load, together, warmUp } from "./load.ts";
import { type Figure, machineLine, median, type Report } from "./machine.ts";
import { cpuSecondsOf } from "./member.ts";
import { type BenchNode, importAll, withNodes } from "./nodes.ts";
import { nth, planOf, progress, wholeNumber } from "./plan.ts";
import { scriptOf } from "./workloads.ts";
import { wrk } from "./wrk.ts";

// Question: how much more do 3, 6 and 9 nodes hold and write than one, when a home keeps three copies?
// Peer: the same nodes with a bucket that lives everywhere.
// Run: npm run -s bench -- homes [--seconds 4] [--turns 3] [--records 20000] [--nodes 6]

const PLAN = planOf("homes");
const SIZE = PLAN.sizes;
const NODE_COUNTS = [1, 3, 6, 9];
/** Of all clients together. */
const CONNECTIONS = 252;
const VALUE_BYTES = 1_000;
const MIB = 2 ** 20;

/** The names of buckets. A home has the name of its bucket. */
const EVERYWHERE = "all";
const HOME = "home";
/** On one node, these show what a file for each shard costs. */
const SMALLER_HOMES = { one: 1, eight: 8 };

interface Writes {
  readonly perSecond: number;
  /** Processor time for each write. */
  readonly allNodesUs: number;
  readonly busiestNodeUs: number;
}

interface Seen {
  readonly size: number;
  readonly writes: ReadonlyMap<string, Writes>;
  /** What an import has added to the fullest node. */
  readonly bytes: ReadonlyMap<string, number>;
}

export async function run(): Promise<Report> {
  const named = PLAN.texts("nodes").map((text) => wholeNumber("nodes", text));
  const seen: Seen[] = [];
  for (const size of named.length > 0 ? named : NODE_COUNTS.filter((count) => count <= SIZE.nodesMax)) {
    progress(`starting a cluster of ${size}`);
    seen.push(await withNodes(nodeNames(size), measure, { region: REGION }));
  }
  return {
    bench: "homes",
    question: "how much more do 3, 6 and 9 nodes hold and write than one, when a home keeps three copies?",
    machine: machineLine(),
    peers: ["the same nodes with a bucket that lives everywhere"],
    method: [
      `processes on loopback; a home of ${SHARDS} shards with ${COPIES} copies, or one copy on one node`,
      `writes: ${CONNECTIONS} connections spread over all nodes, PUTs of new keys as the client library sends them; the median of ${SIZE.turns} turns`,
      "all nodes share this machine's cores, so writes a second fall with each node: read the processor time",
      "processor time is counted until all copies are equal; the busiest node's time limits a cluster of separate machines",
      `bytes: what ${SIZE.records} records of ${VALUE_BYTES} bytes add to the fullest node, with its log and WAL, which is smaller in a shard`,
    ],
    figures: seen.flatMap(figuresOf),
  };
}

async function measure(nodes: readonly BenchNode[]): Promise<Seen> {
  const homes = { [HOME]: SHARDS, ...(nodes.length === 1 && SMALLER_HOMES) };
  for (const [home, shards] of Object.entries(homes)) await makeHome(nodes, home, shards);
  progress(`importing ${SIZE.records} records twice`);
  const bytes = new Map<string, number>();
  for (const bucket of [HOME, EVERYWHERE]) bytes.set(bucket, await bytesAdded(nodes, bucket));
  const turns = new Map([EVERYWHERE, ...Object.keys(homes)].map((bucket): [string, Writes[]] => [bucket, []]));
  progress(`warming up with ${SIZE.warmUp} writes`);
  for (const bucket of [EVERYWHERE, HOME]) await warmUp(loadOf(nodes, bucket), SIZE.warmUp / 2);
  await settle(nodes);
  for (let turn = 0; turn < SIZE.turns; turn++) {
    progress(nth("turn", turn, SIZE.turns));
    for (const [bucket, all] of turns) all.push(await write(nodes, bucket));
  }
  const middle = (all: readonly Writes[]): Writes => ({
    perSecond: median(all.map(({ perSecond }) => perSecond)),
    allNodesUs: median(all.map(({ allNodesUs }) => allNodesUs)),
    busiestNodeUs: median(all.map(({ busiestNodeUs }) => busiestNodeUs)),
  });
  return { size: nodes.length, bytes, writes: new Map([...turns].map(([bucket, all]) => [bucket, middle(all)])) };
}

async function bytesAdded(nodes: readonly BenchNode[], bucket: string): Promise<number> {
  const bytesAt = async ({ url }: BenchNode): Promise<number> =>
    Number(/^starling_data_bytes (\S+)$/m.exec(await (await fetch(`${url}/metrics`)).text())?.[1]);
  const before = await Promise.all(nodes.map(bytesAt));
  const lines = Array.from({ length: SIZE.records }, (_, n) =>
    JSON.stringify({ bucket, key: `r${n}`, value: randomBytes(VALUE_BYTES / 2).toString("hex") }),
  );
  await importAll({ url: nodes[0]?.url ?? "" }, lines);
  await settle(nodes);
  const after = await Promise.all(nodes.map(bytesAt));
  return Math.max(...after.map((bytes, i) => bytes - (before[i] ?? 0)));
}

function loadOf(nodes: readonly BenchNode[], bucket: string): Load {
  const connections = Math.floor(CONNECTIONS / nodes.length);
  return together(nodes.map(({ url }) => wrk(url, scriptOf("new", bucket), connections)));
}

async function write(nodes: readonly BenchNode[], bucket: string): Promise<Writes> {
  const before = nodes.map(cpuSecondsOf);
  const { requests: writes, perSecond } = await loadOf(nodes, bucket)(SIZE.seconds);
  await settle(nodes);
  const eachUs = nodes.map((node, i) => (1e6 * (cpuSecondsOf(node) - (before[i] ?? 0))) / writes);
  return {
    perSecond,
    allNodesUs: eachUs.reduce((sum, us) => sum + us),
    busiestNodeUs: Math.max(...eachUs),
  };
}

function figuresOf({ size, writes, bytes }: Seen): Figure[] {
  const nodes = size === 1 ? "1 node" : `${size} nodes`;
  const ofBucket = (bucket: string, place: string): Figure[] => [
    { name: `${nodes}, ${place}: writes`, value: writes.get(bucket)?.perSecond ?? 0, unit: "/s" },
    { name: `${nodes}, ${place}: time of all nodes`, value: writes.get(bucket)?.allNodesUs ?? 0, unit: "µs a write" },
    {
      name: `${nodes}, ${place}: time of the busiest`,
      value: writes.get(bucket)?.busiestNodeUs ?? 0,
      unit: "µs a write",
    },
    { name: `${nodes}, ${place}: fullest node`, value: (bytes.get(bucket) ?? 0) / MIB, unit: "MiB" },
  ];
  const timeOf = (bucket: string): number => writes.get(bucket)?.allNodesUs ?? 0;
  const files = Object.entries(size === 1 ? { ...SMALLER_HOMES, [HOME]: SHARDS } : {}).map(([bucket, shards]) => ({
    name: `${nodes}, shards = ${shards}: time a write, to everywhere`,
    value: timeOf(bucket) / timeOf(EVERYWHERE),
    unit: "×",
  }));
  return [...ofBucket(HOME, "home"), ...ofBucket(EVERYWHERE, "everywhere"), ...files];
}

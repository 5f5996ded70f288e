import { connect } from "../src/client/index.ts";
import { usageOf } from "./cost.ts";
import { COPIES, makeHome, nodeNames, REGION, SHARDS, settle } from "./home-cluster.ts";
import { type Figure, machineLine, percentile, type Report, rounded } from "./machine.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { atRate } from "./open-loop.ts";
import { planOf, progress, UsageError } from "./plan.ts";
import { BUCKET } from "./starling.ts";
import { newKey, newValue } from "./workloads.ts";

// Question: at the same rate of writes to a home, how busy is the busiest of nine nodes beside the busiest of three?
// Peer: none. The clusters run one after another. `homes` and `routing` put such clusters under full load instead.
// Run: npm run -s bench -- scaling

const SIZE = planOf("scaling").sizes;
const SESSIONS = 64;
/** A client would hide a slow node by asking the next one, and both would do the work. */
const TIMEOUT_MS = 60_000;

interface Load {
  readonly nodes: number;
  /** In per cent of a core. */
  readonly busiest: number;
  readonly all: number;
  readonly perSecond: number;
  readonly p99Ms: number;
}

export async function run(): Promise<Report> {
  if (SIZE.nodes <= COPIES)
    throw new UsageError(`--nodes must be more than ${COPIES}, the size of the smaller cluster`);
  const loadOf = (count: number): Promise<Load> => {
    progress(`starting ${count} nodes`);
    return withNodes(nodeNames(count), measure, { region: REGION });
  };
  const [few, many] = [await loadOf(COPIES), await loadOf(SIZE.nodes)];
  const name = `the busiest of ${many.nodes} nodes, relative to the busiest of ${few.nodes}`;
  return {
    bench: "scaling",
    question: "at the same rate of writes, how much less busy is the busiest node of a larger cluster?",
    machine: machineLine(),
    peers: [],
    setup:
      `Each cluster got ${rounded(SIZE.perSecond)} writes a second for ${SIZE.seconds} s. ` +
      `The warm-up had ${rounded(SIZE.warmUp)} writes for the average node, and then ${SIZE.leadSeconds} s at that rate.`,
    figures: [{ name, value: many.busiest / few.busiest, unit: "×" }, ...[few, many].flatMap(figuresOf)],
  };
}

async function measure(nodes: readonly BenchNode[]): Promise<Load> {
  await makeHome(nodes, BUCKET, SHARDS);
  const app = connect({ nodes: nodes.map(({ url }) => url), timeoutMs: TIMEOUT_MS });
  const sessions = Array.from({ length: SESSIONS }, () => app.withSession());
  const write = async (n: number): Promise<void> => {
    await sessions[n % SESSIONS]?.bucket(BUCKET).at(newKey()).set(JSON.parse(newValue()));
  };
  const steadily = (seconds: number): Promise<number[]> =>
    atRate(
      SIZE.perSecond,
      (n) => n === seconds * SIZE.perSecond,
      (n, dueMs) => write(n).then(() => performance.now() - dueMs),
    );
  // A node of a larger cluster applies a smaller share of the writes, and V8 needs the same number at each node.
  let left = Math.ceil((SIZE.warmUp * nodes.length) / COPIES);
  progress(`${nodes.length} nodes: warming up with ${left} writes`);
  await Promise.all(
    sessions.map(async (_, i) => {
      while (left-- > 0) await write(i);
    }),
  );
  await settle(nodes);
  progress(`${nodes.length} nodes: ${SIZE.perSecond} writes a second`);
  await steadily(SIZE.leadSeconds);
  const usedUs = (): number[] => nodes.map((node) => usageOf({ name: node.name, processes: [node] }).processorUs);
  const [before, beganMs] = [usedUs(), performance.now()];
  const latenciesMs = await steadily(SIZE.seconds);
  const seconds = Math.max(SIZE.seconds, (performance.now() - beganMs) / 1_000);
  const percents = usedUs().map((us, i) => (100 * (us - (before[i] ?? 0))) / (1e6 * seconds));
  return {
    nodes: nodes.length,
    busiest: Math.max(...percents),
    all: percents.reduce((sum, percent) => sum + percent),
    perSecond: latenciesMs.length / seconds,
    p99Ms: percentile(latenciesMs, 0.99),
  };
}

function figuresOf({ nodes, busiest, all, perSecond, p99Ms }: Load): Figure[] {
  return [
    { name: `${nodes} nodes: CPU load of the busiest`, value: busiest, unit: "% of a core" },
    { name: `${nodes} nodes: CPU load of all together`, value: all, unit: "% of a core" },
    {
      name: `${nodes} nodes: rate reached`,
      value: perSecond,
      unit: "a second",
      aim: { atLeast: 0.99 * SIZE.perSecond },
    },
    { name: `${nodes} nodes: a write, p99`, value: p99Ms, unit: "ms" },
  ];
}

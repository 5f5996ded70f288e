import { machineLine, percentile, type Report } from "./machine.ts";
import { cpuSecondsOf, sleep } from "./member.ts";
import type { BenchNode } from "./nodes.ts";
import { withNodes } from "./nodes.ts";
import { planOf, progress } from "./plan.ts";
import { Session } from "./workloads.ts";

// Question: does a write to a large record cost what it changes, or what is there? And do other writers notice it?
// One node, one client that adds elements to a set one after the other, and another one that puts values to other keys meanwhile.
// Run: npm run -s bench -- large   (1 minute)

const SIZE = planOf("large").sizes;
const SET_SIZES = [100, 10_000, 100_000] as const;
const TOGETHER = 10_000;

const adder = new Session();

function add({ url }: BenchNode, set: string, elements: readonly string[]): Promise<void> {
  const body = JSON.stringify({ ops: [{ op: "add", elements }] });
  return adder.write("POST", `${url}/v1/ops/bench/${set}`, body, { prefer: "return=minimal" });
}

interface Found {
  /** Processor time of all threads for an add. */
  readonly cpuMs: number;
  /** How long each PUT of another writer took meanwhile. */
  readonly putsMs: readonly number[];
}

async function measure(node: BenchNode, size: number): Promise<Found> {
  progress(`a set of ${size} elements`);
  const set = `set-${size}`;
  for (let at = 0; at < size; at += TOGETHER)
    await add(
      node,
      set,
      Array.from({ length: Math.min(TOGETHER, size - at) }, (_, i) => `element ${at + i}`),
    );
  await add(node, set, ["the first one alone"]);
  await sleep(1_000);
  const before = cpuSecondsOf(node);
  for (let i = 0; i < SIZE.adds; i++) await add(node, set, [`new ${i}`]);
  const cpuMs = (1_000 * (cpuSecondsOf(node) - before)) / SIZE.adds;
  const putsMs: number[] = [];
  let isDone = false;
  const other = async (): Promise<void> => {
    for (const session = new Session(); !isDone; ) {
      const startedMs = performance.now();
      await session.put(node.url, "bench");
      putsMs.push(performance.now() - startedMs);
    }
  };
  const others = other();
  for (let i = 0; i < SIZE.adds; i++) await add(node, set, [`newer ${i}`]);
  isDone = true;
  await others;
  return { cpuMs, putsMs };
}

export function run(): Promise<Report> {
  return withNodes(["eu"], async ([node]) => {
    const found: Found[] = [];
    for (const size of SET_SIZES) found.push(await measure(node as BenchNode, size));
    const named = SET_SIZES.map((size, i) => ({ size: size.toLocaleString("en"), ...(found[i] as Found) }));
    const [least] = found as [Found];
    return {
      bench: "large",
      question: "does a write to a large record cost what it changes?",
      machine: machineLine(),
      peers: [],
      figures: [
        ...named.map(({ size, cpuMs }) => ({
          name: `an add to a set of ${size}: processor time`,
          value: cpuMs,
          unit: "ms",
          aim: { atMost: Math.round(30 * least.cpuMs) / 10 },
        })),
        ...named.map(({ size, putsMs }) => ({
          name: `another writer's PUT beside adds to a set of ${size}, p99`,
          value: percentile(putsMs, 0.99),
          unit: "ms",
          note: `${putsMs.length} PUTs, the longest ${Math.max(...putsMs).toFixed(0)} ms`,
        })),
      ],
    };
  });
}

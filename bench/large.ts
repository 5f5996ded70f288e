import { settle, usageOf } from "./cost.ts";
import { type Figure, machineLine, percentile, type Report } from "./machine.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { planOf, progress } from "./plan.ts";
import { putNewKeys, type StarlingClient, starlingOf } from "./starling.ts";
import { type System, send, withClients } from "./system.ts";
import { newKey, newValue } from "./workloads.ts";

// Question: does a write to a large record cost what it changes, or what is there? And do other writers notice it?
// One node, one client that adds elements to sets one after the other, and another one that puts values to other keys meanwhile.
// Run: npm run -s bench -- large

const SIZE = planOf("large").sizes;
const SET_SIZES = [100, 1_000, 10_000, 100_000] as const;
const TOGETHER = 10_000;
/** One round of adds is spread over so many sets that each grows by this share at most. */
const GROWTH_MAX = 0.1;

type Node = System<StarlingClient>;

const setsOf = (size: number): number => Math.ceil(SIZE.adds / (GROWTH_MAX * size));
const named = (size: number): string => `a set of ${size.toLocaleString("en")}`;

function withClient<T>(node: Node, use: (client: StarlingClient) => Promise<T>): Promise<T> {
  return withClients(node, 1, ([client]) => use(client as StarlingClient));
}

async function makeSets(client: StarlingClient, size: number): Promise<void> {
  for (let set = 0; set < setsOf(size); set++)
    for (let at = 0; at < size; at += TOGETHER)
      await client.add(`set-${size}-${set}`, Array.from({ length: Math.min(TOGETHER, size - at) }, newKey));
}

function addRound(node: Node, size: number): Promise<unknown> {
  const add = (client: StarlingClient, n: number) => client.add(`set-${size}-${n % setsOf(size)}`, [newKey()]);
  return withClients(node, 1, (clients) => send(clients, SIZE.adds, add));
}

/** The processor time of all threads for an add, with the flush that follows. */
async function processorMs(node: Node, size: number): Promise<number> {
  progress(`adds to ${named(size)}`);
  const before = usageOf(node);
  await addRound(node, size);
  await settle([node], SIZE.settleSeconds);
  return (usageOf(node).processorUs - before.processorUs) / 1_000 / SIZE.adds;
}

async function putsBeside(node: Node, size: number): Promise<Figure> {
  progress(`PUTs beside adds to ${named(size)}`);
  const putsMs: number[] = [];
  let isDone = false;
  const put = async (client: StarlingClient): Promise<void> => {
    while (!isDone) putsMs.push(...(await send([client], 1, () => client.put(newKey(), newValue()))));
  };
  const adding = addRound(node, size).finally(() => {
    isDone = true;
  });
  await Promise.all([adding, withClient(node, put)]);
  return {
    name: `another writer's PUT beside adds to ${named(size)}, p99`,
    value: percentile(putsMs, 0.99),
    unit: "ms",
    note: `${putsMs.length} PUTs, the longest ${percentile(putsMs, 1).toFixed(0)} ms`,
  };
}

export function run(): Promise<Report> {
  return withNodes(["eu"], async (nodes) => {
    const node = starlingOf(nodes);
    progress(`warming up with ${SIZE.warmUp} PUTs, and ${SIZE.adds} adds for each size`);
    await putNewKeys(nodes[0] as BenchNode, SIZE.warmUp);
    for (const size of SET_SIZES) await withClient(node, (client) => makeSets(client, size));
    for (const size of SET_SIZES) await addRound(node, size);
    await settle([node], SIZE.settleSeconds);
    const figures: Figure[] = [];
    for (const size of SET_SIZES) {
      const value = await processorMs(node, size);
      const aim = { atMost: Math.round(30 * (figures[0]?.value ?? value)) / 10 };
      figures.push({ name: `an add to ${named(size)}: CPU time`, value, unit: "ms", aim });
    }
    for (const size of SET_SIZES) figures.push(await putsBeside(node, size));
    return {
      bench: "large",
      question: "does a write to a large record cost what it changes?",
      machine: machineLine(),
      peers: [],
      figures,
    };
  });
}

import { type Load, quantile, type Shape, World } from "../test/sim/world.ts";
import { type Figure, machineLine, type Report } from "./machine.ts";
import { planOf, progress } from "./plan.ts";

// Question: what does a write cost in bytes, messages and delay as regions and nodes are added?
// Peer: the least that is possible, one copy of an entry to each other region, and the longest direct way.
// Run: npm run -s bench -- regions [--quick]. Virtual time: the same seed gives the same figures on each machine.

const SIZE = planOf("regions").sizes;
const PER_SECOND = 5;
const MORE_RUNS = 4;

const SHAPES: readonly (Shape & { readonly acrossMax?: number })[] = [
  { regions: 3, each: 1 },
  { regions: 3, each: 3, acrossMax: 1_100 },
  { regions: 10, each: 3, acrossMax: 3_500 },
  { regions: 20, each: 5, acrossMax: 8_000 },
];

export async function run(): Promise<Report> {
  const figures: Figure[] = [];
  for (const shape of SHAPES) {
    const nodes = shape.regions * shape.each;
    if (nodes < SIZE.nodesMin || nodes > SIZE.nodesMax) continue;
    const world = new World(shape);
    const named = (figure: Figure): Figure => ({
      ...figure,
      name: `${nodes} nodes, ${shape.regions} regions: ${figure.name}`,
    });
    await step(world, "founding", () => world.found());
    const calm = await step(world, "idle, then under load", () => calmFigures(world, shape.acrossMax));
    figures.push(...calm.map(named));
    // What follows can take an hour.
    progress(calm.map(({ name, value, unit }) => `${name}: ${value?.toFixed(1)} ${unit}`).join("; "));
    if (shape.each > 1 && nodes >= SIZE.troubleNodesMin)
      figures.push(...(await troubleFigures(world, shape)).map(named));
    else if (shape.each > 1) figures.push(...(await step(world, "more runs", () => runFigures(world))).map(named));
  }
  return {
    bench: "regions",
    question: "what does a write cost in bytes, messages and delay as regions and nodes are added?",
    machine: machineLine(),
    peers: ["the longest direct way from the writer to any node"],
    method: [
      "whole simulated nodes with the default intervals and the profile geo, at the sites of real cities",
      `each node writes ${PER_SECOND} values of 100 bytes a second for ${SIZE.seconds} s; bytes are all that nodes send meanwhile, without TCP and TLS`,
      "trouble: under the same load a relay dies and a region is cut off; then the nodes of each region restart in turn, all regions at once, while each writes once in five seconds",
    ],
    figures,
  };
}

async function calmFigures(world: World, acrossMax: number | undefined): Promise<Figure[]> {
  const { names, cluster } = world;
  await cluster.kernel.sleep(SIZE.seconds * 1_000);
  world.traffic.take();
  await cluster.kernel.sleep(SIZE.seconds * 1_000);
  const idleBytes = world.traffic.take().all.bytes / names.length / SIZE.seconds;
  const { writes, traffic } = await world.load(names, PER_SECOND, SIZE.seconds * 1_000);
  await cluster.kernel.sleep(1_000);
  const [delaysMs, excessMs] = [world.delaysMs(writes), world.excessMs(writes)];
  const parts = Object.entries(traffic).map(
    ([kind, { acrossBytes }]) => `${kind} ${Math.round(acrossBytes / writes.length)}`,
  );
  return [
    { name: "bytes of a write", value: traffic.all.bytes / writes.length, unit: "B" },
    {
      name: "of these across regions",
      value: acrossOf({ writes, traffic }),
      unit: "B",
      note: parts.slice(1).join(", "),
      ...(acrossMax && { aim: { atMost: acrossMax } }),
    },
    { name: "messages of a write", value: traffic.all.messages / writes.length, unit: "" },
    { name: "shown everywhere, p50", value: quantile(delaysMs, 0.5), unit: "ms" },
    { name: "shown everywhere, p99", value: quantile(delaysMs, 0.99), unit: "ms" },
    { name: "above the longest way, p99", value: quantile(excessMs, 0.99), unit: "ms", aim: { atMost: 50 } },
    { name: "an idle node sends", value: idleBytes, unit: "B/s" },
  ];
}

/** While a member is down, the cluster can't agree that any run has ended. A new run does to vectors what a restart does. */
async function runFigures(world: World): Promise<Figure[]> {
  const { cluster } = world;
  const up = world.names.slice(0, -1);
  const bytesOfWrite = async (): Promise<number> => {
    await cluster.kernel.sleep(SIZE.seconds * 1_000);
    const { writes, traffic } = await world.load(up, PER_SECOND, SIZE.seconds * 1_000);
    return traffic.all.bytes / writes.length;
  };
  cluster.crash(world.names.at(-1) ?? "", "machine");
  const beforeBytes = await bytesOfWrite();
  for (let run = 0; run < MORE_RUNS; run++) {
    for (const name of up) cluster.replica(name).actorRetirement.beginAnother();
    await world.touchAll(up);
  }
  const aim = { atMost: Math.round(1.1 * beforeBytes) };
  return [
    { name: "bytes of a write, one member down", value: beforeBytes, unit: "B" },
    { name: `the same after ${MORE_RUNS} more runs of each node`, value: await bytesOfWrite(), unit: "B", aim },
  ];
}

async function troubleFigures(world: World, { each }: Shape): Promise<Figure[]> {
  const { names, cluster } = world;
  const faulty = await step(world, "a relay dies, and a region is cut off", () => loadWithFaults(world));
  let restartBytes = 0;
  for (let turn = 1; turn <= each; turn++) {
    const nodes = names.filter((name) => name.endsWith(`-${turn}`));
    restartBytes += await step(world, `restarting node ${turn} of each region`, () => restartUnderLoad(world, nodes));
  }
  const after = await step(world, "under load again", async () => {
    await cluster.kernel.sleep(SIZE.seconds * 1_000);
    const load = await world.load(names, PER_SECOND, SIZE.seconds * 1_000);
    await cluster.kernel.sleep(1_000);
    await cluster.converged(300_000);
    return load;
  });
  const confirmed = [...world.ledger.values()].filter(({ isConfirmed }) => isConfirmed).length;
  return [
    { name: "a write across regions, relay dead and region cut", value: acrossOf(faulty), unit: "B" },
    { name: "a restart across regions, with the writes meanwhile", value: restartBytes / names.length, unit: "B" },
    { name: "a write across regions, after all restarts", value: acrossOf(after), unit: "B" },
    {
      name: "confirmed writes lost",
      value: world.lost().length,
      unit: "",
      aim: { atMost: 0 },
      note: `of ${confirmed}`,
    },
  ];
}

async function loadWithFaults(world: World): Promise<Load> {
  const { names, cluster } = world;
  const { peers } = cluster.replica("eu-1").status();
  const [relay = ""] = peers.flatMap(({ via }) => via ?? []);
  const faults = async (): Promise<void> => {
    cluster.crash(relay, "machine");
    await cluster.kernel.sleep(2_000);
    cluster.cutRegion("ap");
    await cluster.kernel.sleep(8_000);
    cluster.heal();
    cluster.start(relay);
  };
  const [load] = await Promise.all([world.load(names, PER_SECOND, 15_000), faults()]);
  return load;
}

/** Returns the bytes across regions until these nodes are ready again. */
async function restartUnderLoad(world: World, nodes: readonly string[]): Promise<number> {
  let [isBack, bytes] = [false, 0];
  const restarted = Promise.all(nodes.map((name) => world.restart(name))).finally(() => {
    isBack = true;
  });
  while (!isBack) bytes += (await world.load(world.names, 0.2, 250)).traffic.all.acrossBytes;
  await restarted;
  return bytes;
}

/** Progress reads the real clock, which a running simulation forbids. */
function step<T>(world: World, what: string, work: () => Promise<T>): Promise<T> {
  progress(`${world.names.length} nodes: ${what}`);
  return world.cluster.kernel.run(work);
}

function acrossOf({ writes, traffic }: Load): number {
  return traffic.all.acrossBytes / writes.length;
}

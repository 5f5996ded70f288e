import { connect, type Starling } from "../src/client/index.ts";
import { COPIES, makeHome, nodeNames, REGION, SHARDS, settle } from "./home-cluster.ts";
import { type Figure, machineLine, median, type Report } from "./machine.ts";
import { cpuSecondsOf } from "./member.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { nth, planOf, progress } from "./plan.ts";
import { newKey, newValue } from "./workloads.ts";

// Question: how much less does the busiest of nine nodes spend on each write of the cluster than the busiest of three?
// Peer: the same clusters with clients that know one node each, so that nodes forward.
// Run: npm run -s bench -- routing [--warm-up 12000] [--writes 1500] [--turns 3] [--clients 252]

const SIZE = planOf("routing").sizes;
const BUCKET = "home";
const AIM = 0.5;
/** A client would hide a slow node by asking the next one, and both would do the work. */
const TIMEOUT_MS = 60_000;

interface Turn {
  readonly perSecond: number;
  /** Processor time for each write of the cluster. */
  readonly busiestUs: number;
  readonly allUs: number;
  readonly forwardedShare: number;
}

/** One cluster with one kind of clients. */
class Case {
  readonly name: string;
  readonly turns: Turn[] = [];
  readonly #nodes: readonly BenchNode[];
  readonly #clients: readonly Starling[];
  #forwarded = 0;

  constructor(nodes: readonly BenchNode[], isRouted: boolean) {
    this.name = `${nodes.length} nodes, ${isRouted ? "routed" : "forwarded"}`;
    this.#nodes = nodes;
    const urls = nodes.map(({ url }) => url);
    const apps = (isRouted ? [urls] : urls.map((url) => [url])).map((known) =>
      connect({ nodes: known, timeoutMs: TIMEOUT_MS, fetch: (url, init) => this.#fetch(String(url), init) }),
    );
    this.#clients = Array.from({ length: SIZE.clients }, (_, i) => (apps[i % apps.length] as Starling).withSession());
  }

  async #fetch(url: string, init?: RequestInit): Promise<Response> {
    const answer = await fetch(url, init);
    const asked = this.#nodes.find((node) => url.startsWith(`${node.url}/`));
    if (answer.headers.get("starling-node") !== asked?.name) this.#forwarded += 1;
    return answer;
  }

  /** Each client waits for an answer before its next write. */
  async write(count: number): Promise<void> {
    let left = count;
    const writing = this.#clients.map(async (client) => {
      while (left-- > 0) await client.bucket(BUCKET).at(newKey()).set(JSON.parse(newValue()));
    });
    await Promise.all(writing);
  }

  async measure(): Promise<void> {
    await settle(this.#nodes);
    this.#forwarded = 0;
    const [before, beganMs] = [this.#nodes.map(cpuSecondsOf), performance.now()];
    await this.write(SIZE.writes);
    const perSecond = (1_000 * SIZE.writes) / (performance.now() - beganMs);
    await settle(this.#nodes);
    const eachUs = this.#nodes.map((node, i) => (1e6 * (cpuSecondsOf(node) - (before[i] ?? 0))) / SIZE.writes);
    const allUs = eachUs.reduce((sum, us) => sum + us);
    this.turns.push({
      perSecond,
      busiestUs: Math.max(...eachUs),
      allUs,
      forwardedShare: this.#forwarded / SIZE.writes,
    });
  }
}

export async function run(): Promise<Report> {
  progress("starting clusters of 3 and 9");
  const figures = await withNodes(
    nodeNames(3),
    (three) => withNodes(nodeNames(9), (nine) => compare(three, nine), { region: REGION, portsFrom: 25_000 }),
    { region: REGION },
  );
  return {
    bench: "routing",
    question: "how much less does the busiest of nine nodes spend on each write than the busiest of three?",
    machine: machineLine(),
    peers: ["the same clusters with clients that know one node each"],
    method: [
      `processes on loopback; a home of ${SHARDS} shards with ${COPIES} copies; ${SIZE.warmUp} writes warm up each cluster`,
      `${SIZE.clients} sessions of the client library write new keys; the median of ${SIZE.turns} turns of ${SIZE.writes} writes, taken in turn`,
      "processor time includes what a node does when idle, and is counted until all copies are equal",
    ],
    figures,
  };
}

async function compare(three: readonly BenchNode[], nine: readonly BenchNode[]): Promise<Figure[]> {
  for (const nodes of [three, nine]) await makeHome(nodes, BUCKET, SHARDS);
  const routed = [new Case(three, true), new Case(nine, true)] as const;
  const forwarded = [new Case(three, false), new Case(nine, false)] as const;
  const cases = [...routed, ...forwarded];
  for (const one of cases) {
    progress(`${one.name}: warming up with ${Math.ceil(SIZE.warmUp / 2)} writes`);
    await one.write(SIZE.warmUp / 2);
  }
  for (let turn = 0; turn < SIZE.turns; turn++)
    // Nobody is always the first.
    for (const one of turn % 2 === 0 ? cases : cases.toReversed()) {
      progress(`${one.name}: ${nth("turn", turn, SIZE.turns)}`);
      await one.measure();
    }
  return [
    { ...ratioOf("routed", ...routed), aim: { atMost: AIM } },
    ratioOf("forwarded", ...forwarded),
    ...cases.flatMap(figuresOf),
  ];
}

function ratioOf(way: string, three: Case, nine: Case): Figure {
  const ratios = nine.turns.map(({ busiestUs }, turn) => busiestUs / (three.turns[turn]?.busiestUs ?? Number.NaN));
  const note = `turns: ${ratios.map((ratio) => ratio.toFixed(2)).join(", ")}`;
  return { name: `${way}: the busiest of 9, to the busiest of 3`, value: median(ratios), unit: "×", note };
}

function figuresOf({ name, turns }: Case): Figure[] {
  const middle = (of: keyof Turn): number => median(turns.map((turn) => turn[of]));
  return [
    { name: `${name}: time of the busiest`, value: middle("busiestUs"), unit: "µs a write" },
    { name: `${name}: time of all nodes`, value: middle("allUs"), unit: "µs a write" },
    { name: `${name}: writes that a node sent on`, value: 100 * middle("forwardedShare"), unit: "%" },
    { name: `${name}: writes`, value: middle("perSecond"), unit: "/s" },
  ];
}

import { connect, type Starling } from "../src/client/index.ts";
import { COPIES, makeHome, nodeNames, REGION, SHARDS, settle } from "./home-cluster.ts";
import { type Figure, machineLine, median, type Report } from "./machine.ts";
import { cpuSecondsOf, sleep } from "./member.ts";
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
  /** Processor time for each write of the cluster, without what a node takes when idle. */
  readonly busiestUs: number;
  readonly busiestIdleUs: number;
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

  /** Nine nodes on one machine write slowly, so their idle time would weigh more than on nine machines. It is reported beside the rest. */
  async measure(): Promise<void> {
    const idleBefore = await this.#idleShares();
    this.#forwarded = 0;
    const [before, beganMs] = [this.#nodes.map(cpuSecondsOf), performance.now()];
    await this.write(SIZE.writes);
    const perSecond = (1_000 * SIZE.writes) / (performance.now() - beganMs);
    await this.drain();
    const [after, seconds] = [this.#nodes.map(cpuSecondsOf), (performance.now() - beganMs) / 1_000];
    const idleAfter = await this.#idleShares();
    const each = after.map((used, i) => {
      const idle = seconds * Math.min(idleBefore[i] ?? 0, idleAfter[i] ?? 0);
      return { us: (1e6 * (used - (before[i] ?? 0) - idle)) / SIZE.writes, idleUs: (1e6 * idle) / SIZE.writes };
    });
    const busiest = each.reduce((most, one) => (one.us > most.us ? one : most));
    this.turns.push({
      perSecond,
      busiestUs: busiest.us,
      busiestIdleUs: busiest.idleUs,
      allUs: each.reduce((sum, { us }) => sum + us, 0),
      forwardedShare: this.#forwarded / SIZE.writes,
    });
  }

  /** Waits until all copies are equal and the memtables are flushed. */
  async drain(): Promise<void> {
    await Promise.all([settle(this.#nodes), sleep(1_000 * SIZE.drainSeconds)]);
  }

  /** For each node, the share of a core that it takes without writes. */
  async #idleShares(): Promise<number[]> {
    const [before, beganMs] = [this.#nodes.map(cpuSecondsOf), performance.now()];
    await sleep(1_000 * SIZE.idleSeconds);
    const seconds = (performance.now() - beganMs) / 1_000;
    return this.#nodes.map((node, i) => (cpuSecondsOf(node) - (before[i] ?? 0)) / seconds);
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
      "processor time is counted until all copies are equal and flushed; the lower of a node's idle times before and after is taken off",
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
  await Promise.all(routed.map((one) => one.drain()));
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
    { name: `${name}: its idle time besides`, value: middle("busiestIdleUs"), unit: "µs a write" },
    { name: `${name}: time of all nodes`, value: middle("allUs"), unit: "µs a write" },
    { name: `${name}: writes that a node sent on`, value: 100 * middle("forwardedShare"), unit: "%" },
    { name: `${name}: writes`, value: middle("perSecond"), unit: "/s" },
  ];
}

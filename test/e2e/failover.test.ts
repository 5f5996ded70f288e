import { afterAll, beforeAll, expect, test } from "vitest";
import { ANSWER_MS, RealCluster, type RealNode, until } from "./cluster.ts";
import { FailoverLoad } from "./failover-load.ts";
import { pause } from "./faults.ts";
import { expectAlive, expectEqual } from "./ledger-judge.ts";
import { expectBoundedReads, regionOf, sourcesAt, untilLate, untilRelayed } from "./relays.ts";

// Clients with several URLs work against a ledger, while a cluster that uses relays goes through two cuts and two `kill -9`.
// E2E_FAILOVER_REGIONS=8 E2E_FAILOVER_NODES=24 E2E_FAILOVER_MS=600000 is the full size.

const REGIONS = ["eu", "us", "ap", "sa", "af", "au", "in", "ca"].slice(
  0,
  Number(process.env.E2E_FAILOVER_REGIONS ?? 3),
);
/** At least six, and two for each region. */
const NODES = Number(process.env.E2E_FAILOVER_NODES ?? 6);
const LENGTH_MS = Number(process.env.E2E_FAILOVER_MS ?? 5_000);
/** The short default run has half the load. */
const LOAD = process.env.E2E_FAILOVER_MS === undefined ? 0.5 : 1;
/** All nodes share one machine, and each write costs each of them a commit. So more nodes get fewer writes. */
const RATE = { requestsPerSecond: 25 * LOAD, writesPerSecond: (60 * LOAD) / NODES };
/** Autopilot takes the spare founders out of the Raft group one by one, and all nodes gossip about each step. */
const SETTLE_MS = 5_500 * (NODES - 6);
const LOST_SHARE_MAX = 1 / 10_000;
const SETTINGS = { STARLING_GOSSIP_PROFILE: "geo" };
/** One way, from 30 ms between neighbours in the list to 90 ms between its ends. */
const DELAYS_MS = Object.fromEntries(
  REGIONS.flatMap((a, i) => REGIONS.slice(i + 1).map((b, between) => [`${a}-${b}`, 30 + 10 * between])),
);

const events: string[] = [];
const failedChecks: string[] = [];
let cluster: RealCluster;
let load: FailoverLoad;

beforeAll(async () => {
  const nameOf = (i: number): string => `${REGIONS[i % REGIONS.length]}${Math.floor(i / REGIONS.length) + 1}`;
  cluster = await RealCluster.make(
    Array.from({ length: NODES }, (_, i) => nameOf(i)),
    { regionOf },
  );
  await cluster.startAll(SETTINGS);
  await cluster.founded();
  await setCuts([]);
  await pause(SETTLE_MS);
  await untilRelayed(cluster.nodes);
});
afterAll(() => cluster?.stopAll());

test(`clients of ${NODES} nodes lose less than one request in 10,000`, { timeout: LENGTH_MS + 600_000 }, async () => {
  load = new FailoverLoad(cluster.nodes.map(urlsNear), RATE);
  try {
    await Promise.race([runFaults(), load.running]);
  } finally {
    await load.stop().finally(report);
  }
  expectAlive(cluster);
  await cluster.converged();
  await expectEqual(cluster.nodes, load.ledger, events);
  expect(failedChecks).toEqual([]);
  expect(load.failovers).toBeGreaterThan(0);
  expect(load.lost.length / load.latenciesMs.length).toBeLessThan(LOST_SHARE_MAX);
});

async function runFaults(): Promise<void> {
  await phase("all is well", 0.1, () => expectBoundedReads(cluster.nodes));

  await setCuts(REGIONS.filter((region) => region !== "ap").map((region) => ["ap", region]));
  await phase("ap is cut off", 0.2, () => untilLate(cluster.node("eu1"), nodesIn("ap")));
  await setCuts([]);
  await phase("the cut is healed", 0.1, () => expectBoundedReads(cluster.nodes));

  const relay = await sourceOf("eu1", "us", (region) => region === "us");
  await cluster.kill(relay.name);
  await phase(`kill -9 of the relay ${relay.name}`, 0.1, () => untilOnlyLate(relay, nodesIn("us")));
  await restart(relay);
  await phase(`${relay.name} is back`, 0.1, () => expectBoundedReads(cluster.nodes));

  const pair = [...nodesIn("eu"), ...nodesIn("us")];
  await setCuts([["eu", "us"]]);
  await phase("eu and us are cut apart", 0.15, () => expectBoundedReads(pair));
  const detour = await sourceOf("eu1", "us", (region) => region !== "eu" && region !== "us");
  await cluster.kill(detour.name);
  await phase(`kill -9 of the detour ${detour.name}`, 0.1, () => untilOnlyLate(detour, pair));
  await setCuts([]);
  await restart(detour);
  await phase(`the cut is healed, and ${detour.name} is back`, 0.15, async () => {
    await expectBoundedReads(cluster.nodes);
    await untilRelayed(cluster.nodes);
  });
}

/** Lasts for its share of the run, and until its check has ended. After a failed check the run goes on, so that the ledger is judged. */
async function phase(what: string, share: number, check: () => Promise<unknown>): Promise<void> {
  const note = (event: string): void => {
    events.push(`${(load.ledger.nowMs() / 1_000).toFixed(2)} s ${event}`);
    console.log(`${events.at(-1)}; ${load.lost.length} of ${load.latenciesMs.length} requests lost so far`);
  };
  note(what);
  const checked = check().then(
    () => note("its check has passed"),
    (error: unknown) => {
      failedChecks.push(`${what}: ${error}`);
      note(`its check has failed: ${error}`);
    },
  );
  await Promise.all([pause(share * LENGTH_MS), checked]);
}

function nodesIn(region: string): RealNode[] {
  return cluster.nodes.filter(({ name }) => regionOf(name) === region);
}

/** This node, the others of its region, and one of the next region. */
function urlsNear(node: RealNode, i: number): string[] {
  const next = cluster.nodes[(i + 1) % NODES] as RealNode;
  return [...new Set([node, ...nodesIn(regionOf(node.name)), next])].map(({ url }) => url);
}

function setCuts(cut: [string, string][]): Promise<void> {
  return cluster.network({ cut, delayMs: DELAYS_MS });
}

async function restart({ name }: RealNode): Promise<void> {
  await cluster.start(name, SETTINGS);
  // A new process knows no delays.
  await setCuts([]);
}

/** Waits until a node of the receiving region takes the writer's entries from a node in a wanted region, and returns that source. */
async function sourceOf(writer: string, receiving: string, isWanted: (region: string) => boolean): Promise<RealNode> {
  let source: string | undefined;
  const isFound = async (): Promise<boolean> => {
    const sources = await Promise.all(nodesIn(receiving).map(sourcesAt));
    source = sources.flatMap((byWriter) => byWriter.get(writer) ?? []).find((name) => isWanted(regionOf(name)));
    return source !== undefined;
  };
  await until(`${receiving} takes ${writer} through another node`, isFound, ANSWER_MS);
  return cluster.node(source ?? "");
}

/** The writers that the dead node has relayed must arrive on another way, or they would be late as well. */
function untilOnlyLate(dead: RealNode, asked: readonly RealNode[]): Promise<unknown> {
  return Promise.all(asked.filter((node) => node !== dead).map((node) => untilLate(node, [dead])));
}

function report(): void {
  const { latenciesMs, lost, failovers, olderReads, ledger } = load;
  const sortedMs = [...latenciesMs].sort((a, b) => a - b);
  const [p50, p99, max] = [0.5, 0.99, 1].map((share) => sortedMs[Math.ceil(share * sortedMs.length) - 1]?.toFixed(0));
  const summary =
    `failover: ${lost.length} of ${sortedMs.length} requests lost, ${failovers} attempts at other nodes, ${olderReads} older reads, ` +
    `${ledger.size.records} records; p50 ${p50} ms, p99 ${p99} ms, at most ${max} ms`;
  console.log([summary, ...lost].join("\n"));
}

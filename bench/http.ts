import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { NODE_FLAGS } from "../src/cli/demo/dev-cluster.ts";
import { type Cost, costsOf, type Server } from "./cost.ts";
import { etcdVersion, withEtcd } from "./etcd.ts";
import { figuresOf, type HttpReport, type HttpResults, type Pace } from "./http-report.ts";
import { inSlices, inTurns, type Measured, warmUp } from "./load.ts";
import { machineLine, median } from "./machine.ts";
import { answers, Member, somePort } from "./member.ts";
import { importStored, withNodes } from "./nodes.ts";
import { planOf, progress, UsageError } from "./plan.ts";
import { postgresVersion, withPostgres } from "./postgres.ts";
import { ETCD_SCRIPTS, HOT_KEYS, scriptOf, VALUE_BYTES } from "./workloads.ts";
import { CONNECTIONS, requireWrk, wrk } from "./wrk.ts";

// Question: what does a durable write cost, as the client library sends it? And how many writes and reads does a node answer?
// Peers: etcd through its JSON gateway, PostgreSQL with a prepared upsert, and the floor of our own stack: Hono with sqlite3 for
// writes, and Hono without a store for reads.
// A shared machine changes its speed within seconds. So processor time is measured for all servers during the same seconds, which
// they share in short slices. Rates and latencies need a load without pauses, and come from turns of some seconds.
// Run: npm run -s bench -- http [--stored 2000000]   (Linux; needs Debian's wrk, etcd-server and postgresql)

const SIZE = planOf("http").sizes;
const BUCKET = "bench";
const STORED = { stored: SIZE.stored };
const NEW_KEYS = scriptOf("new", BUCKET);
const GETS = scriptOf("get", BUCKET, STORED);
const REGIONS = ["eu", "us", "ap"];

const OTHER_LOADS = {
  "new keys": NEW_KEYS,
  "new keys, without a session token": scriptOf("new", BUCKET, { hasSession: false }),
  "hot keys": scriptOf("hot", BUCKET),
  mixed: scriptOf("mixed", BUCKET, STORED),
};

export async function run(): Promise<HttpReport> {
  requireWrk();
  const peers = [etcdVersion(), postgresVersion(), "Hono with sqlite3 and group commit", "Hono without a store"];
  const dir = mkdtempSync(join(tmpdir(), "starling-bench-"));
  try {
    const results: HttpResults = { ...(await ofOneNode(dir)), writesOfThree: await ofThreeNodes(dir), ...STORED };
    return {
      bench: "http",
      question: "what does a durable write cost, as the client library sends it?",
      machine: machineLine(),
      peers,
      method: [
        `${CONNECTIONS} connections; new random keys, values of ${VALUE_BYTES} bytes, an Idempotency-Key and a session token`,
        `one node has ${SIZE.stored} imported records and ${SIZE.warmUp} writes behind it; the other systems begin empty`,
        `processor time and bytes: all loads share ${SIZE.seconds} s in slices of a quarter second, and until they are idle again`,
        `rates and p99: one at a time, medians of ${SIZE.turns} turns of ${SIZE.turnSeconds} s`,
        `Starling alone: ${SIZE.shortSeconds} s of each load, one after the other`,
      ],
      figures: figuresOf(results),
      results,
    };
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

function ofOneNode(dir: string): Promise<Omit<HttpResults, "writesOfThree" | "stored">> {
  progress("starting the servers");
  return withNodes(["eu"], (nodes) =>
    withEtcd(dir, ["default"], async (members) => {
      await importStored(nodes[0] as Member, BUCKET, SIZE.stored);
      const writes = await withPostgres((postgres) =>
        withHono("durable-hono.js", [join(dir, "floor.db")], (floor) => {
          const etcd = serverOf("etcd", members, ETCD_SCRIPTS.new);
          const peers = [postgres, etcd, serverOf("Hono and sqlite3", [floor], NEW_KEYS)];
          return compareWrites("one node", serverOf("Starling", nodes, NEW_KEYS), peers, SIZE.warmUp, SIZE.seconds);
        }),
      );
      const loads = await otherLoads(nodes);
      const loopDelayMs = await loopDelayP99(nodes[0] as Member);
      return { writes, loads, loopDelayMs, reads: await compareReads(nodes, members) };
    }),
  );
}

function ofThreeNodes(dir: string): Promise<Cost[]> {
  progress("starting three nodes, and three members of etcd");
  return withNodes(REGIONS, (nodes) =>
    withEtcd(dir, REGIONS, (members) => {
      const [starling, etcd] = [serverOf("Starling", nodes, NEW_KEYS), serverOf("etcd", members, ETCD_SCRIPTS.new)];
      return compareWrites("three nodes", starling, [etcd], SIZE.clusterWarmUp, Math.ceil(SIZE.seconds / 2));
    }),
  );
}

/** The first member takes all requests. */
function serverOf(name: string, members: readonly Member[], script: string): Server {
  return { name, processes: members, load: wrk(members[0]?.url ?? "", script) };
}

async function compareWrites(
  what: string,
  starling: Server,
  peers: readonly Server[],
  warmUpWrites: number,
  seconds: number,
): Promise<Cost[]> {
  progress(`${what}: warming up with ${warmUpWrites} writes`);
  // The peers have little or no code to compile.
  await Promise.all([warmUp(starling.load, warmUpWrites), ...peers.map(({ load }) => warmUp(load, SIZE.shortWarmUp))]);
  const servers = [starling, ...peers];
  progress(`${what}: processor time and bytes to disk`);
  const costs = await costsOf(servers, seconds, SIZE.settleSeconds, inSlices);
  const idle = costs.find(({ diskBytes }) => !(diskBytes > 0));
  if (idle) throw new UsageError(`${idle.name} wrote no byte to a disk: is TMPDIR (${tmpdir()}) in memory?`);
  const turns = await turnsOf(`${what}: writes`, servers);
  return costs.map((cost, i) => ({ ...cost, ...paceOf(turns[i] ?? []) }));
}

async function otherLoads(nodes: readonly Member[]): Promise<Cost[]> {
  const costs: Cost[] = [];
  for (const [name, script] of Object.entries(OTHER_LOADS)) {
    progress(`Starling alone: ${name}`);
    const server = serverOf(name, nodes, script);
    if (script !== NEW_KEYS) await warmUp(server.load, SIZE.shortWarmUp);
    costs.push(...(await costsOf([server], SIZE.shortSeconds, Math.ceil(SIZE.settleSeconds / 2))));
  }
  return costs;
}

function compareReads(nodes: readonly Member[], members: readonly Member[]): Promise<Pace[]> {
  progress("reads: warming up");
  return withHono("bare-hono.js", [], async (hono) => {
    // So many random writes leave out hardly any of the keys.
    await warmUp(serverOf("etcd", members, ETCD_SCRIPTS.hot).load, Math.min(SIZE.shortWarmUp, 5 * HOT_KEYS));
    const servers = [
      serverOf("Starling", nodes, GETS),
      serverOf("etcd", members, ETCD_SCRIPTS.get),
      serverOf("Hono, no store", [hono], GETS),
    ];
    for (const { load } of servers) await warmUp(load, SIZE.shortWarmUp);
    const turns = await turnsOf("reads", servers);
    return servers.map(({ name }, i) => ({ name, ...paceOf(turns[i] ?? []) }));
  });
}

function turnsOf(what: string, servers: readonly Server[]): Promise<Measured[][]> {
  const loads = servers.map(({ load }) => load);
  return inTurns(what, loads, { turns: SIZE.turns, turnSeconds: SIZE.turnSeconds });
}

function paceOf(turns: readonly Measured[]): Omit<Pace, "name"> {
  const middle = (of: keyof Measured): number => median(turns.map((turn) => turn[of]));
  return { perSecond: middle("perSecond"), p50Ms: middle("p50Ms"), p99Ms: middle("p99Ms") };
}

/** Runs a server of this folder, with the same flags of the runtime as a node. */
async function withHono<T>(script: string, args: string[], use: (server: Member) => Promise<T>): Promise<T> {
  const port = somePort(16_000);
  const file = fileURLToPath(new URL(script, import.meta.url));
  const server = new Member(script, `http://127.0.0.1:${port}`, () =>
    spawn(process.execPath, [...NODE_FLAGS, file, String(port), ...args], { stdio: ["ignore", "ignore", "inherit"] }),
  );
  try {
    await answers(`${server.url}/v1/kv/${BUCKET}/k1`);
    return await use(server);
  } finally {
    await server.stop();
  }
}

/** The node's own measure of its event loop, over the last minute at most. */
async function loopDelayP99({ url }: Member): Promise<number> {
  const text = await (await fetch(`${url}/metrics`)).text();
  return Number(/^starling_event_loop_delay_ms\{quantile="p99"\} (\S+)$/m.exec(text)?.[1]);
}

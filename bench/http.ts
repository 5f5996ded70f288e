import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { footprintOf, settle, usageOf } from "./cost.ts";
import { etcdOf, etcdVersion, withEtcd } from "./etcd.ts";
import { figuresOf, type HttpReport, type HttpResults, LOADS, type Outcome, type Rest } from "./http-report.ts";
import { machineLine, percentile } from "./machine.ts";
import { type Member, sleep } from "./member.ts";
import { withNodes } from "./nodes.ts";
import { planOf, progress, UsageError } from "./plan.ts";
import { postgresVersion, withPostgres } from "./postgres.ts";
import { starlingOf } from "./starling.ts";
import { type Client, type System, send, withClients } from "./system.ts";
import { newKey, newValue, PADDING, spread, VALUE_BYTES } from "./workloads.ts";

// Question: what do requests, a node at rest and a stored record cost, beside PostgreSQL and etcd?
// Each system gets the same requests in its own protocol, so all have the same number of records at each step. A shared machine
// changes its speed within seconds, so the systems take short turns.
// Run: npm run -s bench -- http   (Linux; needs Debian's etcd-server and postgresql)

const SIZE = planOf("http").sizes;
const MANY = 64;
const SCAN_RECORDS = 100;
const THREE = ["eu1", "eu2", "eu3"];

/** The stored keys are in groups with a common prefix, and a scan reads one group. The keys of a group are written far apart. */
const GROUPS = Math.floor(SIZE.stored / SCAN_RECORDS);
const storedKey = (n: number): string => spread(n % GROUPS) + spread(n);
const below = (count: number): number => Math.floor(Math.random() * count);

interface Kind {
  request(client: Client): Promise<Buffer>;
  /** How many values a response has. */
  readonly values: number;
}

const PUT: Kind = { request: (client) => client.put(newKey(), newValue()), values: 0 };
const GET: Kind = { request: (client) => client.get(storedKey(below(SIZE.stored))), values: 1 };
const SCAN: Kind = { request: (client) => client.scan(spread(below(GROUPS)), SCAN_RECORDS), values: SCAN_RECORDS };

interface Load {
  readonly name: string;
  readonly kind: Kind;
  readonly clients: number;
  /** The requests of one turn. */
  readonly each: number;
}

/** @param share of `--requests`. Slow loads get fewer, so that all take about as long */
function loadOf(name: string, kind: Kind, clients: number, share: number): Load {
  return { name, kind, clients, each: Math.ceil((share * SIZE.requests) / SIZE.turns) };
}

const READS = [loadOf(LOADS.get, GET, 1, 1 / 4), loadOf(LOADS.scan, SCAN, 1, 1 / 32), loadOf(LOADS.gets, GET, MANY, 1)];
const WRITES = [loadOf(LOADS.put, PUT, 1, 1 / 6), loadOf(LOADS.puts, PUT, MANY, 1)];
const WRITES_OF_THREE = [loadOf(LOADS.putOfThree, PUT, 1, 1 / 16), loadOf(LOADS.putsOfThree, PUT, MANY, 1 / 3)];

export async function run(): Promise<HttpReport> {
  if (GROUPS === 0) throw new UsageError(`--stored must be at least ${SCAN_RECORDS}, the records of a scan`);
  const peers = [etcdVersion(), postgresVersion()];
  const dir = mkdtempSync(join(tmpdir(), "starling-bench-"));
  try {
    progress("starting one node of each system");
    const ofOne = await withNodes(["eu"], (nodes) =>
      withEtcd(dir, ["eu"], (members) =>
        withPostgres(async (postgres) => compareOne([starlingOf(nodes), postgres, await etcdOf(members)])),
      ),
    );
    progress("starting three nodes, and three members of etcd");
    const ofThree = await withNodes(
      THREE,
      (nodes) => withEtcd(dir, THREE, async (members) => compareThree([starlingOf(nodes), await etcdOf(members)])),
      { region: "eu" },
    );
    const results: HttpResults = { ...ofOne, loads: { ...ofOne.loads, ...ofThree } };
    return {
      bench: "http",
      question: "what do requests, a node at rest and a stored record cost?",
      machine: machineLine(),
      peers,
      method: [
        `each system begins with ${SIZE.stored} records (three nodes: ${SIZE.clusterStored}); values have ${VALUE_BYTES} bytes`,
        `all get the same number of requests, in ${SIZE.turns} turns; CPU time counts until they are idle again`,
      ],
      figures: figuresOf(results),
      results,
    };
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

async function compareOne(systems: readonly System[]): Promise<HttpResults> {
  await fill(systems, SIZE.stored);
  await warmUpReads(systems);
  await settle(systems, SIZE.settleSeconds);
  const loads = await measureAll(systems, [...READS, ...WRITES]);
  const records = WRITES.reduce((sum, { each }) => sum + each * SIZE.turns, SIZE.stored);
  return { stored: SIZE.stored, records, loads, rest: await atRest(systems, records) };
}

async function compareThree(systems: readonly System[]): Promise<HttpResults["loads"]> {
  await fill(systems, SIZE.clusterStored);
  await settle(systems, SIZE.settleSeconds);
  return measureAll(systems, WRITES_OF_THREE);
}

/** This is also the warm-up of writes. */
async function fill(systems: readonly System[], records: number): Promise<void> {
  progress(`writing ${records} records to each system`);
  const put = (client: Client, n: number): Promise<Buffer> => client.put(storedKey(n), newValue());
  await Promise.all(systems.map((system) => withClients(system, MANY, (clients) => send(clients, records, put))));
  const idle = systems.find((system) => usageOf(system).diskBytes === 0);
  if (idle) throw new UsageError(`${idle.name} wrote no byte to a disk: is TMPDIR (${tmpdir()}) in memory?`);
}

/** Also checks that the responses have their values. */
async function warmUpReads(systems: readonly System[]): Promise<void> {
  progress("warming up the reads");
  const warmUp = async (system: System): Promise<void> => {
    for (const { name, kind, clients, each } of READS) {
      const read = async (client: Client): Promise<void> => {
        const values = (await kind.request(client)).toString("latin1").split(PADDING).length - 1;
        if (values !== kind.values) throw new Error(`${name}: ${system.name} sent ${values} values`);
      };
      await withClients(system, clients, (opened) => send(opened, (each * SIZE.turns) / 2, read));
    }
  };
  await Promise.all(systems.map(warmUp));
}

async function measureAll(systems: readonly System[], loads: readonly Load[]): Promise<HttpResults["loads"]> {
  const outcomes: Record<string, Outcome[]> = {};
  for (const load of loads) outcomes[load.name] = await measure(systems, load);
  return outcomes;
}

async function measure(systems: readonly System[], load: Load): Promise<Outcome[]> {
  progress(load.name);
  const runs = await Promise.all(
    systems.map(async (system) => {
      const clients = await Promise.all(Array.from({ length: load.clients }, () => system.connect()));
      return { system, clients, before: usageOf(system), latenciesMs: [] as number[][], busyMs: 0, ms: 0 };
    }),
  );
  for (let turn = 0; turn < SIZE.turns; turn++)
    // Nobody is always the first.
    for (const one of turn % 2 === 0 ? runs : runs.toReversed()) {
      const began = performance.eventLoopUtilization();
      one.latenciesMs.push(await send(one.clients, load.each, load.kind.request));
      const { active, idle } = performance.eventLoopUtilization(began);
      one.busyMs += active;
      one.ms += active + idle;
    }
  await settle(systems, load.kind === PUT ? SIZE.settleSeconds : 0);
  return runs.map(({ system, clients, before, latenciesMs, busyMs, ms }) => {
    const [after, all] = [usageOf(system), latenciesMs.flat()];
    for (const client of clients) client.close();
    return {
      name: system.name,
      processorUs: (after.processorUs - before.processorUs) / all.length,
      diskBytes: (after.diskBytes - before.diskBytes) / all.length,
      perSecond: (1_000 * all.length) / ms,
      p50Ms: percentile(all, 0.5),
      p99Ms: percentile(all, 0.99),
      generatorBusy: busyMs / ms,
    };
  });
}

async function atRest(systems: readonly System[], records: number): Promise<Rest[]> {
  progress("at rest");
  // V8 gives the garbage of the loads back to the system within 80 s.
  await sleep(1_000 * SIZE.restSeconds);
  const began = systems.map((system) => ({ system, beforeUs: usageOf(system).processorUs }));
  await sleep(1_000 * SIZE.restSeconds);
  return Promise.all(
    began.map(async ({ system, beforeUs }) => {
      const processorMsPerSecond = (usageOf(system).processorUs - beforeUs) / 1_000 / SIZE.restSeconds;
      const footprint = footprintOf(system.processes[0] as Member);
      const { firstDay, later } = await system.storedBytes();
      const ofRecord = { firstDayBytes: firstDay / records, laterBytes: later / records };
      return { name: system.name, processorMsPerSecond, ...footprint, ...ofRecord };
    }),
  );
}

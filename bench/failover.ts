import { connect, type Starling, StarlingError } from "../src/client/index.ts";
import { type Figure, machineLine, markdownTable, percentile, type Report, rounded } from "./machine.ts";
import { answers, sleep } from "./member.ts";
import { atRate } from "./open-loop.ts";
import { planOf, progress, UsageError } from "./plan.ts";
import { BUCKET } from "./starling.ts";
import { checkNoneMissing } from "./wan/checks.ts";
import { valueFor } from "./wan/client.ts";
import { type Deployment, urlsFrom } from "./wan/deployment.ts";
import { cutOff, type Fault, killed } from "./wan/faults.ts";
import { CENTRE, EDGE, REGIONS } from "./wan/geography.ts";
import { DelayingProxy } from "./wan/proxy.ts";
import { starlingAcrossRegions } from "./wan/starling.ts";
import { newKey } from "./workloads.ts";

// Question: what share of the client library's requests succeed through a rolling restart, a kill -9 and a network partition?
// Peer: none. The three regions and their network are those of the benchmark `wan`.
// Run: npm run -s bench -- failover

const SIZE = planOf("failover").sizes;
/** The clients start this long before a fault, so that the fault meets requests in progress. */
const LEAD_MS = 1_000;
const READY_MS = 60_000;
/** The options of the library, by their names in the report. */
const MODES = { default: {}, evenIfOlder: { evenIfOlder: true } };

interface Outcome {
  /** "older" is a read that succeeded without the client's own write, as `evenIfOlder` allows. */
  readonly result: "ok" | "older" | "failed";
  readonly dueMs: number;
  readonly endedMs: number;
}

interface Row {
  readonly fault: string;
  readonly mode: string;
  readonly outcomes: readonly Outcome[];
}

/** Alternates between writing a new key and reading the last key that was acknowledged. */
class Client {
  readonly mode: string;
  readonly acknowledged: string[] = [];
  readonly #db: Starling;

  constructor(mode: string, db: Starling) {
    this.mode = mode;
    this.#db = db;
  }

  async send(n: number, dueMs: number): Promise<Outcome> {
    const last = this.acknowledged.at(-1);
    const result = await (n % 2 === 0 || last === undefined ? this.#write() : this.#read(last)).catch((error) => {
      if (error instanceof StarlingError) return "failed" as const;
      throw error;
    });
    return { result, dueMs, endedMs: performance.now() };
  }

  async #write(): Promise<"ok"> {
    const key = newKey();
    await this.#db
      .bucket(BUCKET)
      .at(key)
      .set(JSON.parse(valueFor(key)));
    this.acknowledged.push(key);
    return "ok";
  }

  async #read(key: string): Promise<"ok" | "older"> {
    return (await this.#db.bucket(BUCKET).at(key).get()) === undefined ? "older" : "ok";
  }
}

export async function run(): Promise<Report> {
  if (process.platform !== "linux") throw new UsageError("this benchmark needs Linux");
  progress("starting three regions");
  const proxy = new DelayingProxy();
  const deploy = starlingAcrossRegions(SIZE.warmUp);
  const rows = await deploy(proxy, (deployment) => measure(proxy, deployment)).finally(() => proxy.close());
  return {
    bench: "failover",
    question: "what share of the client library's requests succeed through restarts, a crash and a network partition?",
    machine: machineLine(),
    peers: [],
    setup:
      `Each client sent ${SIZE.perSecond} requests a second. ` +
      `The node stayed down, and the region stayed cut off, for ${SIZE.seconds} s and until the last request had ended.`,
    table: markdownTable(
      ["fault", "options", ...figuresOf([]).map(({ name }) => name)],
      rows.map(({ fault, mode, outcomes }) => [
        fault,
        mode,
        ...figuresOf(outcomes).map(({ value, unit }) => `${rounded(value)} ${unit}`.trim()),
      ]),
    ),
    figures: rows.flatMap(({ fault, mode, outcomes }) =>
      figuresOf(outcomes).map((figure) => ({ ...figure, name: `${fault}, ${mode}: ${figure.name}` })),
    ),
  };
}

async function measure(proxy: DelayingProxy, deployment: Deployment): Promise<Row[]> {
  const clients: Client[] = [];
  for (const region of REGIONS) {
    const nodes = [...(await urlsFrom(region, proxy, deployment)).values()].map((url) => new URL(url).origin);
    for (const [mode, options] of Object.entries(MODES)) clients.push(new Client(mode, connect({ nodes, ...options })));
  }
  const lasting = (fault: Fault) => async (): Promise<() => void> => {
    const end = await fault.begin(proxy, deployment);
    await sleep(1_000 * SIZE.seconds);
    return end;
  };
  const faults = {
    "rolling restart": () => restartInTurn(deployment).then(() => () => {}),
    "kill -9": lasting(killed(CENTRE)),
    "network partition": lasting(cutOff(EDGE)),
  };
  const rows: Row[] = [];
  await deployment.settle();
  for (const [fault, strike] of Object.entries(faults)) {
    progress(fault);
    const outcomes = await during(strike, clients);
    for (const mode of Object.keys(MODES))
      rows.push({ fault, mode, outcomes: outcomes.filter((_, i) => clients[i]?.mode === mode).flat() });
    await deployment.settle();
  }
  progress("looking for each acknowledged write at each node");
  await checkNoneMissing(
    deployment,
    clients.flatMap(({ acknowledged }) => acknowledged),
  );
  return rows;
}

async function restartInTurn({ servers }: Deployment): Promise<void> {
  for (const server of servers) {
    await server.stop();
    server.startAgain();
    await answers(`${server.url}/health/ready`, READY_MS);
    await sleep((1_000 * SIZE.seconds) / servers.length);
  }
}

/** Returns each client's requests that met the fault. The fault ends after the last request, so no request can wait it out.
 *  @param strike resolves with the function that ends the fault */
async function during(strike: () => Promise<() => void>, clients: readonly Client[]): Promise<Outcome[][]> {
  let isOver = false;
  const beganMs = performance.now() + LEAD_MS;
  const struck = sleep(LEAD_MS)
    .then(strike)
    .finally(() => {
      isOver = true;
    });
  const loads = clients.map((client) =>
    atRate(
      SIZE.perSecond,
      () => isOver,
      (n, dueMs) => client.send(n, dueMs),
    ),
  );
  const [end, outcomes] = await Promise.all([struck, Promise.all(loads)]);
  end();
  return outcomes.map((own) => own.filter(({ endedMs }) => endedMs >= beganMs));
}

function figuresOf(outcomes: readonly Outcome[]): Figure[] {
  const count = (wanted: Outcome["result"]): number => outcomes.filter(({ result }) => result === wanted).length;
  const ms = outcomes.map(({ dueMs, endedMs }) => endedMs - dueMs);
  // Rounded down, so that 100 % means that no request failed.
  const percent = Math.floor((1_000 * (outcomes.length - count("failed"))) / outcomes.length) / 10;
  return [
    { name: "succeeded", value: percent, unit: "%" },
    { name: "requests", value: outcomes.length, unit: "" },
    { name: "failed", value: count("failed"), unit: "" },
    { name: "stale reads", value: count("older"), unit: "" },
    { name: "longest request", value: percentile(ms, 1), unit: "ms" },
  ];
}

import { execFile, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { ClientLoops } from "./client-loops.ts";
import { peakBytesOf } from "./cost.ts";
import { REGION, settle } from "./home-cluster.ts";
import { type Figure, machineLine, percentile, type Report } from "./machine.ts";
import { answers, cpuSecondsOf, Member, sleep, somePort, until } from "./member.ts";
import { type BenchNode, importStored, MAIN, sumOf, withNodes } from "./nodes.ts";
import { planOf, progress, UsageError } from "./plan.ts";
import { BUCKET, putNewKeys, type StarlingClient } from "./starling.ts";
import { newKey, newValue, Session } from "./workloads.ts";

// Question: how long does a new node take to copy all records of a large node, and what do that node's clients notice?
// Peer: none. The old node's log no longer has the records. The new node joins with a token, as docs/operate/cluster.md says.
// Run: npm run -s bench -- join [--records 10000000 | --data DIRECTORY]   (needs three times the data in TMPDIR)
// `--data` names the data directory of a stopped node, whose cluster has the id and the salt of nodes.ts. It is only read.

const PLAN = planOf("join");
const SIZE = PLAN.sizes;
const WRITERS = 4;
const WRITE_EVERY_MS = 40;
const LOOK_MS = 500;
const WAIT_MS = 3 * 3_600_000;
/** A key that is written before the new node starts. */
const WITNESS = "witness";

export async function run(): Promise<Report> {
  const [store] = PLAN.texts("data").map((dir) => join(dir, "data.db"));
  if (store && !existsSync(store)) throw new UsageError(`--data takes a data directory, but there is no ${store}`);
  let settings: string[] = [];
  const measure = async (nodes: readonly BenchNode[]): Promise<Figure[]> => {
    const old = nodes[0] as BenchNode;
    const restart = async (...flags: string[]): Promise<void> => {
      settings = flags;
      await old.stop();
      old.startAgain();
      await answers(`${old.url}/health/ready`, WAIT_MS);
    };
    if (!store) {
      await importStored(old, BUCKET, SIZE.records);
      progress("cutting the log");
      await restart("--replication.history", "2s");
      await until("the log is cut", async () => (await sumOf([old], "starling_log_bytes")) === 0, WAIT_MS);
      await restart();
    }
    return copyFrom(old);
  };
  progress("starting the old node");
  return {
    bench: "join",
    question: "how long does a new node take to copy all records, and what do clients notice?",
    machine: machineLine(),
    peers: [],
    method: [`${WRITERS} clients each write a new key to the old node every ${WRITE_EVERY_MS} ms, one at a time`],
    figures: await withNodes(["old"], measure, { region: REGION, settings: () => settings, ...(store && { store }) }),
  };
}

async function copyFrom(old: BenchNode): Promise<Figure[]> {
  const records = await sumOf([old], "starling_records");
  progress(`warming up with ${SIZE.warmUp} writes`);
  await new Session().put(old.url, BUCKET, WITNESS);
  await putNewKeys(old, SIZE.warmUp);
  const fresh = await startNew(old);
  const [startedMs, oldSeconds] = [performance.now(), cpuSecondsOf(old)];
  const writers = new Writers(old.url);
  try {
    await untilReady(fresh).finally(() => writers.stop());
    const readySeconds = (performance.now() - startedMs) / 1_000;
    await settle([old, fresh]);
    const equalSeconds = (performance.now() - startedMs) / 1_000;
    const { latenciesMs, failures } = writers;
    const expected = records + 1 + SIZE.warmUp + latenciesMs.length;
    const held = await sumOf([fresh], "starling_records");
    // A write that failed may have been stored.
    if (held < expected || held > expected + failures) throw new Error(`it has ${held} records, not ${expected}`);
    return [
      { name: "records copied in a minute", value: 1_000 * Math.round((0.06 * records) / equalSeconds), unit: "" },
      { name: "time until the new node is ready", value: readySeconds, unit: "s" },
      { name: "time until both nodes have all records, and equal digests", value: equalSeconds, unit: "s" },
      { name: "records of the old node", value: records, unit: "" },
      { name: "writes meanwhile", value: latenciesMs.length, unit: "" },
      { name: "writes that failed", value: failures, unit: "", aim: { atMost: 0 } },
      { name: "a write meanwhile, p50", value: percentile(latenciesMs, 0.5), unit: "ms" },
      { name: "a write meanwhile, p99", value: percentile(latenciesMs, 0.99), unit: "ms" },
      { name: "the longest write meanwhile", value: percentile(latenciesMs, 1), unit: "ms" },
      { name: "old node: CPU time", value: cpuSecondsOf(old) - oldSeconds, unit: "s" },
      { name: "new node: CPU time", value: cpuSecondsOf(fresh), unit: "s" },
      { name: "old node: peak memory", value: peakBytesOf(old) / 1e6, unit: "MB" },
      { name: "new node: peak memory", value: peakBytesOf(fresh) / 1e6, unit: "MB" },
    ];
  } finally {
    await fresh.stop();
  }
}

async function startNew(old: BenchNode): Promise<Member> {
  const port = somePort(25_000);
  const flags = Object.entries({
    "node.id": "new",
    "node.region": REGION,
    "node.data_dir": join(dirname(old.dataDir), "new"),
    "client.bind": `127.0.0.1:${port}`,
    "gossip.bind": `127.0.0.1:${port + 1}`,
    "gossip.label": "bench",
    "peer.bind": `127.0.0.1:${port + 2}`,
    "log.level": "warn",
  }).flatMap(([setting, value]) => [`--${setting}`, value]);
  const starling = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)(process.execPath, [MAIN, ...args])).stdout.trim();
  await starling("join", old.url, "--token", await starling("token", "create", "--join", "--node", old.url), ...flags);
  return new Member("new", `http://127.0.0.1:${port}`, () =>
    spawn(process.execPath, [MAIN, "node", ...flags], { stdio: ["ignore", "ignore", "inherit"] }),
  );
}

/** Throws if the node says meanwhile that a record isn't there. */
async function untilReady({ url }: Member): Promise<void> {
  progress("the new node copies");
  await answers(`${url}/health/live`, 60_000);
  let toldMs = performance.now();
  const isReady = async (): Promise<boolean> => {
    await sleep(LOOK_MS);
    const read = await fetch(`${url}/v1/kv/${BUCKET}/${WITNESS}`);
    await read.arrayBuffer();
    if (read.status === 404) throw new Error("the new node responded with 404 for a record that exists");
    const health = await fetch(`${url}/health/ready`);
    const text = await health.text();
    if (performance.now() - toldMs > 20_000) {
      toldMs = performance.now();
      progress(`the new node says: ${text.trim()}`);
    }
    return health.ok;
  };
  await until("the new node is ready", isReady, WAIT_MS);
}

/** Clients that write new keys until they are stopped. */
class Writers {
  readonly latenciesMs: number[] = [];
  failures = 0;
  readonly #loops: ClientLoops;

  constructor(url: string) {
    this.#loops = new ClientLoops(
      Array.from({ length: WRITERS }, () => url),
      (client) => this.#write(client),
      (error) => this.#fail(error),
    );
  }

  stop(): Promise<void> {
    return this.#loops.stop();
  }

  async #write(client: StarlingClient): Promise<void> {
    const sentMs = performance.now();
    await client.put(newKey(), newValue());
    this.latenciesMs.push(performance.now() - sentMs);
    await sleep(Math.max(0, sentMs + WRITE_EVERY_MS - performance.now()));
  }

  async #fail(error: unknown): Promise<void> {
    this.failures += 1;
    progress(`a write failed: ${error}`);
    await sleep(LOOK_MS);
  }
}

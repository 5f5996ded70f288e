import { execFile, spawn } from "node:child_process";
import { randomFillSync } from "node:crypto";
import { mkdirSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import sqlite3 from "sqlite3";
import { NODE_FLAGS } from "../src/cli/demo/dev-cluster.ts";
import { type Figure, machineLine, type Report } from "./machine.ts";
import { answers, Member, sleep, somePort, until } from "./member.ts";
import { residentBytesOf } from "./memory.ts";
import { planOf, progress } from "./plan.ts";
import { Way } from "./way.ts";

// Question: does a node join a cluster of 60 GiB with little memory, whatever interrupts it, and is no more sent than there is?
// Peer: the size of the data. Three processes on loopback; the data and the pieces in which copies come are both as many times
// smaller than 60 GiB. The logs are cut before the third node comes. Its busiest connection is reset when a third has come, and it
// is killed (SIGKILL) when two thirds have.
// Run: npm run -s bench -- join [--mib 2048] [--quick]   (needs three times the data on the disk)

const SIZE = planOf("join").sizes;
const STANDS_FOR_MIB = 60 * 1024;
const VALUE_BYTES = 32 * 1024;
const WRITERS = 16;
const LOOK_MS = 250;
const JOIN_MS = 3 * 3_600_000;
const STARLING = fileURLToPath(new URL("join-node.js", import.meta.url));

interface Joiner extends Member {
  readonly way: Way;
  readonly dataDir: string;
  readonly gossip: string;
  readonly flags: readonly string[];
}

export async function run(): Promise<Report> {
  const { mib } = SIZE;
  const records = Math.ceil((mib * 2 ** 20) / VALUE_BYTES);
  const dir = mkdtempSync(join(tmpdir(), "starling-bench-join-"));
  const cluster = new Cluster(dir, STANDS_FOR_MIB / mib);
  try {
    progress(`writing ${mib} MiB to two nodes`);
    const eu = await cluster.start("eu", null);
    const us = await cluster.start("us", eu);
    await Promise.all([eu, us].map(({ url }) => answers(`${url}/health/ready`, 60_000)));
    await load(eu, records);
    await until("both have all", async () => (await areEqual([eu, us])) !== null, 600_000);
    progress("cutting the logs");
    await cluster.cutLogs();
    progress("the third node joins");
    const seen = await watchJoin(cluster, [eu, us], records);
    return {
      bench: "join",
      question: "does a node join with little memory, whatever interrupts it, and is no more sent than there is?",
      machine: machineLine(),
      peers: ["the size of the data"],
      method: [
        `${records} random values of ${VALUE_BYTES / 1024} KiB; one reset of the busiest connection, one SIGKILL`,
        ...seen.said.map((line) => `it said: ${line}`),
      ],
      figures: seen.figures,
    };
  } finally {
    await cluster.stop();
    rmSync(dir, { recursive: true, force: true });
  }
}

/** Nodes as an operator starts them: the first founds the cluster, the others join it. */
class Cluster {
  readonly #dir: string;
  readonly #scale: number;
  readonly #base = somePort(20_000);
  readonly #members: Joiner[] = [];
  /** Each cut reads all data before: it would slow the loading. */
  #history = "24h";

  constructor(dir: string, scale: number) {
    this.#dir = dir;
    this.#scale = scale;
  }

  async start(name: string, member: Joiner | null): Promise<Joiner> {
    const port = this.#base + 10 * this.#members.length;
    const at = (i: number): string => `127.0.0.1:${port + i}`;
    const dataDir = join(this.#dir, name);
    mkdirSync(dataDir);
    const flags = Object.entries({
      "node.id": name,
      "node.region": name,
      "node.data_dir": dataDir,
      "client.bind": at(1),
      "gossip.bind": at(2),
      "peer.bind": at(3),
      "peer.advertise": at(4),
      "replication.log_max_bytes": "64GiB",
      "log.level": "warn",
    }).flatMap(([setting, value]) => [`--${setting}`, value]);
    if (member) {
      const secret = await starling("token", "create", "--join", "--node", member.url);
      await starling("join", member.url, "--token", secret, ...flags);
    }
    const way = await Way.open(port + 4, port + 3);
    const log = openSync(join(this.#dir, `${name}.log`), "a");
    const env = { ...process.env, BENCH_SCALE: `${this.#scale}` };
    const node = new Member(name, `http://${at(1)}`, () =>
      spawn(process.execPath, [...NODE_FLAGS, STARLING, "node", ...flags, "--replication.history", this.#history], {
        stdio: ["ignore", log, log],
        env,
      }),
    );
    const joiner = Object.assign(node, { way, dataDir, gossip: at(2), flags });
    this.#members.push(joiner);
    await answers(`${node.url}/health/live`);
    return joiner;
  }

  async cutLogs(): Promise<void> {
    this.#history = "10s";
    for (const member of this.#members) {
      await member.stop();
      member.startAgain();
      await answers(`${member.url}/health/ready`, 300_000);
    }
    const rows = async (): Promise<number[]> => Promise.all(this.#members.map(logRows));
    await until("the logs are cut", async () => (await rows()).every((left) => left === 0), 1_800_000);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#members.map((member) => member.stop()));
    for (const { way } of this.#members) way.close();
  }
}

async function starling(...args: readonly string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(process.execPath, [STARLING, ...args]);
  return stdout.trim();
}

async function load({ url }: Member, records: number): Promise<void> {
  let next = 0;
  const writer = async (): Promise<void> => {
    const value = new Uint8Array(VALUE_BYTES);
    for (let i = next++; i < records; i = next++) {
      const headers = { "content-type": "application/octet-stream" };
      const response = await fetch(keyUrl(url, i), { method: "PUT", headers, body: randomFillSync(value) });
      if (!response.ok) throw new Error(`PUT: ${response.status} ${await response.text()}`);
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

const keyUrl = (url: string, i: number): string => `${url}/v1/kv/join/k${i}`;

/** How many records all have, where all have the same. */
async function areEqual(nodes: readonly Member[]): Promise<number | null> {
  const states = await Promise.all(
    nodes.map(async ({ url }) => {
      const response = await fetch(`${url}/cluster/sync/status`);
      return (await response.json()) as { digest: string; records: number };
    }),
  );
  return new Set(states.map(({ digest }) => digest)).size === 1 ? (states[0]?.records ?? null) : null;
}

/** Of a living node's log. */
async function logRows({ dataDir }: Joiner): Promise<number> {
  const db = new sqlite3.Database(join(dataDir, "data.db"), sqlite3.OPEN_READONLY);
  try {
    return await new Promise((resolve, reject) =>
      db.get("SELECT count(*) AS rows FROM log", (error: Error | null, row: { rows: number }) =>
        error ? reject(error) : resolve(row.rows),
      ),
    );
  } finally {
    db.close();
  }
}

// ---- while it joins

async function watchJoin(
  cluster: Cluster,
  owners: readonly Joiner[],
  records: number,
): Promise<{ said: string[]; figures: Figure[] }> {
  const dataBytes = records * VALUE_BYTES;
  const sent = (): number => owners.reduce((sum, { way }) => sum + way.answeredBytes, 0);
  const sentBefore = sent();
  const share = (): number => (sent() - sentBefore) / dataBytes;
  const startedMs = performance.now();
  const ap = await cluster.start("ap", owners[0] ?? null);
  const memory = new Memory([...owners, ap]);
  const said: string[] = [];
  const interruptions = [
    { at: 1 / 3, run: async () => (owners as [Joiner, Joiner])[0].way.resetBusiest() },
    {
      at: 2 / 3,
      run: async () => {
        await ap.kill();
        ap.startAgain();
        await answers(`${ap.url}/health/live`);
      },
    },
  ];
  await until(
    "it has joined",
    async () => {
      memory.look(share());
      const isReady = await look(ap, records, said);
      if (share() >= (interruptions[0]?.at ?? Number.POSITIVE_INFINITY)) {
        said.push(`(interrupted at ${Math.round(100 * share())} % of the bytes)`);
        await interruptions.shift()?.run();
      }
      if (!isReady) await sleep(LOOK_MS);
      return isReady;
    },
    JOIN_MS,
  );
  const seconds = (performance.now() - startedMs) / 1_000;
  const travelled = sent() - sentBefore;
  if (interruptions.length > 0) throw new Error("it was ready before it was interrupted twice");
  await until("all three are equal", async () => (await areEqual([...owners, ap])) === records);
  return {
    said: thinned(said),
    figures: [
      { name: "data", value: dataBytes / 2 ** 30, unit: "GiB" },
      { name: "from its start until it was ready", value: seconds, unit: "s" },
      { name: "what travelled, beside the data", value: travelled / dataBytes, unit: "×", aim: { atMost: 1.2 } },
      ...memory.figures(),
      { name: "nodes with equal digests, and all records", value: 3, unit: "of 3" },
    ],
  };
}

/** What a balancer and a client see of it. Throws when it says that a record isn't there. */
async function look({ url }: Member, records: number, said: string[]): Promise<boolean> {
  const read = await fetch(keyUrl(url, Math.floor(Math.random() * records)));
  await read.arrayBuffer();
  if (read.status === 404) throw new Error("it answered 404 for a record that is there");
  const response = await fetch(`${url}/health/ready`);
  const text = await response.text();
  if (said.at(-1) !== text) said.push(text);
  return response.ok;
}

/** A line for each tenth of them. */
function thinned(lines: readonly string[]): string[] {
  const every = Math.ceil(lines.length / 12);
  return lines.filter((line, i) => i % every === 0 || line.startsWith("(") || i === lines.length - 1);
}

/** Resident memory of processes, over the time that it takes. */
class Memory {
  readonly #members: readonly Member[];
  readonly #looks: { readonly name: string; readonly share: number; readonly mib: number }[] = [];

  constructor(members: readonly Member[]) {
    this.#members = members;
  }

  look(share: number): void {
    for (const member of this.#members)
      this.#looks.push({ name: member.name, share, mib: residentBytesOf(member) / 2 ** 20 });
  }

  figures(): Figure[] {
    return this.#members.flatMap(({ name }) => {
      const looks = this.#looks.filter((one) => one.name === name);
      const highest = (from: number, to: number): number =>
        Math.max(...looks.filter(({ share }) => share >= from && share < to).map(({ mib }) => mib));
      return [
        { name: `${name}: highest memory`, value: highest(0, 9), unit: "MiB" },
        { name: `${name}: growth since it began`, value: highest(0, 9) - (looks[0]?.mib ?? 0), unit: "MiB" },
        {
          name: `${name}: highest after a half, less that before`,
          value: highest(0.5, 9) - highest(0, 0.5),
          unit: "MiB",
          aim: { atMost: 64 },
        },
      ];
    });
  }
}

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Counter, connect, type Register } from "../../src/client/index.ts";
import { json, RealCluster, until } from "./cluster.ts";
import { starlingWith } from "./command.ts";
import { pause } from "./faults.ts";
import { leanFetch } from "./lean-fetch.ts";

// A home gets more shards while clients write at a fixed rate. In the end it has exactly what their ledger says.

/** Writes a second. E2E_RESHARD_RATE=500 is the full run, with three nodes and E2E_RESHARD_COPIES copies. */
const RATE = Number(process.env.E2E_RESHARD_RATE ?? 20);
const IS_FULL = process.env.E2E_RESHARD_RATE !== undefined;
const COPIES = Number(process.env.E2E_RESHARD_COPIES ?? (IS_FULL ? 2 : 1));
const NODES = ["eu1", "eu2", "eu3"].slice(0, IS_FULL ? 3 : 2);
/** Nodes reach their speed only once V8 has compiled their code. */
const [WARM_UP_MS, BEFORE_MS, AFTER_MS] = IS_FULL ? [50_000, 10_000, 10_000] : [0, 1_000, 500];
const [FROM, TO] = IS_FULL ? [4, 16] : [1, 2];
const WITHIN_MS = 100_000;
const BUCKETS = ["eu-orders", "eu-people"];
/** Each writer waits for its answers, so few writers would slow down with the nodes. */
const WRITERS = IS_FULL ? RATE : 2;

type Records = { readonly [key: `count/${string}`]: Counter; readonly [key: `item/${string}`]: Register<number> };

let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.make(NODES, { secured: false, regionOf: () => "eu" });
  await cluster.startAll();
  await cluster.founded();
});
afterAll(() => cluster?.stopAll());

const ask = (path: string, node = "eu1", init?: RequestInit): Promise<Response> =>
  fetch(cluster.node(node).url + path, init);

async function starling(line: string): Promise<string> {
  const env = { STARLING_NODE: cluster.node("eu1").url };
  const { code, stdout, stderr } = await starlingWith(env, line.split(" "), WITHIN_MS);
  expect(code, stderr).toBe(0);
  return stdout;
}

/** A write that fails, after the library's own repetitions, fails the test. So the ledger has no write in doubt. */
class Load {
  readonly ledger = new Map<string, number>();
  readonly startedMs = performance.now();
  readonly #client = connect({ nodes: cluster.nodes.map(({ url }) => url), timeoutMs: 30_000, fetch: leanFetch });
  isOver = false;
  writes = 0;
  longestMs = 0;

  /** A writer that was held up catches up with its schedule. */
  async write(id: number): Promise<void> {
    const name = BUCKETS[id % BUCKETS.length] ?? "";
    const bucket = this.#client.withSession().bucket<Records>(name);
    for (let n = 0; !this.isOver; n++) {
      await pause(Math.max(0, this.startedMs + (1_000 * (n * WRITERS + id)) / RATE - performance.now()));
      const [item, count] = [`item/${id}-${Math.floor(n / 3)}`, `count/${n % 50}`] as const;
      const sentMs = performance.now();
      if (n % 3 === 1) {
        await bucket.at(count).edit((value) => value.increment());
        this.ledger.set(`${name} ${count}`, (this.ledger.get(`${name} ${count}`) ?? 0) + 1);
      } else if (n % 12 === 2) {
        await bucket.at(item).delete();
        this.ledger.delete(`${name} ${item}`);
      } else {
        await bucket.at(item).set(n);
        this.ledger.set(`${name} ${item}`, n);
      }
      this.writes += 1;
      this.longestMs = Math.max(this.longestMs, performance.now() - sentMs);
    }
  }

  /** Says how long the work took, and at what rate clients wrote meanwhile. */
  async during(work: Promise<unknown>): Promise<string> {
    const [writes, fromMs] = [this.writes, performance.now()];
    await work;
    const seconds = (performance.now() - fromMs) / 1_000;
    return `${Math.round((this.writes - writes) / seconds)} writes/s for ${seconds.toFixed(1)} s`;
  }
}

/** The full run says what it waits for: on a machine that can't take the rate, the last round of a move is too slow. */
async function resharded(load: Load): Promise<void> {
  if (!IS_FULL) return expect(starling(`home set eu --shards ${TO}`)).resolves.toContain(`in ${TO} shards`);
  await starling(`home set eu --shards ${TO} --no-wait`);
  const hasEnded = async (): Promise<boolean> => {
    const rate = await load.during(pause(2_000));
    const { resharding } = (await (await ask("/cluster/homes/eu")).json()) as {
      resharding?: { waitsFor: string | null };
    };
    if (resharding?.waitsFor) console.log(`${rate}; waits: ${resharding.waitsFor}`);
    return !resharding;
  };
  await until("the resharding has ended", hasEnded, WITHIN_MS);
}

async function stored(node: string): Promise<Record<string, unknown>> {
  const lines = (await (await ask("/v1/export", node)).text()).trim().split("\n");
  const records = lines.map((line) => JSON.parse(line)).filter(({ key }) => key !== undefined);
  return Object.fromEntries(records.map(({ bucket, key, value, conflict }) => [`${bucket} ${key}`, conflict ?? value]));
}

test(`a home goes from ${FROM} to ${TO} shards at ${RATE} writes a second`, { timeout: 3 * WITHIN_MS }, async () => {
  await starling(`home set eu --buckets eu- --regions eu=${COPIES} --shards ${FROM}`);
  const table = json("PUT", { bucket: "eu-people", columns: [{ name: "n", type: "integer", path: [] }] });
  if (!IS_FULL) expect((await ask("/v1/tables/people", "eu1", table)).ok).toBe(true);
  const load = new Load();
  const writing = Promise.all(Array.from({ length: WRITERS }, (_, id) => load.write(id)));
  const reshard = async (): Promise<string> => {
    await pause(WARM_UP_MS);
    const before = await load.during(pause(BEFORE_MS));
    const during = await load.during(resharded(load));
    return `before: ${before}; resharding: ${during}; after: ${await load.during(pause(AFTER_MS))}`;
  };
  const rates = await Promise.race([writing, reshard()]).finally(() => {
    load.isOver = true;
  });
  await writing;
  console.log(`${rates}; ${load.writes} writes in all, of which the longest took ${Math.round(load.longestMs)} ms`);

  const holders = async (): Promise<string[]> => {
    const home = (await (await ask("/cluster/homes/eu")).json()) as { holders: { holds: string[] }[] };
    return home.holders.map(({ holds }) => holds.join());
  };
  expect(await holders()).toHaveLength(TO);
  if (!IS_FULL) {
    const people = [...load.ledger].reduce((sum, [key, n]) => sum + (key.startsWith("eu-people") ? n : 0), 0);
    const query = json("POST", { sql: "SELECT sum(n) FROM people" });
    await expect
      .poll(async () => (await ask("/v1/query", "eu1", query)).json(), { timeout: 30_000 })
      .toMatchObject({ rows: [[people]] });
    const index = (await holders()).indexOf("eu1");
    await starling(`rebalance move eu.${index} --to eu2`);
    await until("the shard has moved", async () => (await holders())[index] === "eu2", 30_000);
  }
  for (const node of NODES)
    await expect
      .poll(() => stored(node), { timeout: 30_000, interval: 1_000 })
      .toEqual(Object.fromEntries(load.ledger));
});

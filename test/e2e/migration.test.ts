import { afterAll, beforeAll, expect, test } from "vitest";
import WebSocket from "ws";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { type Counter, connect, type Register } from "../../src/client/index.ts";
import { json, RealCluster, until } from "./cluster.ts";
import { type Ended, starlingWith } from "./command.ts";
import { pause } from "./faults.ts";

// A bucket moves from `everywhere` into a home while clients count, write and edit. The mover is killed once.

/** E2E_MOVED=1000000 is the acceptance run. */
const RECORDS = Number(process.env.E2E_MOVED ?? 1_000);
/** With E2E_MOVED_COPIES=1, the cluster has two nodes, and the killed mover itself goes on. That takes a third less processor time. */
const INSIDE = ["eu1", "eu2"].slice(0, Number(process.env.E2E_MOVED_COPIES ?? 2));
const WITHIN_MS = 60_000 + 2 * RECORDS;
const WRITERS = process.env.E2E_MOVED ? 4 : 2;
/** The clients' pauses. They are longer in a large run, where the move needs the CPU. */
const REST_MS = RECORDS > 100_000 ? { write: 250, type: 500 } : { write: 150, type: 300 };
const COUNTERS = 4;
const IMPORT_LINES = 10_000;

type Orders = { readonly [key: `count/${string}`]: Counter; readonly [key: `last/${string}`]: Register<number> };

let cluster: RealCluster;
const providers: WebsocketProvider[] = [];
const urlOf = (name: string): string => cluster.node(name).url;

const starling = (url: string, ...args: string[]): Promise<Ended> => starlingWith({ STARLING_NODE: url }, args, 20_000);
const post = async (path: string, body: unknown): Promise<boolean> =>
  (await fetch(urlOf("us") + path, json("POST", body))).ok;

beforeAll(async () => {
  cluster = await RealCluster.make([...INSIDE, "us"], { secured: false });
  await cluster.startAll();
  await cluster.founded();
});
afterAll(async () => {
  for (const provider of providers) provider.destroy();
  await cluster?.stopAll();
});

async function fill(): Promise<void> {
  for (let from = 0; from < RECORDS; from += IMPORT_LINES) {
    const lines = Array.from({ length: Math.min(IMPORT_LINES, RECORDS - from) }, (_, i) =>
      JSON.stringify({ bucket: "orders", key: `order/${from + i}`, value: { n: from + i } }),
    );
    const init = { method: "POST", headers: { "content-type": "application/x-ndjson" }, body: lines.join("\n") };
    const response = await fetch(`${urlOf("us")}/v1/import`, init);
    expect([response.status, await response.text()]).toEqual([200, expect.any(String)]);
  }
  await cluster.converged(WITHIN_MS);
}

class Load {
  isOver = false;
  counted = 0;
  longestMs = 0;
  readonly last = new Map<string, number>();
  typed = 0;

  async write(id: number): Promise<void> {
    const orders = connect({ nodes: [urlOf("us")], timeoutMs: 60_000 }).bucket<Orders>("orders");
    for (let n = 0; !this.isOver; n++) {
      await this.#timed(() => orders.at(`count/${n % COUNTERS}`).edit((count) => count.increment()));
      this.counted += 1;
      await this.#timed(() => orders.at(`last/${id}`).set(n));
      this.last.set(`last/${id}`, n);
      await pause(REST_MS.write);
    }
  }

  async #timed(write: () => Promise<unknown>): Promise<void> {
    const startedMs = performance.now();
    await write();
    this.longestMs = Math.max(this.longestMs, performance.now() - startedMs);
  }

  async type(node: string): Promise<void> {
    const doc = new Y.Doc();
    const options = { WebSocketPolyfill: WebSocket as unknown as typeof globalThis.WebSocket, disableBc: true };
    providers.push(new WebsocketProvider(`${urlOf(node).replace("http", "ws")}/v1/yjs/orders`, "plan", doc, options));
    for (; !this.isOver; await pause(REST_MS.type)) {
      doc.getText("text").insert(0, "x");
      this.typed += 1;
    }
  }
}

const shown = async <T>(node: string, path: string): Promise<T> => (await fetch(urlOf(node) + path)).json() as T;

interface Move {
  readonly state: string;
  readonly phase: string | null;
  readonly coordinator: string;
  readonly progress: { readonly done: number } | null;
}

let phaseSeen: Move["phase"] = null;

async function move(): Promise<Move> {
  const found = await shown<Move>("us", "/v1/buckets/orders/move");
  if (process.env.E2E_MOVED && found.phase !== phaseSeen)
    console.log(`${found.phase ?? found.state} at ${Math.round(process.uptime())} s`);
  phaseSeen = found.phase;
  return found;
}

test(`${RECORDS} records move under load, and the mover is killed`, { timeout: 5 * WITHIN_MS }, async () => {
  const home = { buckets: [], regions: Object.fromEntries(INSIDE.map((region) => [region, 1])), shards: 2 };
  expect((await fetch(`${urlOf("us")}/cluster/homes/eu`, json("PUT", home))).status).toBe(200);
  await fill();
  const load = new Load();
  const work = Promise.all([
    ...Array.from({ length: WRITERS }, (_, id) => load.write(id)),
    ...["us", "eu1"].map((node) => load.type(node)),
  ]);
  const startedMs = performance.now();
  const moveIt = async (): Promise<void> => {
    // A hold in another bucket keeps even a small move from ending before its mover is killed.
    expect(await post("/v1/ops/orders/stock", { ops: [{ op: "bound", value: 5, min: 0 }] })).toBe(true);
    expect(await post("/v1/holds/carts/ann?ttl=1h", { op: "take", counter: { bucket: "orders", key: "stock" } })).toBe(
      true,
    );
    expect((await starling(urlOf("us"), "move", "orders", "--to", "eu", "--no-wait")).code).toBe(0);
    await until("a part is copied", async () => ((await move()).progress?.done ?? 0) >= RECORDS / 4, WITHIN_MS);
    const { coordinator, phase } = await move();
    await cluster.kill(coordinator);
    expect(phase).toBe("copying");
    expect(await post("/v1/holds/carts/ann", { op: "giveBack" })).toBe(true);
    await cluster.start(coordinator);
    await until("the move is done", async () => (await move()).state === "done", WITHIN_MS);
  };
  await Promise.race([work, moveIt()]).finally(() => {
    load.isOver = true;
  });
  const movedMs = performance.now() - startedMs;
  await work;

  const isAllThere = async (node: string): Promise<boolean> => {
    const counts = Array.from({ length: COUNTERS }, (_, i) => shown<number>(node, `/v1/kv/orders/count/${i}`));
    const { text = "" } = await shown<{ text?: string }>(node, "/v1/kv/orders/plan");
    return (await Promise.all(counts)).reduce((a, b) => a + b) === load.counted && text.length === load.typed;
  };
  await until("sums and the document are exact", () => cluster.every(({ name }) => isAllThere(name)), 30_000);
  for (const [key, n] of load.last) expect(await shown("eu1", `/v1/kv/orders/${key}`)).toBe(n);
  const exported = (await (await fetch(`${urlOf(INSIDE.at(-1) ?? "")}/v1/export?bucket=orders`)).text())
    .trim()
    .split("\n");
  const orders = exported.map((line) => JSON.parse(line)).filter(({ key }) => key?.startsWith("order/"));
  expect(orders.filter(({ key, value, conflict }) => key === `order/${value.n}` && !conflict)).toHaveLength(RECORDS);
  expect(await shown("us", "/v1/kv/orders/stock")).toBe(5);
  const { partitions } = await shown<{ partitions: { records: number }[] }>("us", "/v1/partitions");
  expect(partitions.filter(({ records }) => records > 0)).toEqual([]);
  expect((await starling(urlOf("eu1"), "move", "status")).stdout).toContain("orders, everywhere to eu: done");
  console.log(
    `${RECORDS} records moved in ${Math.round(movedMs)} ms, with ${2 * load.counted} writes and ${load.typed} edits; the longest write took ${Math.round(load.longestMs)} ms`,
  );
});

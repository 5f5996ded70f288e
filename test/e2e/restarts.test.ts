import { afterAll, expect, test } from "vitest";
import { json, RealCluster, until } from "./cluster.ts";
import { pause } from "./faults.ts";
import { BUCKET, Ledger } from "./ledger.ts";
import { expectEqual } from "./ledger-judge.ts";

// One of five nodes is killed and restarted again and again while clients write. Another one is down for the middle half of that time.

/** E2E_RESTARTS=300 is the full size. */
const RESTARTS = Number(process.env.E2E_RESTARTS ?? 4);
const NAMES = ["killed", "away", "c", "d", "e"];
const STOCK = 1_000_000;
const ANSWER_MS = 10_000;

const ledger = new Ledger();
let cluster: RealCluster;
let requests = 0;

afterAll(() => cluster?.stopAll());

/** Sends a write, and retries it with the same idempotency key at the next node until one responds. */
async function write(nodes: readonly string[], method: string, path: string, body: unknown, headers = {}) {
  const init = json(method, body, { ...headers, "idempotency-key": `request-${requests++}` });
  for (let attempt = 0; ; attempt++) {
    const { url, name } = cluster.node(nodes[attempt % nodes.length] ?? "");
    const response = await fetch(`${url}${path}`, { ...init, signal: AbortSignal.timeout(ANSWER_MS) }).catch(
      () => null,
    );
    const text = await response?.text().catch(() => "");
    if (response?.ok) return response.headers;
    if (attempt >= 100 || (response && response.status < 500))
      throw new Error(`${method} ${path} at ${name}: ${response?.status} ${text}`);
    await pause(100);
  }
}

const ops = (nodes: readonly string[], key: string, op: object) =>
  write(nodes, "POST", `/v1/ops/${BUCKET}/${key}`, { ops: [op] });

async function read(node: string, path: string, headers = {}): Promise<{ text: string; headers: Headers }> {
  const response = await fetch(`${cluster.node(node).url}/v1/kv/${BUCKET}${path}`, { headers });
  const text = await response.text();
  expect(response.status, `GET ${path} at ${node}: ${text}`).toBe(200);
  return { text, headers: response.headers };
}

async function sell(nodes: readonly string[]): Promise<void> {
  await ops(nodes, "stock", { op: "take" });
  ledger.count("stock", -1);
  await ops(nodes, "sales", { op: "increment" });
  ledger.count("sales", 1);
}

/** What each run does. It leaves a sum in the counter, a share in the stock and an element in the set. */
async function writeInRun(run: number): Promise<void> {
  await sell(["killed"]);
  await ops(["killed"], "runs", { op: "add", elements: [`${run}`] });
  ledger.add("runs", `${run}`);
  await write(["killed"], "PUT", `/v1/kv/${BUCKET}/run-${run}`, "first");
  const session = (await read("killed", "?limit=100")).headers.get("starling-session");
  expect(session, `the session of a listing in run ${run}`).not.toBeNull();
  const seen = await read("c", `/run-${run}?r=session`, { "starling-session": session ?? "" });
  const context = { "starling-context": seen.headers.get("starling-context") ?? "" };
  await write(["d"], "PUT", `/v1/kv/${BUCKET}/run-${run}`, "second", context);
  ledger.set(`run-${run}`, "second");
  for (const key of ["runs", "sales", "stock"])
    expect((await read("killed", `/${key}`)).headers.has("starling-context"), `${key} in run ${run}`).toBe(true);
}

const isReady = (name: string) => async () => (await fetch(`${cluster.node(name).url}/health/ready`)).ok;

test("the ledger is exact, and sessions, contexts and bounded counters work throughout", {
  timeout: 120_000 + RESTARTS * 30_000,
}, async () => {
  cluster = await RealCluster.make(NAMES);
  await cluster.startAll();
  await cluster.founded();
  // With an idempotency key, the stock would be for sale only once all nodes know that all have it.
  const bound = json("POST", { ops: [{ op: "bound", value: STOCK, min: 0 }] });
  expect((await fetch(`${cluster.node("c").url}/v1/ops/${BUCKET}/stock?w=all`, bound)).status).toBeLessThan(300);
  ledger.count("stock", STOCK);
  let isOver = false;
  const clients = [
    ["killed", "c"],
    ["killed", "d"],
    ["away", "e"],
  ].map(async (nodes) => {
    for (; !isOver; await pause(300)) await sell(nodes);
  });
  const restartAll = async (): Promise<void> => {
    for (let run = 0; run < RESTARTS && !isOver; run++) {
      if (run === Math.floor(RESTARTS / 4)) await cluster.kill("away");
      if (run === Math.floor((3 * RESTARTS) / 4)) await cluster.start("away");
      await cluster.kill("killed");
      await cluster.start("killed");
      await until("the restarted node is ready", isReady("killed"), 60_000);
      await writeInRun(run);
    }
  };
  const end = (): void => {
    isOver = true;
  };
  await Promise.all([restartAll(), ...clients].map((work) => work.finally(end)));
  await cluster.converged();
  await expectEqual(cluster.nodes, ledger, []);
  console.log(`${RESTARTS} restarts, ${requests} writes`);
});

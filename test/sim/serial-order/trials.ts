import { ONE_NODE, withRedis } from "../../api/redis/cluster.ts";
import { type SimCluster, THREE_REGIONS } from "../cluster.ts";
import { founded } from "../homes.ts";
import { DEVICE_KEYS } from "../phone.ts";
import { BUCKET, type Clients, clientsAt, readOverHttp, readOverRedis, syncDevice } from "./clients.ts";
import type { Operation, Send, Start } from "./operations.ts";

// Applies thousands of lists of operations in one cluster, each to a key of its own: one after the other at a single
// node, or concurrently at several nodes.

export interface Trial {
  readonly start: Start;
  readonly operations: readonly Operation[];
  /** The last operation is prepared during the partition like the others, but reaches its node after the heal. */
  readonly isLastLate?: boolean;
}

export interface Outcome {
  /** The value and its TTL. */
  readonly result: string;
  /** Why operations were refused. */
  readonly refusals: readonly string[];
}

/** A trial while it runs. */
interface Running extends Trial {
  readonly key: string;
  readonly refusals: string[];
}

const REQUESTS_AT_ONCE = 128;
/** A node limits the documents that are in use at a time. */
const DOCUMENTS_AT_ONCE = 8;
/** Nodes fetch their shares of only a few dozen new bounded counters at a time, and can't sell in a partition without. */
const STOCKS_AT_ONCE = 32;
const SHARING_MS = 500;

async function forAll<T extends Trial>(items: readonly T[], work: (item: T) => Promise<unknown>): Promise<void> {
  const length = items.every(({ start }) => start.kind === "document") ? DOCUMENTS_AT_ONCE : REQUESTS_AT_ONCE;
  const rest = items.values();
  const worker = async (): Promise<void> => {
    for (let next = rest.next(); !next.done; next = rest.next()) await work(next.value);
  };
  await Promise.all(Array.from({ length }, worker));
}

const uses = ({ operations }: Trial, via: Operation["via"]): boolean => operations.some((one) => one.via === via);

const UNDER_SCHEMA = "s";
const SCHEMA = JSON.stringify({ type: "object", required: ["name"] });

async function setSchemas({ cluster, http }: Clients): Promise<void> {
  await founded(cluster);
  for (const prefix of [DEVICE_KEYS, "k"]) {
    const { status, text } = await http("PUT", `/v1/schemas/${BUCKET}?prefix=${prefix}${UNDER_SCHEMA}`, SCHEMA);
    if (status !== 200) throw new Error(`the schema can't be set: ${text}`);
  }
  await cluster.kernel.sleep(2_000);
}

/** Writes the starting records. Devices receive only the keys that they edit. */
async function begin(clients: Clients, trials: readonly Trial[]): Promise<Running[]> {
  if (trials.some(({ start }) => start.hasSchema)) await setSchemas(clients);
  const running = trials.map((trial, at) => ({
    ...trial,
    key: `${uses(trial, "device") ? DEVICE_KEYS : "k"}${trial.start.hasSchema ? UNDER_SCHEMA : ""}${at}`,
    refusals: [],
  }));
  const create = async ({ start, key }: Running): Promise<void> => {
    for (const write of start.writes) {
      const refusal = await (await write.prepare(clients, key))();
      if (refusal !== null) throw new Error(`${start.name} can't be created: ${refusal}`);
    }
  };
  const isStock = ({ start }: Trial): boolean => start.kind === "stock" && start.writes.length > 0;
  await forAll(
    running.filter((trial) => !isStock(trial)),
    create,
  );
  for (const stocks = running.filter(isStock); stocks.length > 0; await clients.cluster.kernel.sleep(SHARING_MS))
    await forAll(stocks.splice(0, STOCKS_AT_ONCE), create);
  return running;
}

/** Prepares each trial's operation at this position. Returns the function that sends them all. */
async function prepare(clients: Clients, trials: readonly Running[], position: number): Promise<() => Promise<void>> {
  const prepared: (Running & { readonly send: Send })[] = [];
  await forAll(trials, async (trial) => {
    const send = await trial.operations[position]?.prepare(clients, trial.key);
    if (send) prepared.push({ ...trial, send });
  });
  return async () => {
    await forAll(prepared, async ({ refusals, send }) => {
      const refusal = await send();
      if (refusal !== null) refusals.push(refusal);
    });
    await syncDevice(clients);
    const byKey = new Map(trials.map((trial) => [trial.key, trial]));
    for (const edit of clients.phone.copy.refused) {
      byKey.get(edit.key)?.refusals.push(`${edit.slug}: ${edit.detail}`);
      await edit.dismiss();
    }
  };
}

async function outcomesAt(clients: Clients, trials: readonly Running[]): Promise<Outcome[]> {
  const results = new Map<Running, string>();
  await forAll(trials, async (trial) => {
    const { key, start } = trial;
    const isRedis = start.kind === "number" || (uses(trial, "redis") && start.kind !== "document");
    const route = start.kind === "document" ? "documents" : "kv";
    const result = await (isRedis ? readOverRedis(clients, key) : readOverHttp(clients, key, route));
    results.set(trial, result);
  });
  return trials.map((trial) => ({ result: results.get(trial) ?? "", refusals: trial.refusals }));
}

const widthOf = (trials: readonly Trial[]): number => Math.max(1, ...trials.map(({ operations }) => operations.length));

/** The oracle. Each operation's author has seen the result of the one before. */
export async function inOrder(trials: readonly Trial[]): Promise<Outcome[]> {
  let outcomes: Outcome[] = [];
  const run = async (c: SimCluster): Promise<void> => {
    const clients = await clientsAt(c, "eu");
    const running = await begin(clients, trials);
    await syncDevice(clients);
    for (let position = 0; position < widthOf(trials); position++) await (await prepare(clients, running, position))();
    outcomes = await outcomesAt(clients, running);
    clients.phone.kill();
  };
  await withRedis(run, {}, ONE_NODE);
  return outcomes;
}

/** Each operation goes to another node, while no node reaches any other. By the clock, they happen in their order. */
export async function concurrently(trials: readonly Trial[], seed: number): Promise<Outcome[]> {
  let outcomes: Outcome[] = [];
  const run = async (c: SimCluster): Promise<void> => {
    const sides = await Promise.all(c.names.map((node, at) => clientsAt(c, node, at)));
    const lateSide = await clientsAt(c, c.names.at(-1) ?? "", sides.length);
    const [first = lateSide] = sides;
    const running = await begin(first, trials);
    await c.converged();
    for (const clients of [...sides, lateSide]) await syncDevice(clients);

    for (const region of c.regions) c.cutRegion(region);
    const late = running.filter(({ isLastLate }) => isLastLate);
    for (const [position, clients] of sides.entries()) {
      const now = position === sides.length - 1 ? running.filter(({ isLastLate }) => !isLastLate) : running;
      await (await prepare(clients, now, position))();
    }
    const sendLate = await prepare(lateSide, late, sides.length - 1);
    c.heal();
    await c.converged();
    await sendLate();
    await c.converged();

    outcomes = await outcomesAt(first, running);
    for (const { phone } of [...sides, lateSide]) phone.kill();
  };
  await withRedis(run, {}, { seed, nodes: THREE_REGIONS.slice(0, widthOf(trials)) });
  return outcomes;
}

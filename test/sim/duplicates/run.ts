import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { inCluster, startOne } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster, WholeImage } from "../cluster.ts";
import { founded } from "../homes.ts";
import { type Case, CREATOR, hasLoss, NAMES, type Request, type Schedule } from "./cases.ts";
import type { Event } from "./histories.ts";
import { posted, START, type Write } from "./subjects.ts";

// Runs the cases of one schedule over HTTP in one simulated cluster, each case on a key of its own.

/** A record as one node shows it. */
export interface Shown {
  /** Undefined if the record is absent. */
  readonly value?: unknown;
  /** The values of the places that are in conflict. */
  readonly siblings: readonly { readonly path?: readonly string[]; readonly value: unknown }[];
}

export interface Outcome {
  readonly one: Case;
  /** The responses that refused acceptances, by the indexes of these. */
  readonly refusals: Map<number, string>;
  /** For the acceptances that keep hidden values: the requests whose values their node hid, by the same indexes. */
  readonly hidden: Map<number, readonly unknown[]>;
  /** The record at each node, when all have synced. */
  readonly atRest: Shown[];
  /** The same after all TTLs have passed. Empty if no request has a TTL. */
  readonly afterExpiry: Shown[];
  /** The requests that were applied again when they were retried at the end. */
  readonly appliedAgain: string[];
  /** The nodes that sold more than the whole stock at the end. */
  readonly oversoldAt: string[];
}

interface Running extends Outcome {
  readonly key: string;
}

const REQUESTS_AT_ONCE = 256;
/** Nodes fetch their shares of only a few dozen new bounded counters at a time. */
const STOCKS_AT_ONCE = 32;
const SHARING_MS = 500;
const HOUR_MS = 3_600_000;
/** How long the logs keep an entry, if they are truncated. */
const HISTORY_MS = 1_000;
/** The time for writes that nodes make by themselves after a sync, such as the completion of a delete. */
const FOLLOW_UP_MS = 3_000;

async function forAll<T>(items: readonly T[], work: (item: T) => Promise<unknown>): Promise<void> {
  const rest = items.values();
  const worker = async (): Promise<void> => {
    for (let next = rest.next(); !next.done; next = rest.next()) await work(next.value);
  };
  await Promise.all(Array.from({ length: REQUESTS_AT_ONCE }, worker));
}

interface Response {
  readonly refusal: string | null;
  readonly isReplayed: boolean;
}

async function send(c: SimCluster, node: string, target: string, write: Write, id?: string): Promise<Response> {
  const { method, route, body, contentType = "application/json" } = write;
  const response = await c.request(node, {
    method,
    path: `/v1/${route}/b/${target}`,
    headers: { ...(id && { "idempotency-key": id }), ...(body !== undefined && { "content-type": contentType }) },
    ...(body !== undefined && { body: JSON.stringify(body) }),
  });
  const text = await response.text();
  return {
    refusal: response.status < 300 ? null : `${response.status} ${text}`,
    isReplayed: response.headers.has("idempotent-replayed"),
  };
}

function sendRequest(
  c: SimCluster,
  node: string,
  key: string,
  { name, operation, hasKey }: Request,
): Promise<Response> {
  const target = operation.hasTtl ? `${key}?ttl=1h` : key;
  return send(c, node, target, operation.write(name), hasKey ? `${key}-${name}` : undefined);
}

const isStock = ({ one }: Running): boolean => one.subject.type === "stock";

async function create(c: SimCluster, all: readonly Running[]): Promise<void> {
  const createOne = async ({ one, key }: Running): Promise<void> => {
    const { start } = one.subject;
    const refusal = start && (await send(c, CREATOR, key, start.write(START))).refusal;
    if (refusal) throw new Error(`${one.subject.name} can't be created: ${refusal}`);
  };
  const others = all.filter((running) => !isStock(running));
  await forAll(others, createOne);
  for (const stocks = all.filter(isStock); stocks.length > 0; await c.kernel.sleep(SHARING_MS))
    await forAll(stocks.splice(0, STOCKS_AT_ONCE), createOne);
  await c.converged();
}

function isolateAll(c: SimCluster): void {
  for (const region of c.regions) c.cutRegion(region);
}

/** Connects these nodes until they have the same data. */
async function sync(c: SimCluster, nodes: readonly string[], { truncatesLogs }: Schedule): Promise<void> {
  if (truncatesLogs) {
    await c.kernel.sleep(2 * HISTORY_MS);
    for (const node of NAMES) await c.replica(node).cutLog();
  }
  c.heal();
  for (const node of NAMES) if (!nodes.includes(node)) c.cutRegion(node);
  const isSynced = (): boolean => c.whyNotConverged(nodes) === null;
  await c.until(isSynced, 120_000, `${nodes.join(" and ")} have synced`);
  await c.kernel.sleep(FOLLOW_UP_MS);
  await c.until(isSynced, 120_000, `${nodes.join(" and ")} are at rest`);
}

async function happen(c: SimCluster, { kind, nodes }: Event, schedule: Schedule, image: WholeImage): Promise<void> {
  const names = nodes.map((node) => schedule.names[node] ?? "");
  if (kind === "sync") return sync(c, names, schedule);
  const [name = ""] = names;
  c.crash(name);
  if (kind === "rollback") {
    c.restoreWhole(name, image);
    return startOne(c, name);
  }
  c.wipe(name);
  c.heal();
  await founded(c);
  await sync(c, NAMES, schedule);
}

/** The concurrent values of a map's fields that a plain read doesn't show. */
async function hiddenValues(c: SimCluster, node: string, key: string): Promise<unknown[]> {
  const shown = Object.values((await c.getJson(node, `/v1/kv/b/${key}`)) as object);
  const { siblings } = (await c.getJson(node, `/v1/kv/b/${key}?siblings`)) as Shown;
  return siblings.filter(({ path, value }) => path && !shown.includes(value)).map(({ value }) => value);
}

async function accept(c: SimCluster, { one, key, refusals, hidden }: Running, phase: number): Promise<void> {
  for (const [at, acceptance] of one.history.acceptances.entries()) {
    if (acceptance.phase !== phase) continue;
    const request = present(one.requests[acceptance.request], "a request of the case");
    const node = one.schedule.names[acceptance.node] ?? "";
    if (request.operation.keepsHidden) hidden.set(at, await hiddenValues(c, node, key));
    const { refusal } = await sendRequest(c, node, key, request);
    if (refusal) refusals.set(at, refusal);
  }
}

interface Page {
  readonly items: readonly { readonly key: string; readonly value: unknown; readonly conflict?: string }[];
  readonly cursor?: string | null;
}

/** Lists the bucket at each node, which costs less than a request for each record. */
async function read(c: SimCluster, all: readonly Running[], into: "atRest" | "afterExpiry"): Promise<void> {
  for (const node of NAMES) {
    const listed = new Map<string, Page["items"][number]>();
    for (let cursor: Page["cursor"] = ""; typeof cursor === "string";) {
      const page = (await c.getJson(node, `/v1/kv/b?values&limit=1000${cursor && `&cursor=${cursor}`}`)) as Page;
      for (const item of page.items) listed.set(item.key, item);
      ({ cursor } = page);
    }
    await forAll(all, async (running) => {
      const { value, conflict } = listed.get(running.key) ?? {};
      const inConflict = conflict ? ((await c.getJson(node, `/v1/kv/b/${running.key}?siblings`)) as Shown) : null;
      running[into].push({ value, siblings: inConflict?.siblings ?? [] });
    });
  }
}

/** Retries each request at the node that has lost its disk, or else at the node that was the last to sync. */
async function retry(c: SimCluster, { one, key, refusals, appliedAgain }: Running): Promise<void> {
  const node = (hasLoss(one.history) ? one.schedule.names[0] : NAMES.at(-1)) ?? "";
  for (const [index, request] of one.requests.entries()) {
    const wasAccepted = one.history.acceptances.some(({ request }, at) => request === index && !refusals.has(at));
    if (request.hasKey && wasAccepted && !(await sendRequest(c, node, key, request)).isReplayed)
      appliedAgain.push(request.name);
  }
}

/** Asks each node for one more than the stock, in two operations. */
async function oversell(c: SimCluster, { key, atRest, oversoldAt }: Running): Promise<void> {
  const stock = atRest[0]?.value;
  if (typeof stock !== "number") return;
  const sale = posted(...[1, stock].filter((by) => by > 0).map((by) => ({ op: "take" as const, by })));
  for (const node of NAMES) if (!(await send(c, node, key, sale)).refusal) oversoldAt.push(node);
}

export interface Run {
  readonly outcomes: readonly Outcome[];
  /** How many partitions the nodes have copied from snapshots after the start. */
  readonly snapshots: number;
}

export async function run(schedule: Schedule, cases: readonly Case[]): Promise<Run> {
  const all = cases.map(
    (one, at): Running => ({
      one,
      key: `k${at}`,
      refusals: new Map(),
      hidden: new Map(),
      atRest: [],
      afterExpiry: [],
      appliedAgain: [],
      oversoldAt: [],
    }),
  );
  let snapshots = 0;
  const steps = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await create(c, all);
    const image = c.wholeImage(schedule.names[0] ?? "");
    snapshots = 0;

    for (const [phase, event] of [...schedule.events, null].entries()) {
      isolateAll(c);
      await forAll(all, (running) => accept(c, running, phase));
      if (event) await happen(c, event, schedule, image);
    }
    for (const nodes of [["eu", "us"], ["us", "ap"], NAMES]) await sync(c, nodes, schedule);

    await read(c, all, "atRest");
    await forAll(all, (running) => retry(c, running));
    await forAll(all.filter(isStock), (running) => oversell(c, running));
    for (const { node } of c.members.values()) node?.clock.jump(2 * HOUR_MS);
    const expiring = all.filter(({ one }) => one.requests.some(({ operation }) => operation.hasTtl));
    await read(c, expiring, "afterExpiry");
  };
  const config = (base: Config): Config =>
    schedule.truncatesLogs ? { ...base, replication: { ...base.replication, historyMs: HISTORY_MS } } : base;
  await inCluster(1, steps, { config, onLog: ({ event }) => void (event === "catch-up.adopted" && snapshots++) });
  return { outcomes: all, snapshots };
}

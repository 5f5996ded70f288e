// Waits until devices and nodes have synced. No step relies on the time that syncing takes:
//
// 1. Each online device has sent its edits.
// 2. Nodes that can reach each other have the same configuration, log entries and digests.
// 3. Each online device has what an empty twin of it loads from its node. The twin has the user's current rights.
// 4. No node has changed since step 2, and no device has made another edit. Otherwise all steps are repeated.

import { setTimeout as sleep } from "node:timers/promises";
import type { DevPlan } from "../cli/demo/dev-plan.ts";
import { NodeClient } from "../cli/framework/http-client.ts";
import { nodesBehind, type ReplicaState, sidesOf } from "./agreement.ts";
import type { Device, Owner } from "./device.ts";

const POLL_MS = 50;
const KEYS_SHOWN = 3;

export interface Participants {
  readonly plan: DevPlan;
  readonly users: readonly Owner[];
  readonly devices: readonly Device[];
  /** Throws if the cluster is stopped, or one of its nodes has ended. */
  checkRunning(): void;
}

/** Calls `behind` until it returns nothing. Rejects with its last reasons when the time is up, even if a call hangs. */
export async function until(
  failure: string,
  timeoutMs: number,
  behind: (wait: Wait) => Promise<string[]>,
): Promise<void> {
  const wait: Wait = { reasons: ["a node hasn't responded"], isOver: false };
  const poll = async (): Promise<void> => {
    while (!wait.isOver) {
      wait.reasons = await behind(wait);
      if (wait.reasons.length === 0) return;
      await sleep(POLL_MS);
    }
  };
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<never>((_, reject) => {
    const fail = (): void => reject(new Error(`${failure} after ${timeoutMs / 1000} s: ${wait.reasons.join("; ")}`));
    timer = setTimeout(fail, timeoutMs);
  });
  try {
    await Promise.race([poll(), timeout]);
  } finally {
    wait.isOver = true;
    clearTimeout(timer);
  }
}

interface Wait {
  reasons: string[];
  isOver: boolean;
}

export function untilSynced(all: Participants, timeoutMs: number): Promise<void> {
  // A device may be waiting out its backoff.
  for (const { store } of all.devices) store?.retry();
  return until("not synced", timeoutMs, async (wait) => {
    all.checkRunning();
    const sending = all.devices.flatMap(whySending);
    if (sending.length > 0) return sending;
    const before = await observe(all.plan);
    if (before.behind.length > 0) return before.behind;
    await Promise.all(all.users.map((user) => renewRights(user, before.homesInReach(user.url))));
    const stale = (await Promise.all(all.devices.map((device) => whyStale(device, wait)))).flat();
    if (stale.length > 0) return stale;
    const after = await observe(all.plan);
    return after.fingerprint === before.fingerprint ? all.devices.flatMap(whySending) : ["the nodes still get writes"];
  });
}

/** Returns the reason why a device is neither loaded nor forbidden, if there is one. */
export function whyLoading({ label, store }: Device): string[] {
  if (!store || store.status === "forbidden" || (store.status === "live" && store.isLoaded)) return [];
  return [`${label} can't load its records (${store.why ?? store.status})`];
}

function whySending({ label, store, isOnline }: Device): string[] {
  if (!store) return [];
  if (!isOnline) return store.status === "live" ? [`${label} hasn't noticed that it is offline`] : [];
  const { length } = store.unsent;
  const edits = length === 1 ? "1 unsent edit" : `${length} unsent edits`;
  return length > 0 ? [`${label} has ${edits} (${store.why ?? store.status})`] : [];
}

async function whyStale(device: Device, wait: Wait): Promise<string[]> {
  if (!device.isOnline || !device.store) return [];
  const twin = device.twin();
  try {
    await twin.open();
    while (!wait.isOver && whyLoading(twin).length > 0) {
      wait.reasons = whyLoading(twin);
      await sleep(POLL_MS / 5);
    }
    const [has, wanted] = [await device.records(), await twin.records()];
    const { label, store } = device;
    if (store && store.status !== twin.store?.status) {
      store.retry();
      return [`${label} is ${store.status}, and not ${twin.store?.status}${store.why ? ` (${store.why})` : ""}`];
    }
    const keys = [...new Set([...has.keys(), ...wanted.keys()])].filter((key) => has.get(key) !== wanted.get(key));
    if (!store || keys.length === 0) return [];
    // After a change of its rights, a device pauses before it connects again.
    store.retry();
    const more = keys.length > KEYS_SHOWN ? ` and ${keys.length - KEYS_SHOWN} more` : "";
    return [`${label} is behind its node in ${JSON.stringify(keys.slice(0, KEYS_SHOWN))}${more}`];
  } finally {
    await twin.close();
  }
}

interface Observation {
  readonly behind: string[];
  readonly fingerprint: string;
  /** Returns the homes of which a node can reach all shards. */
  homesInReach(url: string): string[];
}

async function observe({ nodes }: DevPlan): Promise<Observation> {
  const clients = new Map(nodes.map(({ id, url }) => [id, new NodeClient(url)]));
  const first = [...clients.values()][0] as NodeClient;
  const [{ cut }, { homes }] = await Promise.all([first.get("/v1/dev/network"), first.get("/cluster/homes")]);
  const at = (ids: Iterable<string>, read: (client: NodeClient) => Promise<Progress>): Promise<ReplicaState[]> =>
    Promise.all([...ids].map(async (node) => ({ node, ...(await read(clients.get(node) as NodeClient)) })));
  const replicated = new Map([
    ["the configuration", await at(clients.keys(), configurationAt)],
    ["the records", await at(clients.keys(), (client) => recordsAt(client, ""))],
  ]);
  const shards = homes.flatMap(({ holders }) => holders);
  for (const { shard, holds } of shards)
    replicated.set(`the shard ${shard}`, await at(holds, (client) => recordsAt(client, `shard=${shard}`)));
  const sides = sidesOf(
    nodes.map(({ id, url }) => ({ node: id, url })),
    cut,
  );
  return {
    behind: [...replicated].flatMap(([what, replicas]) => nodesBehind(what, replicas, cut)),
    fingerprint: JSON.stringify([...replicated]),
    homesInReach(url) {
      const side = sides.find((one) => one.some((node) => node.url === url)) ?? [];
      const isInReach = ({ holds }: (typeof shards)[number]): boolean => side.some(({ node }) => holds.includes(node));
      return homes.filter(({ holders }) => holders.every(isInReach)).map(({ home }) => home);
    },
  };
}

type Progress = Omit<ReplicaState, "node">;

async function configurationAt(client: NodeClient): Promise<Progress> {
  const { version } = await client.get("/v1/config");
  return { progress: version, fingerprint: String(version) };
}

/** Digests alone would be equal while a write and its deletion are still on their way. */
async function recordsAt(client: NodeClient, query: string): Promise<Progress> {
  const { partitions } = await client.get(`/v1/partitions?${query}`);
  const vectors = partitions.map(({ vector }) => Object.entries(vector).sort());
  return {
    progress: vectors.flat().reduce((sum, [, seq]) => sum + Number(seq), 0),
    fingerprint: JSON.stringify([vectors, partitions.map(({ digest }) => digest)]),
  };
}

/** A node follows the sets of a home through a feed, so rights can lag behind the records. A listing with a staleness
 *  bound waits for that feed. */
async function renewRights({ url, token }: Owner, homes: readonly string[]): Promise<void> {
  if (homes.length === 0) return;
  const { buckets } = await new NodeClient(url).get("/v1/buckets");
  const asUser = new NodeClient(url, token());
  for (const { bucket } of buckets.filter(({ home }) => homes.includes(home ?? ""))) {
    // The user may have no rights in the bucket, and the home may refuse this region.
    const path = `/v1/kv/${encodeURIComponent(bucket)}?limit=1&maxStaleness=1h`;
    await (await asUser.request("GET", path, { allow: [403, 421, 503, 504] })).arrayBuffer();
  }
}

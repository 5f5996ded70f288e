import { expect } from "vitest";
import type { Shard } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import { EMPTY_BYTES, fromUtf8 } from "../../../src/kernel/bytes.ts";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { founded, nodesIn, runningAt, sendJson, setHome } from "../../sim/homes.ts";
import { LifeNetwork } from "../../sim/network.ts";
import { type Follower, put, said } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";

// What the tests of streams and sockets share. Bucket `b` lives in home `eu`, and `us1` is outside.

export const EU = { buckets: ["b"], regions: { eu: "all" }, shards: 4 };

/** @param settings null: the cluster has no home yet */
export function withHome(
  seed: number,
  settings: object | null,
  run: (c: SimCluster) => Promise<void>,
  options: Omit<SimClusterOptions, "seed"> = {},
): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    if (settings) await setHome(c, "eu", { ...EU, ...settings });
    await run(c);
  };
  return inCluster(seed, inHome, { nodes: nodesIn({ eu: 2, us: 1 }), ...options });
}

export function shardOf(c: SimCluster, key: string): Shard {
  return runningAt(c, "us1").placement.shardOf({ bucket: "b", key });
}

/** Writes the keys `name0`, `name1`, … and notes them in `all`. */
export async function write(
  c: SimCluster,
  node: string,
  name: string,
  count: number,
  all: Map<string, unknown>,
): Promise<void> {
  for (let i = 0; i < count; i++) {
    expect((await put(c, node, `${name}${i}`, i)).status).toBe(204);
    all.set(`${name}${i}`, i);
  }
}

/** Writes so many keys with one value, in batches. */
export async function writeMany(
  c: SimCluster,
  node: string,
  name: string,
  count: number,
  value: unknown = 1,
): Promise<Map<string, unknown>> {
  const keys = Array.from({ length: count }, (_, i) => `${name}${i}`);
  const size = typeof value === "string" ? 25 : 500;
  for (let at = 0; at < count; at += size) {
    const items = keys.slice(at, at + size).map((key) => ({ action: "put", bucket: "b", key, value }));
    expect(await said(await sendJson(c, node, "POST", "/v1/batch", { items }))).toMatch(/^200 /);
  }
  return new Map(keys.map((key) => [key, value]));
}

/** How many snapshots a reader's last stream had. */
export function snapshots({ told }: Follower): number {
  return told.filter((line) => line.startsWith("snapshot")).length;
}

export interface Socket {
  send(message: Uint8Array): void;
  close(): void;
  /** The code and the reason with which the node has closed the socket. */
  readonly closed: string | null;
}

/** A client on the node's own machine opens a WebSocket. Rejects with the node's answer if that is a refusal. */
export async function openSocket(
  c: SimCluster,
  node: string,
  target: string,
  hear: (message: Uint8Array) => void,
): Promise<Socket> {
  const { network, timers } = present(c.member(node).node, `${node} runs`).env;
  const judge =
    network instanceof LifeNetwork ? network.socketsAt(runningAt(c, node).addresses.client.port) : undefined;
  const headers = new Map([["host", "localhost"]]);
  const view = { get: (name: string) => headers.get(name) ?? null, has: (name: string) => headers.has(name) };
  const taken = await present(
    judge,
    "the node takes sockets",
  )({ method: "GET", target, headers: view, body: EMPTY_BYTES });
  if (typeof taken !== "function")
    throw new Error(
      `${taken.status} ${typeof taken.body === "string" ? taken.body : fromUtf8(taken.body ?? EMPTY_BYTES)}`,
    );
  let handlers = { onMessage: (_: Uint8Array): void => {}, onClose: (): void => {} };
  const end = (why: string): void => {
    if (socket.closed === null) timers.soon(() => handlers.onClose());
    socket.closed ??= why;
  };
  const socket = {
    closed: null as string | null,
    send: (message: Uint8Array) => void (socket.closed === null && timers.soon(() => handlers.onMessage(message))),
    close: () => end("by the client"),
  };
  taken({
    open: (given) => {
      handlers = given;
    },
    send: (message) => void (socket.closed === null && timers.soon(() => hear(message))),
    queuedBytes: 0,
    close: (code, reason) => end(`${code} ${reason}`),
  });
  return socket;
}

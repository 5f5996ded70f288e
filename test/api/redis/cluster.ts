import { loadListener } from "../../../src/api/redis/redis.ts";
import type { Stream } from "../../../src/runtime/env/env.ts";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { type Settings, withPorts } from "../gateway/ports.ts";
import { Conversation } from "./resp.ts";

// Simulated clusters with a Redis port at each node.

await loadListener();

const PORT = 6379;

export function withRedis(
  run: (c: SimCluster) => Promise<void>,
  settings: Settings = {},
  { seed = 1, ...options }: Partial<SimClusterOptions> = {},
): Promise<void> {
  return withPorts(seed, { "redis.bind": `HOST:${PORT}`, ...settings }, run, options);
}

let clients = 0;

/** Connects from a new machine in the node's region. */
export async function connect(c: SimCluster, node: string): Promise<Conversation & { readonly stream: Stream }> {
  const { spec, host } = c.member(node);
  const { env } = c.kernel.makeEnv({ name: `redis-client-${++clients}`, region: spec.region });
  const stream = await env.network.connect({ host, port: PORT }, 5_000);
  const conversation = new Conversation((bytes) => stream.write(bytes));
  stream.open({ onData: (bytes) => conversation.onData(bytes), onClose: () => conversation.onClose() });
  return Object.assign(conversation, { stream });
}

export const ONE_NODE = { nodes: [{ name: "eu", region: "eu" }] };

import { connect, type Options, type Starling } from "../../src/client/index.ts";
import { SimCluster } from "../sim/cluster.ts";
import { founded, nodesIn, setHome } from "../sim/homes.ts";

// Clients of a simulated cluster, whose virtual time passes only during their requests. They must send one request at a time.

/** eu1 and eu2 are a minority. The bucket `homed` has two shards, each with one holder in every region. */
export async function threeRegions(): Promise<SimCluster> {
  const cluster = new SimCluster({ seed: 1, nodes: nodesIn({ eu: 2, us: 2, ap: 1 }) });
  await cluster.kernel.run(async () => {
    await founded(cluster);
    await setHome(cluster, "wide", { buckets: ["homed"], regions: { eu: 1, us: 1, ap: 1 }, shards: 2 });
  });
  return cluster;
}

export function clientOf(cluster: SimCluster, node: string, options: Partial<Options> = {}): Starling {
  const send: NonNullable<Options["fetch"]> = async (url, { method = "GET", headers, body } = {}) => {
    const { pathname, search } = new URL(String(url));
    const request = { method, path: pathname + search, headers: Object.fromEntries(new Headers(headers)) };
    const { text, ...head } = await cluster.kernel.run(async () => {
      const response = await cluster.request(node, { ...request, ...(typeof body === "string" && { body }) });
      return { status: response.status, headers: [...response.headers], text: await response.text() };
    });
    return new Response(text || null, head);
  };
  return connect({ nodes: [`http://${node}`], fetch: send, timeoutMs: 60_000, ...options });
}

import type { Shard } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { founded, holdersNow, nodesIn, runningAt, setHome } from "../../sim/homes.ts";
import { inCluster } from "../control-plane/clusters.ts";

// What the tests of calls about many records share. Buckets that begin with `homed` live in the home `eu`, and us1 holds none of its shards.

export const OUTSIDE = "us1";

export function withHome(
  seed: number,
  settings: object,
  run: (c: SimCluster) => Promise<void>,
  options: Omit<SimClusterOptions, "seed"> = {},
): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["homed"], regions: { eu: "all" }, shards: 4, ...settings });
    await run(c);
  };
  return inCluster(seed, inHome, { nodes: nodesIn({ eu: 2, us: 1 }), ...options });
}

export interface Reply {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
  // biome-ignore lint/suspicious/noExplicitAny: tests compare what they take from it
  readonly json: any;
}

/** @param request as `GET /v1/kv`
 *  @param body text is sent as it is, and anything else as JSON */
export type Ask = (request: string, body?: unknown, headers?: Readonly<Record<string, string>>) => Promise<Reply>;

export function clientAt(c: SimCluster, node: string): Ask {
  return async (request, body, more = {}) => {
    const [method = "", path = ""] = request.split(" ");
    const type = path.startsWith("/v1/import") ? "application/x-ndjson" : "application/json";
    const sent = body === undefined ? {} : { body: typeof body === "string" ? body : JSON.stringify(body) };
    const response = await c.request(node, { method, path, headers: { "content-type": type, ...more }, ...sent });
    const text = await response.text();
    const isJson = /[/+]json/.test(response.headers.get("content-type") ?? "") && text !== "";
    return { status: response.status, headers: response.headers, text, json: isJson ? JSON.parse(text) : null };
  };
}

export const numbered = (count: number, prefix = "k"): string[] =>
  Array.from({ length: count }, (_, i) => `${prefix}${String(i).padStart(4, "0")}`);

export const puts = (bucket: string, keys: readonly string[]): object[] =>
  keys.map((key) => ({ action: "put", bucket, key, value: key }));

export function shardOf(c: SimCluster, key: string, bucket = "homed"): Shard {
  const node = c.names.find((name) => c.member(name).running);
  return runningAt(c, present(node, "a node runs")).placement.shardOf({ bucket, key });
}

export const holdersOfKey = (c: SimCluster, key: string): readonly string[] => holdersNow(c, shardOf(c, key)).holds;

/** All pages of a listing, each asked of the next client. */
export async function pagesOf(clients: readonly Ask[], path: string): Promise<Reply[]> {
  const pages: Reply[] = [];
  for (let cursor = ""; ;) {
    const page = await present(clients[pages.length % clients.length], "there is a client")(`GET ${path}${cursor}`);
    pages.push(page);
    if (page.json.cursor === undefined) return pages;
    cursor = `&cursor=${page.json.cursor}`;
  }
}

export const keysIn = (...pages: Reply[]): string[] =>
  pages.flatMap(({ json }) => json.items.map(({ key }: { key: string }) => key));

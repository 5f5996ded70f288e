import { type Shard, shardNamed } from "../../../cluster/placement/shard-map.ts";
import { JSON_TYPE, type RouteOptions, toJson, type View } from "../../../db/api.ts";
import { fromUtf8 } from "../../../kernel/bytes.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { Unavailable } from "../../../replica/api.ts";
import { reportsAt, shardHealthAt } from "../../health/shards.ts";
import { type HttpRequest, parseQuery } from "../../listener/request.ts";
import { loadView } from "../cluster/performance.ts";
import type { Api } from "../handler/api.ts";
import { baseHeaders } from "../handler/api.ts";
import type { Rule, Rules } from "./rules.ts";
import type { ShardProxy } from "./shard-proxy.ts";
import { type AnyResponse, bufferResponse, callWith, type RoutedRequest } from "./tunnel.ts";

// Forwarding of the requests by which operators inspect shards: only a holder knows a shard's sync state, partitions and hot keys.

/** An internal route, which only other nodes call on a holder. */
export const HOT_KEYS = "hot-keys";
const SHARDS_SHOWN = 20;
const KEYS_SHOWN = 20;
/** The most holders that are queried for their hottest keys: those with the most requests for one shard. */
const HOLDERS_QUERIED_MAX = 12;

interface HotKey {
  readonly target: string;
  readonly requests: number;
}

/** With `?shard=eu.7`, a holder of that shard responds: this node, if it is one. */
const ofShard: Rule = (proxy, request, state) => {
  const query = parseQuery(request.call.search);
  const name = query.get("shard");
  if (name === undefined) return null;
  const shard = shardNamed(state, name);
  if (!shard)
    throw new ProblemError(
      "not-found",
      `there is no shard ${JSON.stringify(name.slice(0, 40))}: see GET /cluster/homes`,
    );
  const call = callWith(request.call, { search: searchWith(query, { shard: undefined }) });
  return proxy.send(shard, { ...request, call }, { isAboutShard: true });
};

/** `GET /cluster/load`, with the busiest shards and keys. */
const load: Rule = async (proxy, { call }) => {
  const { api } = proxy;
  const view = loadView(api, call);
  const busiest = shardHealthAt(api).sort((a, b) => b.reads + b.writes - a.reads - a.writes || b.bytes - a.bytes);
  const shards = busiest.slice(0, SHARDS_SHOWN).map(({ shard, holders, reads, writes, bytes }) => {
    return { shard: shard.name, holds: holders.holds, readsPerSecond: reads, writesPerSecond: writes, bytes };
  });
  const holders = busiest.flatMap(({ shard, holders: { holds } }) =>
    holds.map((node) => {
      const { reads = 0, writes = 0 } = reportsAt(api)(node)?.shards.get(shard.number) ?? {};
      return { shard, node, rate: reads + writes };
    }),
  );
  const activeHolders = holders.filter(({ rate }) => rate > 0).sort((a, b) => b.rate - a.rate);
  return bufferedJson(api, call, {
    ...view,
    shards,
    hotKeys: await hotKeys(proxy, call, activeHolders.slice(0, HOLDERS_QUERIED_MAX)),
  });
};

async function hotKeys(
  proxy: ShardProxy,
  call: HttpRequest,
  holders: readonly { shard: Shard; node: string }[],
): Promise<View> {
  const seconds = proxy.placement.reports.everyMs / 1_000;
  const responses = holders.map(async ({ shard, node }) => {
    try {
      const { keys } = await jsonFrom<{ keys: HotKey[] }>(proxy, shard, { call, route: HOT_KEYS, named: "" }, { node });
      return keys.map((key) => ({ ...key, shard: shard.name }));
    } catch (error) {
      // The holder is unreachable, or its keys may not leave its home.
      if (!(error instanceof Unavailable || error instanceof ProblemError)) throw error;
      return [];
    }
  });
  const merged = new Map<string, HotKey & { readonly shard: string }>();
  for (const key of (await Promise.all(responses)).flat())
    merged.set(key.target, { ...key, requests: key.requests + (merged.get(key.target)?.requests ?? 0) });
  const hottest = [...merged.values()].sort((a, b) => b.requests - a.requests).slice(0, KEYS_SHOWN);
  return hottest.map(({ target, shard, requests }) => ({ path: target, shard, requestsPerSecond: requests / seconds }));
}

export function hotKeysOfShard(api: Api, call: HttpRequest): AnyResponse {
  const hottest = api.placement?.shards.find(api.shard.number)?.load.hottest ?? [];
  const keys = hottest.filter(({ target }) => call.caller.may("read", target.slice(0, target.indexOf("/"))));
  return bufferedJson(api, call, { keys: keys.map((key) => ({ ...key })) });
}

export const DIAGNOSTICS: Rules = {
  "get /cluster/load": load,
  "get /cluster/sync/status": ofShard,
  "get /v1/partitions": ofShard,
  "get /v1/partitions/{id}": ofShard,
};

/** The JSON response of one replica. Throws the replica's problem as if it were this node's. */
async function jsonFrom<T>(
  proxy: ShardProxy,
  shard: Shard,
  request: RoutedRequest,
  options?: RouteOptions,
): Promise<T> {
  const response = await proxy.send(shard, request, options);
  await throwIfFailed(response);
  return JSON.parse(await textOf(response)) as T;
}

async function throwIfFailed(response: AnyResponse): Promise<void> {
  if (response.status < 400) return;
  const { type, title: _, status, detail, instance: __, ...members } = JSON.parse(await textOf(response));
  throw new ProblemError(type, detail, { status, members });
}

async function textOf(response: AnyResponse): Promise<string> {
  const { body } = await bufferResponse(response);
  return typeof body === "string" ? body : fromUtf8(body ?? new Uint8Array(0));
}

function bufferedJson(api: Api, call: HttpRequest, view: View): AnyResponse {
  return { status: 200, headers: { ...baseHeaders(api, call), "content-type": JSON_TYPE }, body: toJson(view) };
}

/** The query with these parameters set, or left out if they are undefined. */
function searchWith(query: ReadonlyMap<string, string>, changes: Record<string, string | undefined>): string {
  const all = [...new Map([...query, ...Object.entries(changes)])];
  return all
    .flatMap(([name, value]) => (value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`]))
    .join("&");
}

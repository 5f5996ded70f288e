import { allShards, type Shard } from "../../../cluster/placement/shard-map.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import type { View } from "../../../db/values/json.ts";
import { Unavailable } from "../../../replica/api.ts";
import { reportsAt, standingsAt } from "../../health/shards.ts";
import { loadView } from "../cluster/performance.ts";
import type { Api } from "../handler/api.ts";
import { type HttpRequest, parseQuery } from "../request/request.ts";
import { type Answer, callWith } from "./tunnel.ts";
import { jsonAnswer, jsonFrom, searchWith } from "../homes/json-calls.ts";
import type { ShardCalls } from "./shard-proxy.ts";
import type { Subject, Way } from "./rule.ts";

// Calls by which operators look into shards.

const HOT_KEYS = "hot-keys";
const SHARDS_SHOWN = 20;
const KEYS_SHOWN = 20;
/** The holders that are asked for their hottest keys: those with most requests for one shard. */
const ASKED_MAX = 12;

interface HotKey {
  readonly target: string;
  readonly requests: number;
}

/** `?shard=eu.7` lets a holder of that shard answer: this node, if it is one. */
const ofShard: Way = (calls, asked, state) => {
  const query = parseQuery(asked.call.search);
  const name = query.get("shard");
  if (name === undefined) return null;
  const shard = allShards(state).find((one) => one.name === name);
  if (!shard)
    throw new ProblemError(
      "not-found",
      `there is no shard ${JSON.stringify(name.slice(0, 40))}: see GET /cluster/homes`,
    );
  const call = callWith(asked.call, { search: searchWith(query, { shard: undefined }) });
  return calls.ask(shard, { ...asked, call }, { isAboutShard: true });
};

/** `GET /cluster/load`, with the busiest shards and keys. */
const load: Way = async (calls, { call }) => {
  const { api } = calls;
  const view = loadView(api, call);
  const busiest = standingsAt(api).sort((a, b) => b.reads + b.writes - a.reads - a.writes || b.bytes - a.bytes);
  const shards = busiest.slice(0, SHARDS_SHOWN).map(({ shard, holders, reads, writes, bytes }) => {
    return { shard: shard.name, holds: holders.holds, readsPerSecond: reads, writesPerSecond: writes, bytes };
  });
  const holders = busiest.flatMap(({ shard, holders: { holds } }) =>
    holds.map((node) => {
      const { reads = 0, writes = 0 } = reportsAt(api)(node)?.shards.get(shard.number) ?? {};
      return { shard, node, rate: reads + writes };
    }),
  );
  const asked = holders.filter(({ rate }) => rate > 0).sort((a, b) => b.rate - a.rate);
  return jsonAnswer(api, call, { ...view, shards, hotKeys: await hotKeys(calls, call, asked.slice(0, ASKED_MAX)) });
};

async function hotKeys(
  calls: ShardCalls,
  call: HttpRequest,
  holders: readonly { shard: Shard; node: string }[],
): Promise<View> {
  const seconds = calls.placement.reports.everyMs / 1_000;
  const answers = holders.map(async ({ shard, node }) => {
    try {
      const { keys } = await jsonFrom<{ keys: HotKey[] }>(calls, shard, { call, route: HOT_KEYS, named: "" }, { node });
      return keys.map((key) => ({ ...key, shard: shard.name }));
    } catch (error) {
      // The holder is away, or its keys may not leave its home.
      if (!(error instanceof Unavailable || error instanceof ProblemError)) throw error;
      return [];
    }
  });
  const joined = new Map<string, HotKey & { readonly shard: string }>();
  for (const key of (await Promise.all(answers)).flat())
    joined.set(key.target, { ...key, requests: key.requests + (joined.get(key.target)?.requests ?? 0) });
  const hottest = [...joined.values()].sort((a, b) => b.requests - a.requests).slice(0, KEYS_SHOWN);
  return hottest.map(({ target, shard, requests }) => ({ path: target, shard, requestsPerSecond: requests / seconds }));
}

function hotKeysOfShard(api: Api, call: HttpRequest): Answer {
  const hottest = api.placement?.shards.find(api.shard.number)?.load.hottest ?? [];
  const keys = hottest.filter(({ target }) => call.caller.may("read", target.slice(0, target.indexOf("/"))));
  return jsonAnswer(api, call, { keys: keys.map((key) => ({ ...key })) });
}

export const LOOKING: Subject = {
  ways: () => ({
    "get /cluster/load": load,
    "get /cluster/sync/status": ofShard,
    "get /v1/partitions": ofShard,
    "get /v1/partitions/{id}": ofShard,
  }),
  handlers: (api) => ({ [HOT_KEYS]: (call) => hotKeysOfShard(api, call) }),
};

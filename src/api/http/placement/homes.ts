import { type ShardHealth, shardHealthOf } from "../../../cluster/placement/load/shard-health.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { type Home, homeName } from "../../../core/metadata/homes.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import type { View } from "../../../db/values/json.ts";
import { check } from "../../../db/values/validate.ts";
import { adviceAt, reportsAt } from "../../health/shards.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { stateOf, versionTag } from "../handler/control.ts";

// The handlers that show homes, with the holders of their shards.

/** `GET /cluster/homes`: who holds what. Sizes and digests are what the holders reported last, some seconds ago. */
export function listHomes(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const state = stateOf(api);
  const homes = sorted(state.homes).map((home) => homeView(api, state, home));
  return jsonResponse(api, call, { version: state.version, homes, advice: adviceAt(api) });
}

/** `GET /cluster/homes/{name}` */
export function getHome(api: Api, call: HttpRequest, id: string): Response {
  checkParameters(parseQuery(call.search), []);
  const state = stateOf(api);
  const home = homeIn(state, id);
  const view = { ...homeView(api, state, home), advice: adviceAt(api, home.home) };
  return jsonResponse(api, call, view, { headers: { etag: versionTag(home.version) } });
}

/** Throws `bad-home`, `no-such-home`. */
export function homeIn({ homes }: ControlState, id: string): Readonly<Home> {
  const home = homes.get(check(homeName, id, "bad-home"));
  if (!home)
    throw new ProblemError("no-such-home", `there is no home ${id}: see \`starling home ls\``, { status: 404 });
  return home;
}

export function homeView(api: Api, state: ControlState, home: Readonly<Home>): { readonly [name: string]: View } {
  const { buckets, shards, outside, together, version } = home;
  const standings = shardHealthOf(state, home, reportsAt(api));
  const sum = (of: "bytes" | "records" | "conflicts"): number => standings.reduce((all, one) => all + one[of], 0);
  return {
    home: home.home,
    version,
    buckets,
    shards,
    outside,
    together,
    publicHash: home.publicHash ?? false,
    regions: new Map(home.regions.map(({ region, copies }) => [region, copies])),
    moved: sorted(state.pins).flatMap((pin) => (pin.home === home.home ? [pin.bucket] : [])),
    bytes: sum("bytes"),
    records: sum("records"),
    conflicts: sum("conflicts"),
    holders: standings.map((standing) => shardView(api, standing)),
  };
}

function shardView(api: Api, { shard, holders, ready, wanted, isSame, bytes, records }: ShardHealth): View {
  const { holds, change } = holders;
  const waits = change && reportsAt(api)(change.node)?.shards.get(shard.number)?.waits;
  return {
    shard: shard.name,
    holds,
    ready,
    wanted,
    converged: isSame,
    bytes,
    records,
    change: change && { kind: change.kind, node: change.node, waits: waits ?? null },
  };
}

import { type ShardHealth, shardHealthOf } from "../../../cluster/placement/load/shard-health.ts";
import { nameOfHome, namesOfHomes } from "../../../core/metadata/generations.ts";
import { type Home, homeName, homeOf } from "../../../core/metadata/homes.ts";
import { generationsOf, homeNamed, reshardingOf } from "../../../core/metadata/resharding.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { check, type View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { adviceAt, reportsAt } from "../../health/shards.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { stateOf, versionTag } from "../handler/control.ts";
import { reshardingView } from "./resharding.ts";

// The handlers that show homes, with the holders of their shards.

/** `GET /cluster/homes`: who holds what. Sizes and digests are what the holders reported last, some seconds ago. */
export async function listHomes(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const state = stateOf(api);
  const names = namesOfHomes(state.homes.keys()).sort();
  const homes = await Promise.all(names.map((name) => homeView(api, state, homeIn(state, name))));
  return jsonResponse(api, call, { version: state.version, homes, advice: adviceAt(api) });
}

/** `GET /cluster/homes/{name}` */
export async function getHome(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const state = stateOf(api);
  const home = homeIn(state, id);
  const view = { ...(await homeView(api, state, home)), advice: adviceAt(api, id) };
  return jsonResponse(api, call, view, { headers: { etag: versionTag(home.version) } });
}

/** Throws `bad-home`, `no-such-home`. */
export function homeIn(state: ControlState, id: string): Readonly<Home> {
  const home = homeNamed(state, check(homeName, id, "bad-home"));
  if (!home)
    throw new ProblemError("no-such-home", `there is no home ${id}: see \`starling home ls\``, { status: 404 });
  return home;
}

export async function homeView(
  api: Api,
  state: ControlState,
  home: Readonly<Home>,
): Promise<{ readonly [name: string]: View | undefined }> {
  const { buckets, shards, outside, together, segment, version } = home;
  const name = nameOfHome(home.home);
  const healths = generationsOf(state, name).flatMap((generation) => shardHealthOf(state, generation, reportsAt(api)));
  const sum = (of: "bytes" | "records" | "conflicts"): number => healths.reduce((all, health) => all + health[of], 0);
  return {
    home: name,
    version,
    buckets,
    shards,
    outside,
    together,
    segment,
    publicHash: home.publicHash ?? false,
    regions: new Map(home.regions.map(({ region, copies }) => [region, copies])),
    moved: movedTo(state, name),
    movedAway: movedFrom(state, name),
    resharding: await reshardingView(api, state, name),
    bytes: sum("bytes"),
    records: sum("records"),
    conflicts: sum("conflicts"),
    holders: healths.map((health) => shardView(api, health)),
  };
}

/** The buckets that were moved to this home. A resharding pins all buckets of its home, including those that nobody has moved there. */
function movedTo(state: ControlState, name: string): string[] {
  const pinned = sorted(state.pins).flatMap(({ bucket, home }) => (nameOfHome(home) === name ? [bucket] : []));
  if (!reshardingOf(state, name)) return pinned;
  return pinned.filter((bucket) => homeByPrefix(state, bucket) !== name);
}

export function movedFrom(state: ControlState, name: string): string[] {
  const others = sorted(state.pins).filter(({ home }) => nameOfHome(home) !== name);
  return others.map(({ bucket }) => bucket).filter((bucket) => homeByPrefix(state, bucket) === name);
}

function homeByPrefix({ homes }: ControlState, bucket: string): string {
  return nameOfHome(homeOf({ homes }, bucket)?.home ?? "");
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

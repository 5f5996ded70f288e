import type { Placement } from "../../../cluster/placement/placement.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { checkKey } from "../../../db/keys.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { Api } from "../handler/api.ts";
import type { Route } from "../handler/route.ts";
import { KV, kv, mustReach, OPS, ops } from "../records/kv.ts";
import type { HttpRequest } from "../request/request.ts";
import { targetOf } from "../request/target.ts";
import { type Addressed, bufferResponse, callWith, responseOf } from "./tunnel.ts";
import { sendWhole } from "./keys.ts";
import { type Handler, ShardCalls } from "./shard-proxy.ts";
import { SUBJECTS } from "../homes/subjects.ts";
import type { Way } from "./rule.ts";

const nameOf = ({ method, path }: Route): string => `${method} ${path}`;

/** Decides once for each call which replicas answer it. While a cluster has no homes, each route's own handler does. */
export class Routing {
  readonly calls: ShardCalls;
  /** The node's routes, with the ways to other replicas. */
  readonly routes: readonly Route[];
  readonly #api: Api;
  readonly #ways: ReadonlyMap<string, Way>;

  /** @param routesOf makes the routes over one replica */
  constructor(api: Api, placement: Placement, routesOf: (api: Api) => readonly Route[]) {
    this.#api = api;
    const own = routesOf(api);
    let everywhere: ReadonlyMap<string, Handler> | undefined;
    const ofEverywhere = (): ReadonlyMap<string, Handler> => {
      everywhere ??= handlersOf(api, own);
      return everywhere;
    };
    this.calls = new ShardCalls(api, placement, (one) => handlersOf(one, routesOf(one)), ofEverywhere);
    this.#ways = waysOf(this.calls);
    this.routes = own.map((route) => this.#withWay(route));
  }

  /** The state, if the cluster has homes. */
  get #state(): ControlState | null {
    const { state } = this.#api.plane;
    return state !== null && state.homes.size > 0 ? state : null;
  }

  /** The same request without the settled part of its session; null if its session is short. */
  #shortened(call: HttpRequest): Promise<HttpRequest> | null {
    const short = this.#api.db.router.sessions.shortened(call.headers.get("starling-session") ?? undefined);
    return short?.then((session) => callWith(call, { headers: { "starling-session": session } })) ?? null;
  }

  #withWay(route: Route): Route {
    const name = nameOf(route);
    const way = this.#ways.get(name);
    if (!way) return route;
    const go: Route["handle"] = (call, named) => {
      const state = this.#state;
      const answer = state && way(this.calls, { call, route: name, named }, state);
      return answer ? answer.then(responseOf) : route.handle(call, named);
    };
    const withSession: Route["handle"] = (call, named) =>
      (this.#state && this.#shortened(call))?.then((short) => go(short, named)) ?? go(call, named);
    return { ...route, handle: route.headers?.includes("Starling-Session") ? withSession : go };
  }

  /** The answer to a call under `/v1/kv` or `/v1/ops`; null if only the data that every node holds is asked for. */
  onKeys(call: HttpRequest, isOps: boolean): Promise<BufferedResponse> | null {
    if (!this.#state) return null;
    const shortened = this.#shortened(call);
    if (!shortened) return this.#onKeys(call, isOps);
    return shortened.then((short) => this.#onKeys(short, isOps) ?? (isOps ? ops : kv)(this.#api, short));
  }

  #onKeys(call: HttpRequest, isOps: boolean): Promise<BufferedResponse> | null {
    const state = this.#state;
    if (!state) return null;
    const { bucket, key } = targetOf(call, isOps ? OPS : KV);
    const method = call.method === "HEAD" ? "get" : call.method.toLowerCase();
    if (bucket === null) return isOps ? null : this.#onMany({ call, route: `${method} ${KV}`, named: "" }, state);
    if (!homeOf(state, bucket)) return null;
    mustReach(call.caller, method === "get" ? "read" : "write", { bucket, key });
    if (key === null)
      return isOps ? null : this.#onMany({ call, route: `${method} ${KV}/{bucket}`, named: bucket }, state);
    const target = { bucket, key: checkKey(key, this.#api.config.limits.keyBytes) };
    const asked = { call, route: isOps ? "ops" : "kv", named: "" };
    return sendWhole(this.calls, asked, () => this.calls.placement.shardOf(target)).then(bufferResponse);
  }

  #onMany(asked: Addressed, state: ControlState): Promise<BufferedResponse> | null {
    return this.#ways.get(asked.route)?.(this.calls, asked, state)?.then(bufferResponse) ?? null;
  }
}

/** Several subjects may have a way for one route, as for operations: the first way that takes a call answers it. */
function waysOf(calls: ShardCalls): ReadonlyMap<string, Way> {
  const all = new Map<string, Way>();
  for (const [route, way] of SUBJECTS.flatMap(({ ways }) => Object.entries(ways(calls)))) {
    const first = all.get(route);
    all.set(route, first ? (...given) => first(...given) ?? way(...given) : way);
  }
  return all;
}

function handlersOf(api: Api, routes: readonly Route[]): ReadonlyMap<string, Handler> {
  return new Map<string, Handler>([
    ...routes.map((route) => [nameOf(route), route.handle] as const),
    ["kv", (call) => kv(api, call)],
    ["ops", (call) => ops(api, call)],
    ...SUBJECTS.flatMap(({ handlers }) => Object.entries(handlers?.(api) ?? {})),
  ]);
}

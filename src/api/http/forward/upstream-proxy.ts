import type { Upstream } from "../../../cluster/followers/upstream.ts";
import { EVERYWHERE } from "../../../cluster/placement/shard-map.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import { asUnknownOutcome, serveFollowers, stamped, stampOf } from "../../../db/api.ts";
import { ignoreTransient } from "../../../replica/api.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { HttpRequest } from "../../listener/request.ts";
import type { Api } from "../handler/api.ts";
import { nameOf, type Route } from "../handler/route.ts";
import { admitBatch, answerBatch } from "../records/batch.ts";
import { KV, OPS } from "../records/kv.ts";
import { contextOf } from "../request/context.ts";
import { targetOf } from "../request/target.ts";
import { forwardDeviceBatch } from "./device-batch.ts";
import { type Handler, handleAt } from "./shard-proxy.ts";
import {
  type AnyResponse,
  bufferResponse,
  callOn,
  callWith,
  headerOf,
  headOf,
  isRead,
  type RoutedRequest,
  receiveResponse,
  responseOf,
  sendResponse,
  streamedBodyOf,
  withBody,
  withHeader,
} from "./tunnel.ts";

// A follower serves reads itself, and forwards each write as HTTP to an owner, which handles it like a request from its own client.

const KIND = "forward";
/** How long the response to a write is delayed until this follower has received the write, too. */
const ARRIVAL_MS = 500;

/** These routes change nothing, or only the node that receives the request. */
const LOCAL_CHANGES: ReadonlySet<string> = new Set([
  "post /v1/query",
  "post /v1/policies/{bucket}/simulate",
  "post /v1/roles/{id}/try",
  "post /v1/schemas/{bucket}/try",
  "post /v1/login",
  "delete /v1/login",
  "post /v1/reload",
  "put /v1/dev/network",
  "post /cluster/sync",
  "post /cluster/repair",
  "post /cluster/repair/accept",
  "post /cluster/snapshot",
]);

/** Only members can serve these reads. */
const FORWARDED_READS: ReadonlySet<string> = new Set([
  "get /v1/receipts/{id}",
  "get /v1/operations/{id}",
  "get /v1/locks/{id}",
  "get /v1/uploads/{bucket}/{key}",
  "get /v1/buckets/{bucket}/key",
  "get /cluster/reach",
  "get /v1/services",
  "get /v1/backup",
  "get /cluster/gossip/keys",
]);

/** Handles a request under `/v1/kv` or `/v1/ops`. */
export type KeysHandler = (call: HttpRequest, isOps: boolean) => Promise<BufferedResponse>;

/** All request handlers of a node. */
export interface Handlers {
  readonly routes: readonly Route[];
  readonly onKeys: KeysHandler;
}

/** On a follower, wraps the handlers so that they forward writes. On a member, they stay as they are, and also serve its followers. */
export function withFollowers(api: Api, local: Handlers): Handlers {
  if (api.upstream) return new UpstreamProxy(api, api.upstream, local);
  const handlers = new Map<string, Handler>([
    ...local.routes.map((route) => [nameOf(route), route.handle] as const),
    ["kv", (call) => local.onKeys(call, false)],
    ["ops", (call) => local.onKeys(call, true)],
  ]);
  serveFollowers(api, KIND, async (channel, first, followerRegion) => {
    const request = callOn(channel, first);
    await sendResponse(
      channel,
      await handleAt({ api, handlers }, { ...request, call: { ...request.call, followerRegion } }),
    );
  });
  return local;
}

class UpstreamProxy implements Handlers {
  readonly routes: readonly Route[];
  readonly #api: Api;
  readonly #upstream: Upstream;
  readonly #local: Handlers;

  constructor(api: Api, upstream: Upstream, local: Handlers) {
    this.#api = api;
    this.#upstream = upstream;
    this.#local = local;
    this.routes = local.routes.map((route) => ({
      ...route,
      handle: (call, named) => this.#withSessionStamp(call, () => this.#handle(route, call, named)).then(responseOf),
    }));
  }

  onKeys(call: HttpRequest, isOps: boolean): Promise<BufferedResponse> {
    const respond = (): Promise<AnyResponse> =>
      isRead(call.method) || this.#isKeyInHome(call, isOps)
        ? this.#local.onKeys(call, isOps)
        : this.#forward({ call, route: isOps ? "ops" : "kv", named: "" });
    return this.#withSessionStamp(call, respond).then(bufferResponse);
  }

  /** Such a request goes straight to a holder. */
  #isKeyInHome(call: HttpRequest, isOps: boolean): boolean {
    const [{ bucket, key }, { state }] = [targetOf(call, isOps ? OPS : KV), this.#api.plane];
    return state !== null && bucket !== null && key !== null && Boolean(homeOf(state, bucket));
  }

  async #handle(route: Route, call: HttpRequest, named: string): Promise<AnyResponse> {
    const request = { call, route: nameOf(route), named };
    const isOwnRepair = named === this.#api.replica.repairProgress()?.id;
    const isLocal =
      route.method === "get" ? !FORWARDED_READS.has(request.route) || isOwnRepair : LOCAL_CHANGES.has(request.route);
    if (isLocal) return route.handle(call, named);
    if (request.route === "post /v1/batch") return this.#batch(request);
    return this.#forward(request, /^(?:admin|operate|policy)/.test(route.right) && route.method !== "get");
  }

  async #batch(request: RoutedRequest): Promise<AnyResponse> {
    const [api, { call }] = [this.#api, request];
    const batch = await admitBatch(api, call);
    const isInHome = (): boolean =>
      batch.isAtomic === true && api.db.records.shardOfAtomic(contextOf(call), batch) !== EVERYWHERE;
    if (batch.items.every(({ action }) => action === "get") && !isInHome()) return answerBatch(api, call, batch);
    const body = JSON.stringify({ ...batch.terms, items: batch.items });
    const buffered = { ...request, call: callWith(call, { body }) };
    return batch.terms?.edits
      ? forwardDeviceBatch(buffered, (attempt) => this.#forward(attempt))
      : this.#forward(buffered);
  }

  /** Rejects with 503 `no-upstream` if nothing has happened, and with 504 `outcome-unknown`. */
  async #forward(request: RoutedRequest, changesState = false): Promise<AnyResponse> {
    const { env, replica, tokens } = this.#api;
    const call = await withBody(request.call);
    try {
      const message = { head: headOf({ ...request, call }), bytes: call.body, isLast: !streamedBodyOf(call) };
      const { node, channel, first } = await this.#upstream.ask(KIND, message);
      const response = await receiveResponse(call, channel, first, node);
      // A client without a session also expects to read here what it has just written.
      const session = headerOf(response, "starling-session");
      if (session) await replica.waitFor(tokens.sessions.openList(session), ARRIVAL_MS).catch(ignoreTransient);
      if (changesState) await within(env, ARRIVAL_MS, this.#upstream.learnFrom(node));
      return request.route === "post /v1/import" ? await this.#afterImport(call, response) : response;
    } catch (error) {
      throw asUnknownOutcome(error);
    }
  }

  /** An import adds no writes to a session. But the stamp on a token makes the session's reads here wait for all that the owner has. */
  async #afterImport(call: HttpRequest, response: AnyResponse): Promise<AnyResponse> {
    const { env, replica, tokens } = this.#api;
    await replica.followerSync?.reach(env.clock.monotonicMs(), ARRIVAL_MS);
    const unchanged = call.headers.get("starling-session") ?? tokens.sessions.issue([]) ?? "";
    return withHeader(response, "starling-session", unchanged);
  }

  /** Stamps the session token of the response. If another node has responded, that node may have left more out of the session. */
  async #withSessionStamp(call: HttpRequest, respond: () => Promise<AnyResponse>): Promise<AnyResponse> {
    const api = this.#api;
    const beforeMs = stampOf(api, call.headers.get("starling-session"));
    const response = await respond();
    const session = headerOf(response, "starling-session");
    if (!session) return response;
    const atMs = headerOf(response, "starling-node") === api.replica.node ? beforeMs : api.env.clock.monotonicMs();
    return withHeader(response, "starling-session", stamped(api, session, atMs));
  }
}

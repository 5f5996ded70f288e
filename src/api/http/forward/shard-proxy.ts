import type { Placement } from "../../../cluster/placement/placement.ts";
import { EVERYWHERE, type Shard } from "../../../cluster/placement/shard-map.ts";
import type { HeldShard } from "../../../cluster/placement/shards/held-shard.ts";
import type { Delivery, RouteOptions, Router } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { Channel, Message } from "../../../runtime/transport/channels.ts";
import { hasContent } from "../../listener/body.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { type Api, apiOfShard, mustFitBody, problemAnswer } from "../handler/api.ts";
import {
  type AnyResponse,
  bufferResponse,
  callOn,
  headOf,
  isRead,
  isStream,
  type RoutedRequest,
  receiveResponse,
  sendResponse,
  streamedBodyOf,
  unavailabilityIn,
  untilEnd,
  withBody,
} from "./tunnel.ts";

export type Handler = (call: HttpRequest, named: string) => AnyResponse | Promise<AnyResponse>;
/** The handlers of one replica, by route. */
export type HandlersOf = (api: Api) => ReadonlyMap<string, Handler>;

interface ReplicaHandlers {
  readonly api: Api;
  readonly handlers: ReadonlyMap<string, Handler>;
}

/** Runs an HTTP request on one replica: a shard of this node, a shard at another node, or the data that every node holds. Each replica has
 *  the same handlers, and they know nothing of other replicas. */
export class ShardProxy {
  /** The API over the data that every node holds. */
  readonly api: Api;
  readonly placement: Placement;
  readonly router: Router;
  readonly #handlersOf: HandlersOf;
  readonly #sites = new WeakMap<HeldShard, ReplicaHandlers>();
  readonly #everywhere: () => ReadonlyMap<string, Handler>;

  /** @param everywhere the handlers over `api` */
  constructor(api: Api, placement: Placement, handlersOf: HandlersOf, everywhere: () => ReadonlyMap<string, Handler>) {
    this.api = api;
    this.placement = placement;
    this.router = api.db.router;
    this.#handlersOf = handlersOf;
    this.#everywhere = everywhere;
    this.router.serveForwarded((held, channel, first) => this.#serveForwarded(held, channel, first));
  }

  /** Resolves with the replica's response, which may be a problem. Rejects if no holder responded: 421 `lives-elsewhere`, 503 `no-holder`,
   *  Moved, 504 `outcome-unknown`. A streamed response is aborted if its holder is lost. */
  async send(shard: Shard, request: RoutedRequest, options: RouteOptions = {}): Promise<AnyResponse> {
    if (shard.number === EVERYWHERE.number) return handleAt({ api: this.api, handlers: this.#everywhere() }, request);
    let retryable = request;
    const delivery: Delivery<AnyResponse> = {
      here: (held) => this.#handleLocally(held, retryable),
      async pack() {
        retryable = { ...request, call: await withBody(request.call) };
        const { method, headers, body } = retryable.call;
        const isLast = !streamedBodyOf(retryable.call);
        // A holder gets a streamed body only after its first message.
        const mayRepeat = !isLast || (options.mayRepeat ?? (isRead(method) || headers.has("idempotency-key")));
        return {
          head: headOf(retryable),
          bytes: body,
          isLast,
          mayRepeat,
          isRead: retryable.route === "kv" && isRead(method),
        };
      },
      unpack: (channel, first, node) => receiveResponse(retryable.call, channel, first, node),
      // A streamed body can't be sent a second time.
      refusalIn: (response) => (streamedBodyOf(retryable.call) ? undefined : unavailabilityIn(response)),
    };
    return this.router.deliver(shard, request.call, delivery, options);
  }

  async #serveForwarded(held: HeldShard, channel: Channel, first: Message): Promise<void> {
    const request = callOn(channel, first);
    const response = await this.#handleLocally(held, request);
    await sendResponse(
      channel,
      isStream(response) ? response : this.#ifRoom(request.call, await bufferResponse(response)),
    );
  }

  /** A response waits in the link's queue for as long as the forwarding node is busy. */
  #ifRoom(call: HttpRequest, response: BufferedResponse): BufferedResponse {
    try {
      if (response.body) mustFitBody(this.api, call, response.body);
      return response;
    } catch (error) {
      return problemAnswer(this.api, call, error);
    }
  }

  async #handleLocally(held: HeldShard, request: RoutedRequest): Promise<AnyResponse> {
    const { route, call } = request;
    held.load.note(isRead(call.method), route === "kv" || route === "ops" ? call.path : null);
    held.busy += 1;
    const response = await handleAt(this.#siteOf(held), request);
    held.busy -= 1;
    return isStream(response) ? untilEnd(response, (listener) => held.onEnd(listener)) : response;
  }

  #siteOf(held: HeldShard): ReplicaHandlers {
    let site = this.#sites.get(held);
    if (!site) {
      const api = apiOfShard(this.api, this.router.localShard(held));
      site = { api, handlers: this.#handlersOf(api) };
      this.#sites.set(held, site);
    }
    return site;
  }
}

/** Runs the route's handler, and turns any error into a problem response. Never rejects. */
export async function handleAt(
  { api, handlers }: ReplicaHandlers,
  { call, route, named }: RoutedRequest,
): Promise<AnyResponse> {
  // A request from another node has no budget yet.
  const budget = call.budget || !hasContent(call) ? undefined : api.requestMemory.forRequest();
  try {
    const handler = handlers.get(route);
    if (!handler) throw new InputError("not-found", `the holder ${api.replica.node} has no call ${route}: upgrade it`);
    budget?.receive(call.body?.length ?? 0);
    return await handler(budget ? { ...call, budget } : call, named);
  } catch (error) {
    return problemAnswer(api, call, error);
  } finally {
    budget?.release();
  }
}

import type { Placement } from "../../../cluster/placement/placement.ts";
import { NoAnswer } from "../../../cluster/placement/rpc/shard-rpc.ts";
import { EVERYWHERE, type Shard } from "../../../cluster/placement/shard-map.ts";
import type { HeldShard } from "../../../cluster/placement/shards/held-shard.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { EMPTY_BYTES } from "../../../core/kernel/bytes.ts";
import { isInside } from "../../../core/metadata/homes.ts";
import type { Channel, Message } from "../../../runtime/transport/channels.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { type Api, apiOfShard, problemAnswer } from "../handler/api.ts";
import { clientAddressOf, urlOf } from "../handler/control.ts";
import { bodyIncomplete, readBody } from "../request/body.ts";
import { ProblemError } from "../../../db/problems.ts";
import type { HttpRequest } from "../request/request.ts";
import {
  type Addressed,
  type Answer,
  answerOn,
  callOn,
  headOf,
  isStream,
  sendAnswer,
  sendStream,
  untilEnd,
} from "./carried.ts";
import { LongSessions } from "../../../db/router/long-sessions.ts";

const KIND = "http";
/** A body up to this size is read before it is sent on, so that the next holder can get it too. A larger one goes on as a stream. */
const KEPT_BODY = { bytes: 2 ** 20, slug: "body-too-large", setting: "of a request that is sent on" } as const;
/** Tells the asking node that this holder takes the call, and waits for its body. */
const SEND_BODY = "send-body";

export type Handler = (call: HttpRequest, named: string) => Answer | Promise<Answer>;
/** The handlers of one replica, by route. */
export type HandlersOf = (api: Api) => ReadonlyMap<string, Handler>;

export interface Asking {
  /** True if the call may go to the next holder when a link breaks. By default reads may, and writes with an Idempotency-Key. */
  readonly mayRepeat?: boolean;
  /** Asks this holder, and no other. */
  readonly node?: string;
  /** True if no key and no value travels, so that `outside: refuse` doesn't apply. */
  readonly isAboutShard?: boolean;
}

interface Site {
  readonly api: Api;
  readonly handlers: ReadonlyMap<string, Handler>;
}

/** Lets one replica answer a call: a shard of this node, a shard at another node, or the data that every node holds. Each replica has the
 *  same handlers, and they know nothing of other replicas. */
export class ShardCalls {
  /** The API over the data that every node holds. */
  readonly api: Api;
  readonly placement: Placement;
  readonly sessions: LongSessions;
  readonly #handlersOf: HandlersOf;
  readonly #sites = new WeakMap<HeldShard, Site>();
  readonly #everywhere: () => ReadonlyMap<string, Handler>;

  /** @param everywhere the handlers over `api` */
  constructor(api: Api, placement: Placement, handlersOf: HandlersOf, everywhere: () => ReadonlyMap<string, Handler>) {
    this.api = api;
    this.placement = placement;
    this.sessions = new LongSessions(api, placement);
    this.#handlersOf = handlersOf;
    this.#everywhere = everywhere;
    placement.sending.serve(KIND, (held, channel, first) => this.#take(held, channel, first));
  }

  /** The API over a shard of this node. */
  apiOf(held: HeldShard): Api {
    return this.#siteOf(held).api;
  }

  /** Resolves with the replica's answer, which may be a problem. Rejects if no holder gave one: 421 `lives-elsewhere`, 503 `no-holder`,
   *  Moved, 504 `outcome-unknown`. A streamed answer breaks off if its holder is lost. */
  async ask(shard: Shard, asked: Addressed, asking: Asking = {}): Promise<Answer> {
    if (shard.number === EVERYWHERE.number) return answerAt({ api: this.api, handlers: this.#everywhere() }, asked);
    const held = this.placement.shards.find(shard.number);
    if (held?.isReady && asking.node === undefined) return this.#answerHere(held, asked);
    if (!asking.isAboutShard) this.mustBeAllowed(shard, asked.call);
    try {
      return await this.#sendOn(shard, { ...asked, call: await withBody(asked.call) }, asking);
    } catch (error) {
      if (!(error instanceof NoAnswer || error instanceof LinkError)) throw error;
      const advice =
        "the write may have been made or not. Send it again with an Idempotency-Key, so that it counts once";
      throw new ProblemError("outcome-unknown", `${error.message}: ${advice}`, { status: 504 });
    }
  }

  /** Throws 421 `lives-elsewhere` if no value of the shard's home may pass through this node. */
  mustBeAllowed(shard: Pick<Shard, "home">, call: Pick<HttpRequest, "isSecure">): void {
    const { api } = this;
    const { homes, members } = api.plane.state ?? {};
    const home = homes?.get(shard.home);
    if (home?.outside !== "refuse" || isInside(home, api.replica.region)) return;
    const inside = [...(members?.values() ?? [])].filter(
      ({ region, state }) => state === "active" && isInside(home, region),
    );
    const addresses = inside.flatMap(({ id }) => clientAddressOf(api, id) ?? []).map((one) => urlOf(api, one, call));
    const regions = home.regions.map(({ region }) => region);
    const [first] = addresses.sort();
    throw new ProblemError(
      "lives-elsewhere",
      `this bucket lives in home ${home.home}, and only nodes in ${regions.join(", ")} serve it: ask one of those${first ? `, such as ${first}` : ""}`,
      { status: 421, members: { home: home.home, regions, addresses } },
    );
  }

  async #sendOn(shard: Shard, asked: Addressed, { node, ...asking }: Asking): Promise<Answer> {
    const { method, headers, body, source } = asked.call;
    const stream = body === undefined ? source?.body : null;
    // A holder gets a streamed body only after its first message.
    const mayRepeat = stream ? true : (asking.mayRepeat ?? (isRead(method) || headers.has("idempotency-key")));
    const question = {
      kind: KIND,
      head: headOf(asked),
      bytes: body,
      isLast: !stream,
      mayRepeat,
      node,
      isRead: asked.route === "kv" && isRead(method),
    };
    const reached = await this.placement.sending.ask(shard, question);
    if (reached.here) return this.#answerHere(reached.here, asked);
    const { channel, first } = reached;
    if (!stream) return answerOn(channel, first);
    let isBroken = false;
    void sendStream(channel, stream, () => {
      isBroken = true;
    });
    // If the client's body breaks off, the client is at fault, and not the holder.
    const answer = channel.next().catch((error: unknown) => Promise.reject(isBroken ? bodyIncomplete() : error));
    return answerOn(channel, await answer);
  }

  async #take(held: HeldShard, channel: Channel, first: Message): Promise<void> {
    const asked = callOn(channel, first);
    if (!first.isLast) channel.send({ head: SEND_BODY });
    await sendAnswer(channel, await this.#answerHere(held, asked));
  }

  async #answerHere(held: HeldShard, asked: Addressed): Promise<Answer> {
    const { route, call } = asked;
    held.load.note(isRead(call.method), route === "kv" || route === "ops" ? call.path : null);
    held.busy += 1;
    const answer = await answerAt(this.#siteOf(held), asked);
    held.busy -= 1;
    return isStream(answer) ? untilEnd(answer, (listener) => held.onEnd(listener)) : answer;
  }

  #siteOf(held: HeldShard): Site {
    let site = this.#sites.get(held);
    if (!site) {
      const api = apiOfShard(this.api, held);
      site = { api, handlers: this.#handlersOf(api) };
      this.#sites.set(held, site);
    }
    return site;
  }
}

const isRead = (method: string): boolean => method === "GET" || method === "HEAD";

/** Never rejects. */
async function answerAt({ api, handlers }: Site, { call, route, named }: Addressed): Promise<Answer> {
  try {
    const handler = handlers.get(route);
    if (!handler) throw new InputError("not-found", `the holder ${api.replica.node} has no call ${route}: upgrade it`);
    return await handler(call, named);
  } catch (error) {
    return problemAnswer(api, call, error);
  }
}

/** The same call with its body at hand, unless the body is large or its length is unknown. */
export async function withBody(call: HttpRequest): Promise<HttpRequest> {
  if (call.body !== undefined) return call;
  if (isRead(call.method) || !call.source?.body) return { ...call, body: EMPTY_BYTES };
  const length = Number(call.headers.get("content-length") ?? Number.NaN);
  return length <= KEPT_BODY.bytes ? { ...call, body: await readBody(call, KEPT_BODY) } : call;
}

import { z } from "zod";
import type { ControlState } from "../../../core/metadata/state.ts";
import { Unavailable } from "../../../replica/api.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { type Channel, ChannelRefused, type Message } from "../../../runtime/transport/channels.ts";
import { count, parseBody, text } from "../../../runtime/transport/frames.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { whyClosed } from "../../control-plane/base-level.ts";
import { holdersOf, type Shard } from "../shard-map.ts";
import type { HeldShard } from "../shards/held-shard.ts";
import { lossText } from "../shards/held-shard.ts";
import type { Shards } from "../shards/shards.ts";
import type { ClientLinks } from "./client-links.ts";
import type { Detours } from "./detours.ts";
import type { ReplicaSelector } from "./replica-selector.ts";

// Request routing to shards, with failover among holders and a refresh of a stale routing table.

/** How long a request waits for a holder that is opening its shard, or for a state that names another holder. */
const WAIT_MS = 3_000;
const RETRY_MS = 100;
/** How long a request waits for a newer state from the other node. Then it continues without that state (I10). */
const LEARN_MS = 1_000;
const KIND = "shard";
const UNREACHABLE = "unreachable";
const NOT_READY = "not-ready";
/** All holders have lost the shard. */
const LOST = "lost";
/** A holder's refusal of a feed for which it has no memory, or which exceeds its number of feeds. */
export const FULL = "full";

const requestHead = z.object({
  kind: text,
  shard: count,
  /** The versions of the caller's table (core/metadata/homes.ts). */
  version: count,
  mapVersion: count,
  /** True if only a holder that is fit may take the request. */
  needsReady: z.boolean(),
  head: z.unknown(),
});

/** The first message of a conversation with a holder. */
export interface ShardRpcRequest extends Message {
  readonly kind: string;
  /** True if the next holder may be tried when a link breaks before the response has begun. */
  readonly mayRepeat: boolean;
  /** True if the request may go to any near holder, to spread the load. */
  readonly isRead?: boolean;
  /** Calls only this holder, even if it is not fit. */
  readonly node?: string | undefined;
  /** With `node`: that holder must be fit. */
  readonly needsFit?: boolean;
  /** The holders that have refused this request already. */
  readonly except?: readonly string[];
}

/** A holder that has accepted a request: this node itself, which has done nothing yet, or another node with its first message. */
export type ReachedHolder =
  | { readonly here: HeldShard }
  | { readonly here: null; readonly node: string; readonly channel: Channel; readonly first: Message };

export type ShardHandler = (held: HeldShard, channel: Channel, first: Message, from: string) => Promise<void>;

/** The caller routed by outdated homes of buckets. It has the new state now, and nothing has happened. */
export class Moved extends Unavailable {
  constructor() {
    super("moved", "the homes of buckets have just changed: try again");
  }
}

/** A request that must not be repeated was sent to a holder, and no response came. */
export class NoAnswer extends Error {
  override name = "NoAnswer";
}

export interface ShardRpcOptions {
  readonly env: Env;
  readonly self: string;
  readonly plane: { readonly state: ControlState | null; learnFrom(node: string): Promise<boolean> };
  readonly shards: Pick<Shards, "find">;
  readonly links: ClientLinks;
  readonly detours: Pick<Detours, "open">;
  readonly order: ReplicaSelector;
}

/** Routes a request about a shard to one of its holders. A node that doesn't hold the shard never looks for another holder. It
 *  refuses, and the caller fetches the newer table from it. */
export class ShardRpc {
  readonly #options: ShardRpcOptions;
  readonly #handlers = new Map<string, ShardHandler>();

  constructor(options: ShardRpcOptions) {
    this.#options = options;
    options.links.serve(KIND, (channel, first, from) => this.#accept(channel, first, from));
  }

  serve(kind: string, handler: ShardHandler): void {
    this.#handlers.set(kind, handler);
  }

  /** Like `serve`, for a feed whose reader reconnects when the channel closes. The handler must resolve when the feed ends. */
  serveFeed(kind: string, handler: ShardHandler): void {
    this.serve(kind, (held, channel, first, from) => {
      // A reader that comes to a degraded holder has found no better one.
      if (held.isFit && held.replica.owners.others.length > 0) held.feeds.add(channel);
      return handler(held, channel, first, from).finally(() => held.feeds.delete(channel));
    });
  }

  /** Finds a holder that is fit, else one that serves. Rejects with Unavailable `no-holder` or `too-many-streams`, with Moved, and with NoAnswer. */
  async call(shard: Shard, request: ShardRpcRequest): Promise<ReachedHolder> {
    const { env, plane } = this.#options;
    // While the cluster waits to open, a holder that runs a release before 0.2.0 would accept the request.
    const why = whyClosed(plane.state);
    if (why !== null) throw new Unavailable("not-serving", why);
    const { except = [] } = request;
    const mapVersion = plane.state?.sharding?.mapVersion;
    const untilMs = env.clock.monotonicMs() + WAIT_MS;
    for (;;) {
      const round = {
        mapVersion,
        refusals: new Map(except.map((node) => [node, "refused"])),
        noDetour: new Set(except),
      };
      for (const needsFit of request.node === undefined ? [true, false] : [request.needsFit ?? false]) {
        const reached = await this.#round(shard, request, { ...round, needsFit });
        if (reached) return reached;
      }
      const holds = (plane.state && holdersOf(plane.state, shard)?.holds) ?? [];
      if (this.#options.shards.find(shard.number)?.isLost || [...round.refusals.values()].includes(LOST))
        throw new Unavailable("no-holder", lossText(shard.name));
      const isDown = (node: string): boolean =>
        node !== this.#options.self && (round.refusals.get(node) ?? UNREACHABLE) === UNREACHABLE;
      const isHopeless = request.node !== undefined || except.length > 0 || holds.every(isDown);
      if (isHopeless || env.clock.monotonicMs() >= untilMs) {
        const full = [...round.refusals].find(([, why]) => why === FULL)?.[0];
        throw full ? holderIsFull(shard, full) : noHolder(shard, request.node ? [request.node] : holds);
      }
      await sleep(env.timers, RETRY_MS);
    }
  }

  /** Tries this node, then the holders with a direct link, and then the others through a detour. */
  async #round(shard: Shard, request: ShardRpcRequest, round: Round): Promise<ReachedHolder | null> {
    const { plane, shards, order, self } = this.#options;
    const { needsFit, refusals, noDetour } = round;
    const { state } = plane;
    const holders = state && holdersOf(state, shard);
    if (!state || !holders || state.sharding?.mapVersion !== round.mapVersion) throw new Moved();
    const here = (request.node ?? self) === self && !refusals.has(self) ? shards.find(shard.number) : undefined;
    if (here && (needsFit ? here.isFit : here.isServing)) return { here };
    const direct = request.node === undefined ? order.of(state, shard, holders, request.isRead) : [request.node];
    const mayTake = (node: string): boolean => (refusals.get(node) ?? NOT_READY) === NOT_READY;
    const needsDetour = (node: string): boolean =>
      !noDetour.has(node) && (refusals.get(node) === UNREACHABLE || (!direct.includes(node) && mayTake(node)));
    for (const isDetour of state.homes.get(shard.home)?.outside === "send-on" ? [false, true] : [false])
      for (const node of isDetour && request.node === undefined ? holders.holds : direct) {
        if (node === self || !(isDetour ? needsDetour(node) : mayTake(node))) continue;
        if (needsFit && order.isDegraded(node, shard)) {
          refusals.set(node, NOT_READY);
          continue;
        }
        const reached = await this.#callHolder(node, isDetour, shard, request, round);
        if (reached) return reached;
        if (plane.state?.sharding?.mapVersion !== round.mapVersion) throw new Moved();
      }
    return null;
  }

  async #callHolder(
    node: string,
    isDetour: boolean,
    shard: Shard,
    request: ShardRpcRequest,
    round: Round,
  ): Promise<ReachedHolder | null> {
    const { plane, links, detours, order, env } = this.#options;
    const { version = 0, mapVersion = 0 } = plane.state?.sharding ?? {};
    const { kind, bytes, isLast } = request;
    const head = { kind, shard: shard.number, version, mapVersion, needsReady: round.needsFit, head: request.head };
    const message = { head, bytes, isLast };
    try {
      const channel = await (isDetour ? detours : links).open(node, KIND, message);
      const first = await channel.next();
      if (!isDetour) order.answered(node);
      return { here: null, node, channel, first };
    } catch (error) {
      if (!(error instanceof LinkError)) throw error;
      const why = error instanceof ChannelRefused ? error.message : UNREACHABLE;
      round.refusals.set(node, why);
      if (isDetour && why === UNREACHABLE) round.noDetour.add(node);
      if (why === "moved") await within(env, LEARN_MS, plane.learnFrom(node));
      else if (![NOT_READY, LOST, FULL].includes(why) && !isDetour) order.failed(node, error.message);
      if (error instanceof ChannelRefused || request.mayRepeat) return null;
      throw new NoAnswer(`${node} holds shard ${shard.name}, and did not answer (${error.message})`);
    }
  }

  async #accept(channel: Channel, first: Message, from: string): Promise<void> {
    const { plane, shards, env } = this.#options;
    const request = parseBody(requestHead, first.head);
    if (request.version > (plane.state?.sharding?.version ?? 0)) await within(env, LEARN_MS, plane.learnFrom(from));
    const { version = 0, mapVersion = 0 } = plane.state?.sharding ?? {};
    const [held, handler] = [shards.find(request.shard), this.#handlers.get(request.kind)];
    const mayTake = held && (request.needsReady ? held.isFit : held.isServing) && request.mapVersion === mapVersion;
    if (!handler) return channel.refuse("unknown-kind");
    if (!mayTake && version > request.version) return channel.refuse("moved");
    if (!mayTake) return channel.refuse(held?.isLost ? LOST : NOT_READY);
    await handler(held, channel, { ...first, head: request.head }, from);
  }
}

interface Round {
  readonly needsFit: boolean;
  /** The version by which the calling code has chosen the shard. */
  readonly mapVersion: number | undefined;
  /** Why each holder has not accepted the request. */
  readonly refusals: Map<string, string>;
  /** The holders to which no detour is tried any more. */
  readonly noDetour: Set<string>;
}

function holderIsFull({ name }: Shard, node: string): Unavailable {
  return new Unavailable("too-many-streams", `${node} holds shard ${name}, and has no room for another reader`);
}

function noHolder({ name }: Shard, holders: readonly string[]): Unavailable {
  const holdersText = holders.length === 0 ? "no node holds it" : `it is held by ${holders.join(", ")}`;
  return new Unavailable("no-holder", `no holder of shard ${name} can answer now: ${holdersText}. Try again`);
}

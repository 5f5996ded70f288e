import { z } from "zod";
import type { ControlState } from "../../../core/metadata/state.ts";
import { Unavailable } from "../../../replica/api.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { type Channel, ChannelRefused, type Message } from "../../../runtime/transport/channels.ts";
import { count, parseBody, text } from "../../../runtime/transport/frames.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { holdersOf, type Shard } from "../shard-map.ts";
import type { HeldShard } from "../shards/held-shard.ts";
import type { Shards } from "../shards/shards.ts";
import type { ClientLinks } from "./client-links.ts";
import type { ReplicaSelector } from "./replica-selector.ts";

// Request routing to shards, with failover among holders and a refresh of a stale routing table.

/** How long a request waits for a holder that is opening its shard, or for news of another holder. */
const WAIT_MS = 3_000;
const AGAIN_MS = 100;
/** How long a request waits for a newer state from the other node. Then it goes on without (I10). */
const LEARN_MS = 1_000;
const KIND = "shard";

const questionHead = z.object({
  kind: text,
  shard: count,
  /** The versions of the asking node's table (core/metadata/homes.ts). */
  version: count,
  mapVersion: count,
  needsReady: z.boolean(),
  head: z.unknown(),
});

/** The first message of a conversation with a holder. */
export interface ShardRpcRequest extends Message {
  readonly kind: string;
  /** True if the next holder may be asked when a link breaks before the answer has begun. */
  readonly mayRepeat: boolean;
  /** True if the question may go to any near holder, to spread the load. */
  readonly isRead?: boolean;
  /** Asks only this holder, also if it is not ready. */
  readonly node?: string | undefined;
}

/** A holder that has taken a question: this node itself, which has done nothing yet, or another node with its first message. */
export type ReachedHolder =
  | { readonly here: HeldShard }
  | { readonly here: null; readonly node: string; readonly channel: Channel; readonly first: Message };

export type ShardHandler = (held: HeldShard, channel: Channel, first: Message, from: string) => Promise<void>;

/** The buckets have other homes than the asking node thought. It knows better now, and nothing has happened. */
export class Moved extends Unavailable {
  constructor() {
    super("moved", "the homes of buckets have just changed: try again");
  }
}

/** A question that must not be repeated was sent to a holder, and no answer came. */
export class NoAnswer extends Error {
  override name = "NoAnswer";
}

export interface ShardRpcOptions {
  readonly env: Env;
  readonly self: string;
  readonly plane: { readonly state: ControlState | null; learnFrom(node: string): Promise<boolean> };
  readonly shards: Pick<Shards, "find">;
  readonly links: ClientLinks;
  readonly order: ReplicaSelector;
}

/** Routes a request about a shard to one of its holders. A question goes one hop, never two: a node that doesn't hold the shard refuses,
 *  and the asking node learns the newer table from it. */
export class ShardRpc {
  readonly #o: ShardRpcOptions;
  readonly #handlers = new Map<string, ShardHandler>();

  constructor(options: ShardRpcOptions) {
    this.#o = options;
    options.links.serve(KIND, (channel, first, from) => this.#take(channel, first, from));
  }

  serve(kind: string, handler: ShardHandler): void {
    this.#handlers.set(kind, handler);
  }

  /** Finds a holder that is ready, else one that serves. Rejects with Unavailable `no-holder`, with Moved, and with NoAnswer. */
  async ask(shard: Shard, question: ShardRpcRequest): Promise<ReachedHolder> {
    const { env, plane } = this.#o;
    const mapVersion = plane.state?.sharding?.mapVersion;
    const untilMs = env.clock.monotonicMs() + WAIT_MS;
    for (;;) {
      const refusals = new Map<string, string>();
      for (const needsReady of question.node === undefined ? [true, false] : [false]) {
        const reached = await this.#round(shard, question, { needsReady, mapVersion, refusals });
        if (reached) return reached;
      }
      const holds = (plane.state && holdersOf(plane.state, shard)?.holds) ?? [];
      const isAway = (node: string): boolean =>
        node !== this.#o.self && (refusals.get(node) ?? "unreachable") === "unreachable";
      const isHopeless = question.node !== undefined || holds.every(isAway);
      if (isHopeless || env.clock.monotonicMs() >= untilMs)
        throw noHolder(shard, question.node ? [question.node] : holds);
      await sleep(env.timers, AGAIN_MS);
    }
  }

  async #round(shard: Shard, question: ShardRpcRequest, round: Round): Promise<ReachedHolder | null> {
    const { plane, shards, order, self } = this.#o;
    const { needsReady, refusals } = round;
    const { state } = plane;
    const holders = state && holdersOf(state, shard);
    if (!state || !holders || state.sharding?.mapVersion !== round.mapVersion) throw new Moved();
    const here = (question.node ?? self) === self ? shards.find(shard.number) : undefined;
    if (here && (needsReady ? here.isReady : here.isServing)) return { here };
    const others = question.node === undefined ? order.of(state, shard, holders, question.isRead) : [question.node];
    for (const node of others) {
      if (node === self || (refusals.get(node) ?? "not-ready") !== "not-ready") continue;
      const reached = await this.#askOne(node, shard, question, round);
      if (reached) return reached;
      if (plane.state?.sharding?.mapVersion !== round.mapVersion) throw new Moved();
    }
    return null;
  }

  async #askOne(node: string, shard: Shard, question: ShardRpcRequest, round: Round): Promise<ReachedHolder | null> {
    const { plane, links, order, env } = this.#o;
    const { version = 0, mapVersion = 0 } = plane.state?.sharding ?? {};
    const { kind, bytes, isLast } = question;
    const head = { kind, shard: shard.number, version, mapVersion, needsReady: round.needsReady, head: question.head };
    try {
      const channel = await links.open(node, KIND, { head, bytes, isLast });
      const first = await channel.next();
      order.answered(node);
      return { here: null, node, channel, first };
    } catch (error) {
      if (!(error instanceof LinkError)) throw error;
      const why = error instanceof ChannelRefused ? error.message : "unreachable";
      round.refusals.set(node, why);
      if (why === "moved") await within(env, LEARN_MS, plane.learnFrom(node));
      else if (why !== "not-ready") order.failed(node, error.message);
      if (error instanceof ChannelRefused || question.mayRepeat) return null;
      throw new NoAnswer(`${node} holds shard ${shard.name}, and did not answer (${error.message})`);
    }
  }

  async #take(channel: Channel, first: Message, from: string): Promise<void> {
    const { plane, shards, env } = this.#o;
    const asked = parseBody(questionHead, first.head);
    if (asked.version > (plane.state?.sharding?.version ?? 0)) await within(env, LEARN_MS, plane.learnFrom(from));
    const { version = 0, mapVersion = 0 } = plane.state?.sharding ?? {};
    const [held, handler] = [shards.find(asked.shard), this.#handlers.get(asked.kind)];
    const isFit = held && (asked.needsReady ? held.isReady : held.isServing) && asked.mapVersion === mapVersion;
    if (!handler) return channel.refuse("unknown-kind");
    if (!isFit) return channel.refuse(version > asked.version ? "moved" : "not-ready");
    await handler(held, channel, { ...first, head: asked.head }, from);
  }
}

interface Round {
  readonly needsReady: boolean;
  /** The version by which the asking code has chosen the shard. */
  readonly mapVersion: number | undefined;
  /** Why each holder has not taken the question. */
  readonly refusals: Map<string, string>;
}

function noHolder({ name }: Shard, holders: readonly string[]): Unavailable {
  const whom = holders.length === 0 ? "no node holds it" : `it is held by ${holders.join(", ")}`;
  return new Unavailable("no-holder", `no holder of shard ${name} can answer now: ${whom}. Try again`);
}

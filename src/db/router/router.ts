import type { Placement } from "../../cluster/placement/placement.ts";
import { Moved, NoAnswer, type ReachedHolder, type ShardRpcRequest } from "../../cluster/placement/rpc/shard-rpc.ts";
import { EVERYWHERE, type Shard } from "../../cluster/placement/shard-map.ts";
import type { HeldShard } from "../../cluster/placement/shards/held-shard.ts";
import { nameOfHome } from "../../core/metadata/generations.ts";
import { isInside } from "../../core/metadata/homes.ts";
import { present } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { hasRoomOnLinks } from "../../runtime/env/responses.ts";
import type { Channel, Message } from "../../runtime/transport/channels.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { RowKey } from "../../storage/store.ts";
import { clientAddressOf, urlOf } from "../addresses.ts";
import type { Context } from "../context.ts";
import { type LocalShard, openHeld } from "../local-shard.ts";
import { INTERNAL, problemOf } from "../problems.ts";
import { NoMemory } from "../request-budget.ts";
import { LongSessions } from "./long-sessions.ts";
import { isReplicaRefusal, slugOf, withSender } from "./refusals.ts";
import type { ShardOp } from "./shard-op.ts";
import {
  bytesOf,
  errorIn,
  headOf,
  KIND,
  problemReply,
  type RequestHead,
  received,
  replyOn,
  requestHead,
  sendReply,
  untilEnd,
  type WireReply,
} from "./wire.ts";

export interface RouteOptions {
  /** True if the operation may go to the next holder when a link breaks. By default reads may, and writes with an idempotency key. */
  readonly mayRepeat?: boolean;
  /** Sends the operation only to this holder. */
  readonly node?: string;
  /** True if no key and no value is sent, so that `outside: refuse` doesn't apply. */
  readonly isAboutShard?: boolean;
}

/** A request to deliver to a holder: an operation, or a client's request that is forwarded unchanged. */
export interface Delivery<O> {
  /** Runs the request at this node, which may have become a holder after `pack`. */
  here(held: HeldShard): Promise<O>;
  pack(): Packed | Promise<Packed>;
  /** Decodes the response of another node. */
  unpack(channel: Channel, first: Message, node: string): O | Promise<O>;
  /** The slug of the error in a response, if the request can be sent again. */
  refusalIn(response: O): string | undefined;
}
type Packed = Omit<ShardRpcRequest, "kind" | "node" | "except">;

/** Handles a client's request that another node has forwarded unchanged. */
export type Forwarded = (held: HeldShard, channel: Channel, first: Message) => Promise<void>;

/** Request routing: runs each operation at a replica of its shard. That is a shard of this node, a shard at another node, or the data
 *  that every node holds, which counts as a home with one local shard. */
export class Router {
  readonly everywhere: LocalShard;
  readonly sessions: LongSessions;
  readonly #shards = new WeakMap<HeldShard, LocalShard>();
  readonly #ops = new Map<string, ShardOp<unknown, unknown>>();
  #forwarded: Forwarded | undefined;

  constructor(everywhere: LocalShard) {
    this.everywhere = everywhere;
    this.sessions = new LongSessions(everywhere);
    everywhere.placement?.shardRpc.serve(KIND, (held, channel, first) => this.#handleRequest(held, channel, first));
  }

  /** Throws if the node has no placement. Every node that knows of a home has one. */
  get placement(): Placement {
    return present(this.everywhere.placement, "a node with homes has a placement");
  }

  /** Lets other nodes run this operation on the shards of this node. */
  serve<I, O>(op: ShardOp<I, O>): void {
    this.#ops.set(op.name, op);
  }

  /** Sets the handler for requests from other nodes that name no registered operation. */
  serveForwarded(take: Forwarded): void {
    this.#forwarded = take;
  }

  shardOf(key: RowKey): Shard {
    return this.everywhere.placement?.shardOf(key) ?? EVERYWHERE;
  }

  localShard(held: HeldShard): LocalShard {
    let shard = this.#shards.get(held);
    if (!shard) {
      shard = openHeld(this.everywhere, held);
      this.#shards.set(held, shard);
    }
    return shard;
  }

  /** Runs the operation on one shard. Rejects with its error, or, if no holder responded, with 421 `lives-elsewhere`, 503 `no-holder`,
   *  Moved, or 504 `outcome-unknown`. */
  one<I, O>(shard: Shard, op: ShardOp<I, O>, context: Context, input: I, options: RouteOptions = {}): Promise<O> {
    if (shard.number === EVERYWHERE.number) return op.run(this.everywhere, context, input);
    const delivery: Delivery<O> = {
      here: (held) => this.#runHere(held, op, context, input),
      pack() {
        const request = op.codec.request(input);
        const { mayRepeat = op.isRead || context.idempotencyKey !== undefined } = options;
        return { head: headOf(op, context, request), bytes: bytesOf(request.body), isLast: true, mayRepeat };
      },
      refusalIn: (output) => op.refusalIn?.(output),
      unpack(channel, first, node) {
        const reply = replyOn(channel, withSender(first, node));
        if (reply.status >= 400) throw errorIn(reply);
        return op.codec.output(reply);
      },
    };
    return this.deliver(shard, context, delivery, options);
  }

  /** Delivers a request to a holder of a home's shard: this node if it is fit, else the first other holder that accepts. If that holder
   *  refuses for a local reason, such as a full disk, the next holder is tried. If all refuse, the first refusal is the response.
   *  Rejects like `one`. */
  async deliver<O>(
    shard: Shard,
    context: Pick<Context, "isSecure" | "followerRegion">,
    delivery: Delivery<O>,
    { node, isAboutShard }: Omit<RouteOptions, "mayRepeat">,
  ): Promise<O> {
    const here = node === undefined && context.followerRegion === undefined ? this.fitHere(shard) : undefined;
    if (!here && !isAboutShard) this.mustBeAllowed(shard, context);
    const self = this.everywhere.replica.node;
    const except: string[] = [];
    let firstRefusal: Promise<O> | undefined;
    try {
      for (;;) {
        const reached =
          here && !firstRefusal
            ? { here }
            : await this.placement.shardRpc.call(shard, { ...(await delivery.pack()), kind: KIND, node, except });
        const holder = "node" in reached ? reached.node : self;
        if (!reached.here && !reached.first.isLast) this.#countUnread(reached.channel);
        const response = respond(delivery, reached);
        const slug = await response.then((output) => delivery.refusalIn(output), slugOf);
        if (node !== undefined || !isReplicaRefusal(slug)) return await response;
        firstRefusal ??= response;
        except.push(holder);
        if (holder !== self) this.placement.order.failed(holder, slug);
      }
    } catch (error) {
      if (firstRefusal && slugOf(error) === "no-holder") return firstRefusal;
      throw asUnknownOutcome(error);
    }
  }

  /** A holder sends a streamed response up to the channel's window, whether or not the client reads. */
  #countUnread(channel: Channel): void {
    const page = this.everywhere.streamMemory.page();
    channel.onUnread = (bytes) => page.holdBytes(bytes);
  }

  /** This node's replica of a home's shard, if requests should go to it. */
  fitHere(shard: Shard): HeldShard | undefined {
    const held = this.placement.shards.find(shard.number);
    return held?.isFit ? held : undefined;
  }

  /** Throws 421 `lives-elsewhere` if no value of the shard's home may pass through this node. */
  mustBeAllowed(shard: Pick<Shard, "home">, context: Pick<Context, "isSecure" | "followerRegion">): void {
    const { everywhere } = this;
    const { homes, members } = everywhere.plane.state ?? {};
    const home = homes?.get(shard.home);
    const { region: here } = everywhere.replica;
    if (home?.outside !== "refuse" || (isInside(home, here) && isInside(home, context.followerRegion ?? here))) return;
    const inside = [...(members?.values() ?? [])].filter(
      ({ region, state }) => state === "active" && isInside(home, region),
    );
    const addresses = inside
      .flatMap(({ id }) => clientAddressOf(everywhere, id) ?? [])
      .map((address) => urlOf(everywhere, address, context));
    const regions = home.regions.map(({ region }) => region);
    const [first] = addresses.sort();
    throw new ProblemError(
      "lives-elsewhere",
      `this bucket lives in home ${nameOfHome(home.home)}, and only nodes in ${regions.join(", ")} serve it: ask one of those${first ? `, such as ${first}` : ""}`,
      { status: 421, members: { home: nameOfHome(home.home), regions, addresses } },
    );
  }

  async #runHere<I, O>(held: HeldShard, op: ShardOp<I, O>, context: Context, input: I): Promise<O> {
    held.load.note(op.isRead, null);
    held.busy += 1;
    try {
      return await op.run(this.localShard(held), context, input);
    } finally {
      held.busy -= 1;
    }
  }

  async #handleRequest(held: HeldShard, channel: Channel, first: Message): Promise<void> {
    const head = parseBody(requestHead, first.head);
    const op = this.#ops.get(head.route);
    if (!op) return present(this.#forwarded, "the HTTP API takes what is no operation")(held, channel, first);
    await sendReply(channel, await this.#replyTo(held, op, head, first.bytes));
  }

  /** Never rejects. */
  async #replyTo(
    held: HeldShard,
    op: ShardOp<unknown, unknown>,
    head: RequestHead,
    bytes?: Uint8Array,
  ): Promise<WireReply> {
    try {
      const [context, request] = received(head, bytes);
      const reply = op.codec.reply(
        await this.#runHere(held, op, context, op.codec.input(request)),
        this.everywhere,
        context,
      );
      const { body } = reply;
      if (body instanceof ReadableStream) return { ...reply, body: untilEnd(body, (end) => held.onEnd(end)) };
      if (op.isRead && !hasRoomOnLinks(this.everywhere.env.account, body.length)) throw new NoMemory();
      return reply;
    } catch (error) {
      const known = problemOf(error);
      const failure = error instanceof Error ? (error.stack ?? error.message) : String(error);
      if (!known)
        this.everywhere.env.log.error("http.failed", { request: head.id, method: head.method, path: op.name, failure });
      return problemReply({ ...(known?.problem ?? INTERNAL), instance: head.id }, known?.headers ?? {});
    }
  }
}

async function respond<O>(delivery: Delivery<O>, reached: ReachedHolder): Promise<O> {
  return reached.here ? delivery.here(reached.here) : delivery.unpack(reached.channel, reached.first, reached.node);
}

/** Makes a second attempt if a bucket moved to another home during the first. Each attempt must look up its shards again. */
export function retryIfMoved<T>(attempt: () => Promise<T>): Promise<T> {
  return attempt().catch((error: unknown) => (error instanceof Moved ? attempt() : Promise.reject(error)));
}

/** After a broken link, nobody knows whether the holder has run the operation. */
export function asUnknownOutcome(error: unknown): unknown {
  if (!(error instanceof NoAnswer || error instanceof LinkError)) return error;
  const advice =
    "the write may or may not have been made. Send it again with an Idempotency-Key, so that it is applied once";
  return new ProblemError("outcome-unknown", `${error.message}: ${advice}`, { status: 504 });
}

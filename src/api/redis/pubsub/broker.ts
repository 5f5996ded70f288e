import { InputError } from "../../../kernel/assert.ts";
import { LruMap } from "../../../kernel/lru-map.ts";
import { Signal } from "../../../runtime/async/signal.ts";
import { pollUntil, withTimeout } from "../../../runtime/async/timeout.ts";
import type { Timer } from "../../../runtime/env/env.ts";
import type { MemoryClaim } from "../../../runtime/env/memory-account.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { type ChannelRpc, callOnChannel, type Outgoing } from "../../../runtime/transport/rpc.ts";
import type { GatewayParts } from "../../gateway/gateway.ts";
import type { ConnectionMemory } from "../connection-memory.ts";
import {
  type Batch,
  type Counts,
  DELIVER,
  type Publication,
  type Receipt,
  type Receiver,
  SURVEY,
  type Survey,
} from "./calls.ts";
import { channelBucketOf } from "./channels.ts";
import { type Attempt, HEDGE_MS, Outbox, type Peer, QUEUE, type Route } from "./outbox.ts";
import { Subscriptions } from "./subscriptions.ts";

// One node's part in pub/sub: it drives the outbox, delivers the batches of other nodes, and asks them for their subscriptions.

const POLL_MS = 100;
/** How long PUBSUB waits for a node that is not known to be unreachable. */
const SURVEY_MS = 3_000;
/** How long a node that stops keeps sending its last messages. */
const DRAIN_MS = 1_000;
/** After this time, the delivery of a batch yields to the event loop. */
const TURN_MS = 10;
/** A sender repeats a batch only for seconds, so the runs that sent nothing for longest can be forgotten. */
const ORIGINS_MAX = 4_096;

export class Broker implements Receiver {
  readonly bucket: string;
  readonly subscriptions: Subscriptions;
  readonly #parts: GatewayParts;
  readonly #memory: ConnectionMemory;
  readonly #outbox: Outbox;
  readonly #outboxClaim: MemoryClaim;
  readonly #run: number;
  readonly #startedMs: number;
  /** The number of the next message from each run of another node. */
  readonly #origins = new LruMap<number, { next: number }>(ORIGINS_MAX);
  readonly #polled = new Signal();
  #timer: Timer | null = null;
  #isPollDue = false;
  #isStopped = false;

  constructor(parts: GatewayParts, memory: ConnectionMemory) {
    const { env, requests } = parts;
    this.#parts = parts;
    this.bucket = channelBucketOf(parts);
    this.subscriptions = new Subscriptions(this.bucket, memory.addMessages);
    this.#memory = memory;
    this.#outboxClaim = env.account.claim("redis");
    const bytesMax = Math.min(QUEUE.bytesMax, QUEUE.share * env.account.bytesMaxOf("redis"));
    this.#outbox = new Outbox(bytesMax, (count) => {
      requests.messages.dropped += count;
    });
    this.#run = env.rng.u32() * 2 ** 20 + env.rng.below(2 ** 20);
    this.#startedMs = env.clock.monotonicMs();
  }

  /** Waits while a reachable node is far behind, or unread messages fill the memory. Resolves with the number of
   *  receivers at this node.
   *  @param publisher the number of its connection */
  async publish(publication: Publication, publisher: number): Promise<number> {
    while ((this.#outbox.isFull || this.#memory.isFullOfMessages) && !this.#isStopped)
      await (this.#outbox.isFull ? this.#polled.wait() : this.#memory.messagesFreed());
    this.#parts.requests.messages.published += 1;
    this.#outbox.add(publication, this.#nowMs);
    this.#countOutbox();
    this.#pollSoon();
    return this.#deliver(publication, publisher);
  }

  async receive({ origin, first, publications, lease }: Batch): Promise<Receipt> {
    const isLeased = (): boolean => lease?.run === this.#run && this.#nowMs - this.#startedMs <= lease.untilMs;
    let isAccepted = isLeased();
    const from = this.#origins.get(origin) ?? { next: 0 };
    this.#origins.set(origin, from, 1);
    let turnEndMs = this.#nowMs + TURN_MS;
    for (const [at, publication] of isAccepted ? publications.entries() : []) {
      while (isAccepted && this.#memory.isFullOfMessages) {
        await this.#memory.messagesFreed();
        isAccepted = isLeased();
      }
      if (!isAccepted) break;
      if (first + at < from.next) continue;
      from.next = first + at + 1;
      this.#deliver(publication, null);
      if (this.#nowMs <= turnEndMs) continue;
      await new Promise<void>((resolve) => this.#parts.env.timers.soon(resolve));
      turnEndMs = this.#nowMs + TURN_MS;
    }
    return { run: this.#run, uptimeMs: this.#nowMs - this.#startedMs, isAccepted };
  }

  count(survey: Survey): Counts {
    return this.subscriptions.count(survey);
  }

  /** Passes on the counts of this node, and of each node that responds in time. */
  async survey(survey: Survey, take: (counts: Counts) => void): Promise<void> {
    const { timers } = this.#parts.env;
    const ask = async ({ node, routes, seemsDown }: Peer): Promise<Counts> => {
      // A proxy refuses at once if it has no link either, but a direct attempt would wait for its timeout.
      const [route = "detour", other] = seemsDown ? [] : routes;
      const first = this.#call(node, route, SURVEY, survey);
      const early = await withTimeout(timers, HEDGE_MS, first, () => "failed" as const);
      if (early !== "failed") return early;
      const calls = other ? [first, this.#call(node, other, SURVEY, survey)] : [first];
      const last = Promise.all(calls).then((outcomes) => outcomes.find((each) => each !== "failed") ?? []);
      return Promise.race(calls.map(async (call) => call.then((counts) => (counts === "failed" ? last : counts))));
    };
    take(this.count(survey));
    await Promise.all(this.#peers().map((peer) => withTimeout(timers, SURVEY_MS, ask(peer), () => []).then(take)));
  }

  async stop(): Promise<void> {
    await pollUntil(this.#parts.env, () => this.#outbox.isSent, DRAIN_MS);
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#countOutbox();
    this.#polled.notify();
  }

  #countOutbox(): void {
    this.#outboxClaim.resize(this.#isStopped ? 0 : this.#outbox.bytes);
  }

  get #nowMs(): number {
    return this.#parts.env.clock.monotonicMs();
  }

  #deliver(publication: Publication, publisher: number | null): number {
    const receivers = this.subscriptions.deliver(publication, publisher);
    this.#parts.requests.messages.delivered += receivers;
    return receivers;
  }

  #peers(): Peer[] {
    return (this.#parts.placement?.peers() ?? []).map(({ node, isUp, isAlive }) => ({
      node,
      routes: isUp ? ["direct", "detour"] : ["detour", "direct"],
      seemsDown: !isUp && !isAlive,
    }));
  }

  #pollSoon(): void {
    if (!this.#isPollDue) this.#parts.env.timers.soon(() => this.#poll());
    this.#isPollDue = true;
  }

  #poll(): void {
    this.#isPollDue = false;
    if (this.#isStopped) return;
    for (const attempt of this.#outbox.poll(this.#peers(), this.#nowMs)) void this.#send(attempt);
    this.#countOutbox();
    this.#polled.notify();
    if (this.#outbox.isEmpty) return;
    this.#timer ??= this.#parts.env.timers.after(POLL_MS, () => {
      this.#timer = null;
      this.#poll();
    });
  }

  async #send(attempt: Attempt): Promise<void> {
    const batch = { ...attempt.batch, bucket: this.bucket, origin: this.#run };
    const outcome = await this.#call(attempt.node, attempt.route, DELIVER, batch);
    this.#outbox.settle(attempt, outcome, this.#nowMs);
    this.#pollSoon();
  }

  /** Has no timeout: a call ends with its link. */
  async #call<Request, Response>(
    node: string,
    route: Route,
    rpc: ChannelRpc<Request, Response>,
    request: NoInfer<Outgoing<Request>>,
  ): Promise<Response | "failed"> {
    const links = this.#parts.placement?.[route === "direct" ? "links" : "detours"];
    try {
      return links ? await callOnChannel(links, node, rpc, request) : "failed";
    } catch (error) {
      if (error instanceof LinkError || error instanceof InputError) return "failed";
      throw error;
    }
  }
}

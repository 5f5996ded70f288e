import { boundedIn, type Dot, dotKey, type Held, type Row, samePath, type Witnesses } from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { pollUntil } from "../../runtime/async/timeout.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { ExpiryFilter } from "../expiry/expiry-filter.ts";
import type { Peers } from "../peers/peers.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Pipeline } from "../write/pipeline.ts";
import type { Counter } from "./share-handoff.ts";

// Opens the counters with bounds that this node has created (crdt/escrow/escrow-opening.ts): right after the creation, and again
// when a sale needs the stock. If both fail, share-merger.ts opens the counter once all owners have it.

/** The pause between queries to a peer that doesn't have the counter yet, or has no link. */
const RETRY_MS = 20;
/** How long to wait for the push of entries that a peer has and this node is missing, before this node pulls them. */
const PUSHED_MS = 200;

const OPENING = { author: "starling", reason: "a new counter is opened for sales" };

export interface StockOpenerOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly owners: ReplicaSet;
  readonly pipeline: Pipeline;
  readonly expiryFilter: Pick<ExpiryFilter, "show">;
  readonly waiting: VectorWaiters;
  readonly peers: Pick<Peers, "outgoing" | "countsIn">;
}

/** One attempt to open a counter. */
interface Attempt {
  readonly partition: number;
  /** The dot that stores the unopened share. */
  readonly dot: Dot;
  /** The peers that have the dot, and whose earlier writes are here. True for those that count in a majority: a node
   *  that has just started may have forgotten a rival (peers/quorum-fence.ts). */
  readonly witnesses: Map<NodeId, boolean>;
  isOver: boolean;
}

export class StockOpener {
  readonly #options: StockOpenerOptions;
  readonly #inFlight = new Map<string, Promise<boolean>>();
  #isStopped = false;

  constructor(options: StockOpenerOptions) {
    this.#options = options;
  }

  get inFlight(): number {
    return this.#inFlight.size;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** The share that this node has to open, if there is one. */
  dueIn(held: readonly Held[]): Held | undefined {
    return held.find(({ unopened, run }) => unopened && this.#options.pipeline.runs.mayCountFor(run));
  }

  /** Resolves with true once the share no longer waits: it was opened, outranked or deleted. Concurrent callers share
   *  one attempt.
   *  @param isForSale if true and the time runs out, a counter that was created with `sellAlone` is opened alone */
  open(counter: Counter, share: Held, timeoutMs: number, isForSale: boolean): Promise<boolean> {
    const id = JSON.stringify([counter.bucket, counter.key, dotKey(share.name), isForSale]);
    const known = this.#inFlight.get(id);
    if (known) return known;
    const outcome = this.#open(counter, share, timeoutMs, isForSale)
      .catch((error: unknown) => ignoreTransient(error) ?? false)
      .finally(() => this.#inFlight.delete(id));
    this.#inFlight.set(id, outcome);
    return outcome;
  }

  async #open(counter: Counter, share: Held, timeoutMs: number, isForSale: boolean): Promise<boolean> {
    const { env, peers, pipeline } = this.#options;
    const untilMs = env.clock.monotonicMs() + timeoutMs;
    const { dot } = present(share.unopened, "the share is unopened");
    const attempt: Attempt = { partition: pipeline.place(counter).partition, dot, witnesses: new Map(), isOver: false };
    for (const peer of peers.outgoing) void this.#ask(peer, attempt);
    try {
      for (let tried: Witnesses = "none"; tried !== "all";) {
        const hasMore = (): boolean => this.#isStopped || this.#witnessesOf(attempt) !== tried;
        if (!(await pollUntil(env, hasMore, untilMs - env.clock.monotonicMs())) || this.#isStopped) break;
        tried = this.#witnessesOf(attempt);
        if (tried !== "none" && (await this.#write(counter, share, tried))) return true;
      }
    } finally {
      attempt.isOver = true;
    }
    return isForSale && !this.#isStopped && this.#write(counter, share, "none");
  }

  #witnessesOf({ partition, witnesses }: Attempt): Witnesses {
    const { owners, peers } = this.#options;
    if (owners.notServing !== null || owners.mayBeMore()) return "none";
    if (owners.others.every(({ id }) => witnesses.has(id))) return "all";
    const votes = owners.all.filter(({ id }) => (id === owners.self ? peers.countsIn([partition]) : witnesses.get(id)));
    return 2 * votes.length > owners.all.length ? "majority" : "none";
  }

  async #ask(peer: OutboundPeer, attempt: Attempt): Promise<void> {
    while (!attempt.isOver) {
      if (peer.isUp) await this.#askOnce(peer, attempt).catch(ignoreTransient);
      if (attempt.witnesses.get(peer.node)) return;
      await sleep(this.#options.env.timers, RETRY_MS);
    }
  }

  async #askOnce(peer: OutboundPeer, { partition, dot, witnesses }: Attempt): Promise<void> {
    const { waiting } = this.#options;
    const { vectors, isCaughtUp } = await peer.vectorProbe.ask([partition]);
    const vector = vectors.get(partition);
    if (!vector) return;
    const isHere = async (): Promise<boolean> => (await waiting.wait([{ partition, vector }], PUSHED_MS)).length === 0;
    if (!(await isHere())) await peer.sync(true);
    else if (vector.covers(dot)) witnesses.set(peer.node, isCaughtUp);
  }

  /** The transaction decides whether the witnesses suffice, because a rival may arrive until then. */
  async #write({ bucket, key, path }: Counter, { name }: Held, witnesses: Witnesses): Promise<boolean> {
    const ops = [{ path, slot: { op: "open", share: name, witnesses } } as const];
    const [result] = await this.#options.pipeline.write([{ bucket, key, ops, seen: "blind", ...OPENING }]);
    if (result instanceof Error) throw result;
    const { row } = this.#options.expiryFilter.show(present(result, "each request has a result").row);
    return !awaitsOpening(row, path, name);
  }
}

function awaitsOpening(row: Row, path: readonly string[], name: Dot): boolean {
  const held = boundedIn(row).find((counter) => samePath(counter.path, path))?.held ?? [];
  return held.some((share) => share.unopened && dotKey(share.name) === dotKey(name));
}

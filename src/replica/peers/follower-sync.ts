import type { VersionVector } from "../../../crdt/index.ts";
import type { NodeId } from "../../core/kernel/ids.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { within } from "../../runtime/async/timeout.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import { AWAIT_MS } from "../relay/ack-requests.ts";
import { seenOf } from "../types/records.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Durability } from "./durability.ts";
import { askVectors } from "./owner-probe.ts";
import type { Peers } from "./peers.ts";

// Owners forget what all of them have: session tokens leave it out, and moves go on. A follower may lack it all the same. So it asks one
// owner for its vectors and waits until it has as much, as a Raft follower does with a read index.

const COMPARE_EVERY_MS = 5_000;
const RETRY_MS = 100;
const ONE_OWNER = { among: "owners", amount: 1 } as const;

export interface FollowerSyncOptions {
  readonly env: Pick<Env, "clock" | "timers" | "rng">;
  readonly peers: Pick<Peers, "nearestFirst" | "watermarks" | "written" | "acknowledge" | "upstream">;
  readonly waiting: VectorWaiters;
  readonly durability: Pick<Durability, "reach">;
  /** An owner that is not ready may have lost what all owners had. */
  readonly isReady: (node: NodeId) => boolean;
}

export class FollowerSync {
  readonly #o: FollowerSyncOptions;
  /** Tells this process from all others, whose monotonic times mean nothing here. */
  readonly run: number;
  /** This node has what one owner had at this time (monotonic ms). */
  #completeMs = Number.NEGATIVE_INFINITY;
  #neededMs = Number.NEGATIVE_INFINITY;
  #comparing: Promise<void> | null = null;
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(options: FollowerSyncOptions) {
    this.#o = options;
    this.run = options.env.rng.u32();
  }

  start(): void {
    const mine = this.#o.peers.written();
    this.#timer = this.#o.env.timers.after(COMPARE_EVERY_MS, () => {
      void this.#compare()
        .then(() => this.#giveBack(mine))
        .then(() => this.#isStopped || this.start());
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** The owner from which this node takes the entries of all. */
  get source(): NodeId | null {
    return this.#o.peers.upstream;
  }

  /** Waits a moment until this owner has all that is here, so that the next writes come after those that another owner took. */
  async handOver(node: string): Promise<void> {
    const { env, peers } = this.#o;
    const peer = peers.nearestFirst().find((one) => one.node === node);
    if (peer) await within(env, AWAIT_MS, peer.ackRequests.ask(seenOf(peers.written())).catch(ignoreTransient));
  }

  /** Lets this node answer no read by itself until it has what the owners have now. */
  catchUpFirst(): void {
    this.#neededMs = this.#o.env.clock.monotonicMs();
    void this.reach(this.#neededMs, COMPARE_EVERY_MS);
  }

  get isCatchingUp(): boolean {
    return !this.#has(this.#neededMs);
  }

  /** Resolves with true once this node has all that every owner had at this time (monotonic ms), or with false after `timeoutMs`. */
  async reach(atMs: number, timeoutMs: number): Promise<boolean> {
    const { env } = this.#o;
    for (const untilMs = env.clock.monotonicMs() + timeoutMs; !this.#has(atMs); ) {
      const leftMs = untilMs - env.clock.monotonicMs();
      if (leftMs <= 0 || this.#isStopped) return false;
      await within(env, Math.ceil(leftMs), this.#compare());
    }
    return true;
  }

  #has(atMs: number): boolean {
    if (this.#completeMs >= atMs) return true;
    const nowMs = this.#o.env.clock.monotonicMs();
    const stalenessMs = this.#o.peers.watermarks.stalenessMs() ?? Number.POSITIVE_INFINITY;
    this.#completeMs = Math.max(this.#completeMs, nowMs - stalenessMs);
    return this.#completeMs >= atMs;
  }

  /** All who wait share one question. Never rejects for a fault that passes. */
  #compare(): Promise<void> {
    this.#comparing ??= this.#askOwner()
      .catch(ignoreTransient)
      .then(async (isComplete) => {
        if (!isComplete) await sleep(this.#o.env.timers, RETRY_MS);
        this.#comparing = null;
      });
    return this.#comparing;
  }

  async #askOwner(): Promise<boolean> {
    const { env, peers, waiting, isReady } = this.#o;
    const able = peers.nearestFirst().filter(({ node, isUp }) => isUp && isReady(node));
    const peer = able.find(({ node }) => node === this.source) ?? able[0];
    if (!peer) return false;
    const askedMs = env.clock.monotonicMs();
    const theirs = await askVectors(peers, peer);
    if ((await waiting.wait(theirs, COMPARE_EVERY_MS)).length > 0) return false;
    this.#completeMs = Math.max(this.#completeMs, askedMs);
    return true;
  }

  /** This node may have the last writes of an owner's lost disk. No owner dials it, so it would keep them to itself for ever. */
  async #giveBack(mine: readonly VersionVector[]): Promise<void> {
    if (!this.#isStopped && this.#o.peers.nearestFirst().some(({ isUp }) => isUp))
      await this.#o.durability.reach(seenOf(mine), ONE_OWNER, COMPARE_EVERY_MS).catch(ignoreTransient);
  }
}

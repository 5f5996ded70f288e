import type { VersionVector } from "../../../crdt/index.ts";
import type { NodeId } from "../../kernel/ids.ts";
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

// Keeps a follower's reads up to date. Once all owners have a write, session tokens omit it and moves continue, but a
// follower may still be missing it. So the follower fetches one owner's vectors and waits until it has as much, as a
// Raft follower does with a read index.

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
  readonly #options: FollowerSyncOptions;
  /** Distinguishes this process from all others, whose monotonic times mean nothing here. */
  readonly run: number;
  /** This node has what one owner had at this time (monotonic ms). */
  #completeMs = Number.NEGATIVE_INFINITY;
  #neededMs = Number.NEGATIVE_INFINITY;
  #comparing: Promise<void> | null = null;
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(options: FollowerSyncOptions) {
    this.#options = options;
    this.run = options.env.rng.u32();
  }

  start(): void {
    const ownVectors = this.#options.peers.written();
    this.#timer = this.#options.env.timers.after(COMPARE_EVERY_MS, () => {
      void this.#compare()
        .then(() => this.#giveBack(ownVectors))
        .then(() => this.#isStopped || this.start());
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** The owner from which this node receives the entries of all writers. */
  get source(): NodeId | null {
    return this.#options.peers.upstream;
  }

  /** Waits briefly until this owner has everything that is here, so that the next writes follow those that another
   *  owner accepted. */
  async handOver(node: string): Promise<void> {
    const { env, peers } = this.#options;
    const peer = peers.nearestFirst().find((candidate) => candidate.node === node);
    if (peer) await within(env, AWAIT_MS, peer.ackRequests.ask(seenOf(peers.written())).catch(ignoreTransient));
  }

  /** Stops this node from serving reads locally until it has what the owners have now. */
  catchUpFirst(): void {
    this.#neededMs = this.#options.env.clock.monotonicMs();
    void this.reach(this.#neededMs, COMPARE_EVERY_MS);
  }

  get isCatchingUp(): boolean {
    return !this.#has(this.#neededMs);
  }

  /** Resolves with true once this node has all that every owner had at this time (monotonic ms), or with false after
   *  `timeoutMs`. */
  async reach(atMs: number, timeoutMs: number): Promise<boolean> {
    const { env } = this.#options;
    for (const untilMs = env.clock.monotonicMs() + timeoutMs; !this.#has(atMs);) {
      const leftMs = untilMs - env.clock.monotonicMs();
      if (leftMs <= 0 || this.#isStopped) return false;
      await within(env, Math.ceil(leftMs), this.#compare());
    }
    return true;
  }

  #has(atMs: number): boolean {
    if (this.#completeMs >= atMs) return true;
    const nowMs = this.#options.env.clock.monotonicMs();
    const stalenessMs = this.#options.peers.watermarks.stalenessMs() ?? Number.POSITIVE_INFINITY;
    this.#completeMs = Math.max(this.#completeMs, nowMs - stalenessMs);
    return this.#completeMs >= atMs;
  }

  /** All waiters share one request. Never rejects for a transient fault. */
  #compare(): Promise<void> {
    this.#comparing ??= this.#syncWithOwner()
      .catch(ignoreTransient)
      .then(async (isComplete) => {
        if (!isComplete) await sleep(this.#options.env.timers, RETRY_MS);
        this.#comparing = null;
      });
    return this.#comparing;
  }

  async #syncWithOwner(): Promise<boolean> {
    const { env, peers, waiting, isReady } = this.#options;
    const candidates = peers.nearestFirst().filter(({ node, isUp }) => isUp && isReady(node));
    const peer = candidates.find(({ node }) => node === this.source) ?? candidates[0];
    if (!peer) return false;
    const requestedMs = env.clock.monotonicMs();
    const ownerVectors = await askVectors(peers, peer);
    if ((await waiting.wait(ownerVectors, COMPARE_EVERY_MS)).length > 0) return false;
    this.#completeMs = Math.max(this.#completeMs, requestedMs);
    return true;
  }

  /** This follower may be the only node with an owner's last writes, after a disk loss. No owner dials it, so it must
   *  send them itself. */
  async #giveBack(ownVectors: readonly VersionVector[]): Promise<void> {
    if (!this.#isStopped && this.#options.peers.nearestFirst().some(({ isUp }) => isUp))
      await this.#options.durability.reach(seenOf(ownVectors), ONE_OWNER, COMPARE_EVERY_MS).catch(ignoreTransient);
  }
}

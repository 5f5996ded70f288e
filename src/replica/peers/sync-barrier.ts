import type { Dot } from "../../../crdt/index.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { within } from "../../runtime/async/timeout.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Pipeline } from "../write/pipeline.ts";
import type { Peers } from "./peers.ts";

// An on-demand round of synchronization with all owners, for escrow rights that wait until all owners know their
// request.

/** The pause between queries to a peer while a push is in flight. Longer: the waiting write takes longer; shorter: more
 *  queries. */
const RETRY_MS = 20;
/** How long to wait for the push of entries that a peer has and this node is missing. After that, this node pulls
 *  them. */
const PUSHED_MS = 200;

/** A broken link is usually up again after this time. Longer: writes wait for a node that is down; shorter: needless
 *  refusals. */
const DOWN_MS = 1_000;
const POLL_MS = 50;

export interface SyncBarrierOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly pipeline: Pick<Pipeline, "partition" | "stability">;
  readonly waiting: VectorWaiters;
  readonly peers: Pick<Peers, "outgoing" | "showed">;
}

/** Makes sure at once that all owners have a request, and that this node has what they had at that time. The next round
 *  of anti-entropy does that too, but a write may be waiting for the rights that the request gave. */
export class SyncBarrier {
  readonly #options: SyncBarrierOptions;
  /** Since when each peer has been down (monotonic ms), as far as a barrier has observed. */
  readonly #downSinceMs = new Map<NodeId, number>();

  constructor(options: SyncBarrierOptions) {
    this.#options = options;
  }

  /** Resolves with false if an owner is unreachable, or didn't receive all requests in time. */
  async ofAll(partition: number, requests: readonly Dot[], timeoutMs: number): Promise<boolean> {
    const { pipeline, peers, env } = this.#options;
    const untilMs = env.clock.monotonicMs() + timeoutMs;
    if (peers.outgoing.every(this.#isReachable))
      await within(
        env,
        timeoutMs,
        Promise.all(
          peers.outgoing.map((peer) => this.#syncWith(peer, partition, requests, untilMs).catch(ignoreTransient)),
        ),
      );
    return requests.every((dot) => pipeline.stability.isStableAmongOwners(partition, dot));
  }

  async #syncWith(peer: OutboundPeer, partition: number, requests: readonly Dot[], untilMs: number): Promise<void> {
    const { pipeline, peers, waiting, env } = this.#options;
    const { caughtUpWith } = pipeline.partition(partition);
    const hasReceived = (): boolean => requests.every((dot) => caughtUpWith.get(peer.node)?.covers(dot));
    while (!hasReceived() && this.#isReachable(peer) && env.clock.monotonicMs() < untilMs) {
      if (!peer.isUp) {
        await sleep(env.timers, POLL_MS);
        continue;
      }
      const requestedMs = env.clock.monotonicMs();
      const { vectors } = await peer.vectorProbe.ask([partition]);
      const vector = vectors.get(partition);
      if (!vector) return;
      const missing = await waiting.wait([{ partition, vector }], PUSHED_MS);
      if (missing.length > 0) await peer.sync(true);
      peers.showed(peer.node, partition, vector, requestedMs);
      if (!hasReceived()) await sleep(env.timers, RETRY_MS);
    }
  }

  readonly #isReachable = ({ node, isUp }: OutboundPeer): boolean => {
    if (isUp) {
      this.#downSinceMs.delete(node);
      return true;
    }
    const nowMs = this.#options.env.clock.monotonicMs();
    const sinceMs = this.#downSinceMs.get(node) ?? nowMs;
    this.#downSinceMs.set(node, sinceMs);
    return nowMs - sinceMs < DOWN_MS;
  };
}

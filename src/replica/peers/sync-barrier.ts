import type { Dot } from "../../../crdt/index.ts";
import type { NodeId } from "../../core/kernel/ids.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { within } from "../../runtime/async/timeout.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Pipeline } from "../write/pipeline.ts";
import type { Peers } from "./peers.ts";

// An on-demand round of synchronization with all owners, for escrow rights that wait until all owners know their request.

/** The pause before a peer is asked again while a push is under way. Longer: the write that waits for the push takes longer; shorter:
 *  peers are asked more often. */
const AGAIN_MS = 20;
/** How long to wait for the push of what a peer had and this node lacks. After that the peer is asked for it. */
const PUSHED_MS = 200;

/** A link that broke is mostly up again after this time. Longer: writes wait for a node that is away; shorter: they are refused for
 *  nothing. */
const AWAY_MS = 1_000;
const LOOK_MS = 50;

export interface SyncBarrierOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly pipeline: Pick<Pipeline, "partition" | "runs">;
  readonly waiting: VectorWaiters;
  readonly peers: Pick<Peers, "outgoing" | "showed">;
}

/** Lets all owners hear of a request now, and hears what they had then. The next round of anti-entropy does that as well, but a write
 *  may be waiting for what the request gave. */
export class SyncBarrier {
  readonly #o: SyncBarrierOptions;
  /** Since when each peer has been down (monotonic ms), as far as anybody asked. */
  readonly #downSinceMs = new Map<NodeId, number>();

  constructor(options: SyncBarrierOptions) {
    this.#o = options;
  }

  /** Resolves with false if an owner can't be reached, or didn't hear of all requests in time. */
  async ofAll(partition: number, requests: readonly Dot[], timeoutMs: number): Promise<boolean> {
    const { pipeline, peers, env } = this.#o;
    const untilMs = env.clock.monotonicMs() + timeoutMs;
    if (peers.outgoing.every(this.#isThere))
      await within(
        env,
        timeoutMs,
        Promise.all(peers.outgoing.map((peer) => this.#of(peer, partition, requests, untilMs).catch(ignoreTransient))),
      );
    return requests.every((dot) => pipeline.runs.hasAllHeard(partition, dot));
  }

  async #of(peer: OutboundPeer, partition: number, requests: readonly Dot[], untilMs: number): Promise<void> {
    const { pipeline, peers, waiting, env } = this.#o;
    const { levelled } = pipeline.partition(partition);
    const hasHeard = (): boolean => requests.every((dot) => levelled.get(peer.node)?.covers(dot));
    while (!hasHeard() && this.#isThere(peer) && env.clock.monotonicMs() < untilMs) {
      if (!peer.isUp) {
        await sleep(env.timers, LOOK_MS);
        continue;
      }
      const askedMs = env.clock.monotonicMs();
      const { vectors } = await peer.standing.ask([partition]);
      const vector = vectors.get(partition);
      if (!vector) return;
      const lacking = await waiting.wait([{ partition, vector }], PUSHED_MS);
      if (lacking.length > 0) await peer.sync(true);
      peers.showed(peer.node, partition, vector, askedMs);
      if (!hasHeard()) await sleep(env.timers, AGAIN_MS);
    }
  }

  readonly #isThere = ({ node, isUp }: OutboundPeer): boolean => {
    if (isUp) {
      this.#downSinceMs.delete(node);
      return true;
    }
    const nowMs = this.#o.env.clock.monotonicMs();
    const sinceMs = this.#downSinceMs.get(node) ?? nowMs;
    this.#downSinceMs.set(node, sinceMs);
    return nowMs - sinceMs < AWAY_MS;
  };
}

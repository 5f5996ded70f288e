import type { NodeId } from "../../kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// A barrier for new owners, so that a write that was acknowledged by all owners is never missing at one that just
// joined.

/** How long a peer may take to push to a new owner. A peer that hasn't by then can't reach it, or gets no control plane
 *  updates. */
const PUSHED_WITHIN_MS = 15_000;

export interface NewOwnerBarrierOptions {
  readonly env: Pick<Env, "clock">;
  readonly owners: ReplicaSet;
  readonly peers: () => readonly OutboundPeer[];
  /** Has this peer opened a link on which it pushes? */
  readonly isPushedBy: (node: NodeId) => boolean;
  readonly onArrival: () => void;
}

/** For a node that becomes an owner while it runs. Until a peer learns of that, the peer acknowledges writes at level
 *  `all` without this node. A peer that pushes to this node has learned of it, so the vectors that it reports from then
 *  on cover all such writes. */
export class NewOwnerBarrier {
  readonly #options: NewOwnerBarrierOptions;
  /** True while others own the data and this node doesn't. */
  #isNonOwner = false;
  /** When this node became an owner (monotonic ms); null if it was one when it started. */
  #arrivedAtMs: number | null = null;
  readonly #pushedSinceMs = new Map<NodeId, number>();

  constructor(options: NewOwnerBarrierOptions) {
    this.#options = options;
    this.#follow();
    options.owners.onChange(() => this.#follow());
  }

  #follow(): void {
    const { owners, env, peers, isPushedBy, onArrival } = this.#options;
    const isOwner = owners.find(owners.self) !== undefined;
    const hasArrived = isOwner && this.#isNonOwner;
    this.#isNonOwner = !isOwner && owners.all.length > 0;
    if (!hasArrived) return;
    this.#arrivedAtMs = env.clock.monotonicMs();
    this.#pushedSinceMs.clear();
    onArrival();
    for (const { node } of peers()) if (isPushedBy(node)) this.pushes(node);
  }

  /** To be called when this peer has opened a link on which it pushes. */
  pushes(node: string): void {
    const peer = this.#options.peers().find((candidate) => candidate.node === node);
    if (this.#arrivedAtMs === null || !peer || this.#pushedSinceMs.has(peer.node)) return;
    this.#pushedSinceMs.set(peer.node, this.#options.env.clock.monotonicMs());
    // Don't wait for the next round, because clients are waiting for this node.
    void peer.sync(false);
  }

  /** Do this peer's last vectors cover every write that was acknowledged without this node? */
  hasShownAll({ node, shownSinceMs }: Pick<OutboundPeer, "node" | "shownSinceMs">): boolean {
    if (this.#arrivedAtMs === null) return true;
    const sinceMs = this.#pushedSinceMs.get(node) ?? this.#arrivedAtMs + PUSHED_WITHIN_MS;
    return shownSinceMs !== null && shownSinceMs >= sinceMs;
  }
}

import type { NodeId } from "../../kernel/ids.ts";
import type { Clock } from "../../runtime/env/env.ts";
import type { Partition } from "../rows/partitions.ts";
import type { SnapshotTarget } from "../snapshot/target.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import { CatchUpTarget } from "./catch-up-target.ts";

// The barrier for reads of several records after snapshots. It opens when the replica has reached the snapshots' target
// (snapshot/target.ts), whichever peers are reachable.
//
// A target can't be reached if a part of it was lost with a disk. So the barrier also opens when the replica has all
// that exists: *each* other owner has reported its vectors since the last snapshot, and the replica has reached them.
// An owner that is unreachable may have the missing part, so the replica waits until that owner is back or removed.
//
// The reports must also be later than the last link that came up. Otherwise B could report, then receive the missing
// part from A, and A could lose its disk and report too.

export interface SnapshotBarrierOptions {
  readonly clock: Clock;
  readonly partitions: readonly Partition[];
  readonly target: Pick<SnapshotTarget, "isReached" | "clear" | "added" | "isAdding">;
  readonly peers: () => readonly OutboundPeer[];
  /** Does a former holder offer writes that no owner has? */
  readonly isOffered: () => boolean;
}

/** The owners' reports since a moment (monotonic ms). */
interface Survey {
  readonly sinceMs: number;
  /** The count of added targets at that moment. */
  readonly added: number;
  readonly goals: Map<NodeId, CatchUpTarget>;
}

export class SnapshotBarrier {
  readonly #options: SnapshotBarrierOptions;
  #survey: Survey | null = null;

  constructor(options: SnapshotBarrierOptions) {
    this.#options = options;
  }

  /** To be called when a link to a peer has come up. */
  linked(): void {
    this.#survey = null;
  }

  isOpen(): boolean {
    const { target } = this.#options;
    if (target.isReached()) return true;
    if (!this.#hasAllThatExists()) return false;
    target.clear();
    return true;
  }

  /** Null if the barrier is open. */
  whyClosed(): string | null {
    if (this.isOpen()) return null;
    const down = this.#options.peers().flatMap(({ node, isUp }) => (isUp ? [] : [node]));
    const why = "it may have only a part of an atomic batch, and refuses SQL and reads of several records";
    return down.length === 0 ? why : `${why}; bring back or remove ${down.sort().join(", ")} if this lasts`;
  }

  #hasAllThatExists(): boolean {
    const { clock, partitions, target, peers, isOffered } = this.#options;
    if (this.#survey?.added !== target.added)
      this.#survey = { sinceMs: clock.monotonicMs(), added: target.added, goals: new Map() };
    const { sinceMs, goals } = this.#survey;
    if (target.isAdding || isOffered() || partitions.some(({ state }) => state.ahead)) return false;
    return peers().every(({ node, isUp, shownSinceMs }) => {
      if (!isUp || shownSinceMs === null || shownSinceMs <= sinceMs) return false;
      const goal = goals.get(node) ?? new CatchUpTarget(node, partitions);
      goals.set(node, goal);
      return goal.isReached();
    });
  }
}

import type { Partition } from "../rows/partitions.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import { isStopped } from "../write/quarantine.ts";

// A fence that keeps a restarted node out of read quorums until it has caught up with a majority.

/** Decides whether this replica counts towards a read's consistency level. A `quorum` write may have been acknowledged
 *  because it was on this disk. Since then the disk may have been emptied or rolled back, which the node can't detect.
 *  So after each start, this node counts only once it has what more than half of the other owners first reported: one
 *  of them has that write, too. It does not matter whether those owners count already. Otherwise no replica would ever
 *  count after all nodes have started at once. */
export class QuorumFence {
  readonly #partitions: readonly Pick<Partition, "state" | "shown" | "quarantined">[];
  readonly #peers: () => readonly Pick<OutboundPeer, "node" | "shownAtStart">[];
  #isCaughtUp = false;

  constructor(
    partitions: readonly Pick<Partition, "state" | "shown" | "quarantined">[],
    peers: () => readonly Pick<OutboundPeer, "node" | "shownAtStart">[],
  ) {
    this.#partitions = partitions;
    this.#peers = peers;
  }

  /** A partition that a bad entry has stopped doesn't count. */
  countsIn(partitions: readonly number[]): boolean {
    return (
      this.isCaughtUp && !this.#partitions.some((partition, id) => isStopped(partition) && partitions.includes(id))
    );
  }

  get isCaughtUp(): boolean {
    if (this.#isCaughtUp) return true;
    const peers = this.#peers();
    const reached = peers.filter(({ node, shownAtStart }) =>
      shownAtStart?.every((first, index) => {
        const partition = this.#partitions[index];
        // If the peer's disk was rolled back since, what it first reported may no longer exist anywhere.
        const last = partition?.shown.get(node)?.vector ?? first;
        return (
          partition && (partition.state.vector.reaches(last.reaches(first) ? first : last) || isStopped(partition))
        );
      }),
    );
    this.#isCaughtUp = peers.length === 0 || 2 * reached.length > peers.length;
    return this.#isCaughtUp;
  }
}

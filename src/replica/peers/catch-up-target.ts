import type { VersionVector } from "../../../crdt/index.ts";
import type { NodeId } from "../../core/kernel/ids.ts";
import type { Partition } from "../rows/partitions.ts";

// The catch-up target, which lets a node become ready although writes never stop.

/** A peer's vectors at a fixed moment, as far as this node hasn't reached them. While others write, there may never be a moment at which
 *  nothing is missing. But what had been written by a past moment can always be caught up with. */
export class CatchUpTarget {
  readonly #peer: NodeId;
  readonly #left: Map<Partition, VersionVector>;

  constructor(peer: NodeId, partitions: readonly Partition[]) {
    this.#peer = peer;
    this.#left = new Map(
      partitions.flatMap((partition) => {
        const shown = partition.acks.get(peer);
        return shown ? [[partition, shown.copy()]] : [];
      }),
    );
  }

  isReached(): boolean {
    for (const [partition, vector] of this.#left) {
      if (!partition.state.vector.reaches(vector)) return false;
      this.#left.delete(partition);
    }
    return true;
  }

  /** To be called when the peer showed anew what it has. Its disk may have gone back, and then perhaps nobody has the rest. */
  shownAnew(): void {
    for (const [partition, vector] of this.#left) {
      const shown = partition.acks.get(this.#peer);
      if (shown && !shown.reaches(vector)) this.#left.set(partition, shown.copy());
    }
  }
}

import type { VersionVector } from "../../../crdt/index.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Partition } from "../rows/partitions.ts";
import { isStopped } from "../write/quarantine.ts";

// What a node must have to be caught up with one peer.

/** A peer's vectors at a fixed moment, as far as this node hasn't reached them. Under continuous writes, there may
 *  never be a moment at which nothing is missing. But a node can always catch up with a past moment. */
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
      if (!partition.state.vector.reaches(vector) && !isStopped(partition)) return false;
      this.#left.delete(partition);
    }
    return true;
  }

  /** To be called when the peer reports its vectors again. Its disk may have been rolled back, and then the rest may
   *  exist nowhere. */
  shownAnew(): void {
    for (const [partition, vector] of this.#left) {
      const shown = partition.acks.get(this.#peer);
      if (shown && !shown.reaches(vector)) this.#left.set(partition, shown.copy());
    }
  }
}

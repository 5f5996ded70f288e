import type { Dot, VersionVector } from "../../../crdt/index.ts";
import type { Partition } from "../rows/partitions.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Causal stability: the one test of "all owners have it". An entry is *stable* if each owner has it, and this node has
// everything that the owner had written by then. No write that is concurrent with a stable entry can arrive any more, so
// a node may then remove what only such a write would need.
//
//   A deletes a counter, and leaves a tombstone
//   B increments the counter, and then receives the delete
//   A learns that B has the delete                            not stable: B's increment is still on its way
//   A receives the increment                                  stable: A may collect the tombstone
//
// There are two proofs, and either is enough: the watermarks of all owners (watermarks/stable-vectors.ts), or a vector
// from each owner that this node has reached.
//
// A former holder of a shard may not know that it was replaced, and may still write. So nothing is stable until it has
// handed over its writes, or is no longer a member.

export interface StabilityOptions {
  readonly owners: Pick<ReplicaSet, "others" | "notServing" | "mayBeMore" | "awaitsFormerOwner">;
  readonly partitions: readonly Pick<Partition, "state" | "stable" | "caughtUpWith">[];
}

export class Stability {
  readonly #options: StabilityOptions;

  constructor(options: StabilityOptions) {
    this.#options = options;
  }

  /** A copy of what this node has now, by partition. */
  currentVectors(): VersionVector[] {
    return this.#options.partitions.map(({ state }) => state.vector.copy());
  }

  /** Is this dot stable? */
  covers(partition: number, dot: Dot): boolean {
    return !this.#options.owners.awaitsFormerOwner && this.isStableAmongOwners(partition, dot);
  }

  /** Is everything stable that this vector covers? */
  reaches(partition: number, vector: VersionVector): boolean {
    return !this.#options.owners.awaitsFormerOwner && this.#allOwners(partition, (known) => known.reaches(vector));
  }

  /** Like `covers`, but doesn't wait for former holders. The sale of a delivery needs no more: a former holder can't sell
   *  its duplicate, and the duplicate pays for what the owners have sold (crdt/escrow/escrow-debts.ts). */
  isStableAmongOwners(partition: number, dot: Dot): boolean {
    return this.#allOwners(partition, (known) => known.covers(dot));
  }

  #allOwners(partition: number, haveIt: (known: VersionVector) => boolean): boolean {
    const { owners, partitions } = this.#options;
    const { stable, caughtUpWith } = partitions[partition] ?? {};
    // A node that doesn't serve, or that was rolled back, may not know all owners.
    if (owners.notServing !== null || owners.mayBeMore()) return false;
    if (stable && haveIt(stable.vector)) return true;
    return owners.others.every(({ id }) => {
      const known = caughtUpWith?.get(id);
      return known !== undefined && haveIt(known);
    });
  }
}

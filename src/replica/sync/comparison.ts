import { addDigest, readSum, type VersionVector } from "../../../crdt/index.ts";
import { childSums, type LeafSums } from "../../../gossip/antientropy/merkle.ts";
import type { Standing, SyncHost, SyncMessage } from "../../../gossip/antientropy/session.ts";
import { answerSync, HASH_BYTES } from "../../../gossip/antientropy/session.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { concatBytes } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { Partition } from "../rows/partitions.ts";

// This node's side of each comparison in anti-entropy: the hashes of its vectors, and its Merkle sums.

export class Comparison implements SyncHost<VersionVector> {
  readonly partitions: number;
  readonly #all: readonly Partition[];
  readonly #sha256: Sha256;
  readonly #vectorHashes = new Map<number, { readonly vector: VersionVector; readonly hash: Uint8Array }>();

  constructor(partitions: readonly Partition[], sha256: Sha256) {
    this.partitions = partitions.length;
    this.#all = partitions;
    this.#sha256 = sha256;
  }

  summary(): { vectors: Uint8Array; sums: Uint8Array } {
    const vectors = concatBytes(this.#all.map((p) => this.#vectorHash(p)));
    return { vectors: this.#sha256(vectors).slice(0, 16), sums: digestOfAll(this.#all) };
  }

  hashes(): Uint8Array {
    return concatBytes(
      this.#all.flatMap((p) => [this.#vectorHash(p).subarray(0, HASH_BYTES), p.sums.total().subarray(0, HASH_BYTES)]),
    );
  }

  compare(partition: number, vector: VersionVector, floor: VersionVector): Standing {
    const localVector = this.#at(partition).state.vector;
    if (localVector.reaches(vector)) return "even";
    return localVector.reaches(floor) ? "behind" : "below-floor";
  }

  tree(partition: number): LeafSums {
    const { sums } = this.#at(partition);
    return { leaves: sums.recordCounts.length, sumOf: (leaf) => sums.digestOf(leaf) };
  }

  vectorOf(partition: number): { vector: Uint8Array; floor: Uint8Array } {
    const { vector, floor } = this.#at(partition).state;
    return { vector: vector.encode(), floor: floor.encode() };
  }

  /** Vectors have a call of their own (peer-vectors.ts). */
  answer(message: SyncMessage): Exclude<SyncMessage, { kind: "vectors" | "want-vectors" }> {
    const response = answerSync(this, message, (partition, level, index) =>
      childSums(this.tree(partition), level, index),
    );
    if (!response || response.kind === "vectors" || response.kind === "want-vectors")
      throw new InputError("bad-sync", "this sync message is not a request");
    return response;
  }

  #at(id: number): Partition {
    return present(this.#all[id], "a partition of the layout");
  }

  /** Cached, because each round needs all of these hashes, and most vectors haven't changed since the previous
   *  round. */
  #vectorHash({ id, state: { vector } }: Partition): Uint8Array {
    const cached = this.#vectorHashes.get(id);
    if (cached?.vector.equals(vector)) return cached.hash;
    const hash = vector.digest();
    this.#vectorHashes.set(id, { vector: vector.copy(), hash });
    return hash;
  }
}

/** The sum over all partitions: equal on all owners when they have converged. */
export function digestOfAll(partitions: readonly Partition[]): Uint8Array {
  const sum = new Uint32Array(4);
  for (const { sums } of partitions) addDigest(sum, 0, sums.total());
  return readSum(sum, 0);
}

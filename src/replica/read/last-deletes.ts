import type { VersionVector } from "../../../crdt/index.ts";
import { isPresent } from "../../../crdt/index.ts";
import type { Partition } from "../rows/partitions.ts";
import type { PartitionSeen } from "../types/records.ts";
import type { Published } from "../write/pipeline.ts";

// A listing shows a delete only by the absence of a row. For monotonic reads, its session must cover that delete all
// the same.

/** Deletes are tracked by bucket for this many buckets. Deletes in further buckets count for all buckets. */
export const BUCKETS_MAX = 256;
/** Partitions that may have deletes of any bucket are left out beyond this number. They would fill a session's token,
 *  which must have room for its own writes. */
export const VAGUE_PARTITIONS_MAX = 16;

type Vectors = Map<number, VersionVector>;

/** Keeps the vector that each partition had when it last lost a record of a bucket. */
export class LastDeletes {
  readonly #partitions: readonly Partition[];
  readonly #byBucket = new Map<string, Vectors>();
  /** Any entry from before the start may have been a delete. */
  readonly #ofAnyBucket: Vectors;

  constructor(partitions: readonly Partition[]) {
    this.#partitions = partitions;
    this.#ofAnyBucket = new Map(partitions.map(({ id, state }) => [id, state.vector.copy()]));
  }

  committed({ rows }: Pick<Published, "rows">): void {
    for (const { place, row } of rows) {
      if (isPresent(row)) continue;
      const { bucket, partition } = place;
      if (!this.#byBucket.has(bucket) && this.#byBucket.size < BUCKETS_MAX) this.#byBucket.set(bucket, new Map());
      const { vector } = (this.#partitions[partition] as Partition).state;
      (this.#byBucket.get(bucket) ?? this.#ofAnyBucket).set(partition, vector.copy());
    }
  }

  /** The vectors that cover those deletes in a bucket that some owner may be missing. */
  of(bucket: string, notEverywhere: (seen: readonly PartitionSeen[]) => PartitionSeen[]): PartitionSeen[] {
    const unreplicated = (vectors: Vectors = new Map()): PartitionSeen[] =>
      notEverywhere([...vectors].map(([partition, vector]) => ({ partition, vector })));
    const vague = unreplicated(this.#ofAnyBucket);
    return [...unreplicated(this.#byBucket.get(bucket)), ...(vague.length <= VAGUE_PARTITIONS_MAX ? vague : [])];
  }
}

import {
  ActorIndex,
  type PartitionState,
  packActors,
  packVectors,
  ShortVectors,
  unpackActors,
  unpackVectors,
  VersionVector,
} from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { PackedVectors, StoreState, VectorEntry } from "../../storage/store.ts";

// How a replica's vectors and floors are stored. A commit writes a row for each entry that it raises. Once a partition
// has many such rows, they are replaced by one packed record, which takes a twentieth of the space and loads much
// faster.

export type VectorAndFloor = Pick<PartitionState, "vector" | "floor">;

/** A partition is packed when it has more rows than this. Higher: a start reads more rows. Lower: the record is
 *  rewritten more often. */
const ROWS_MAX = 128;

export interface LoadedVectors extends VectorAndFloor {
  /** The part that is in the packed record. Null if the partition has none. */
  readonly packed: VectorAndFloor | null;
}

/** Returns the vectors of each partition, and the index that they share. */
export function loadVectors(
  saved: Pick<StoreState, "packed" | "vectors" | "floors">,
  partitions: number,
): { readonly actors: ActorIndex; readonly loaded: readonly LoadedVectors[] } {
  const actors = saved.packed?.actors ? unpackActors(saved.packed.actors) : new ActorIndex();
  actors.addAll(new Set(saved.vectors.map(({ actor }) => actor)));
  const bodies = new Map(saved.packed?.partitions.map(({ partition, body }) => [partition, body]));
  const vectors = byPartition(saved.vectors, partitions);
  const floors = byPartition(saved.floors, partitions);
  const loaded = vectors.map((entries, partition) => {
    const body = bodies.get(partition);
    const [vector = VersionVector.of(actors), floor = vector] = body ? unpackVectors(actors, body) : [];
    return {
      vector: raised(vector, entries),
      floor: raised(floor, floors[partition] ?? []),
      packed: body ? { vector, floor } : null,
    };
  });
  // Comparing two vectors makes them share their equal pages.
  for (const { vector, floor } of loaded) vector.reaches(floor);
  return { actors, loaded };
}

function byPartition(entries: readonly VectorEntry[], partitions: number): VectorEntry[][] {
  const lists = Array.from({ length: partitions }, (): VectorEntry[] => []);
  for (const entry of entries) present(lists[entry.partition], "a stored partition is one of the layout").push(entry);
  return lists;
}

function raised(vector: VersionVector, entries: readonly VectorEntry[]): VersionVector {
  const seqs = new Map<ActorId, number>();
  for (const { actor, seq } of entries) if (seq > vector.seq(actor)) seqs.set(actor, seq);
  return vector.with(seqs);
}

/** The vectors of one partition, in memory and on disk. */
export interface StoredPartition {
  readonly id: number;
  readonly state: VectorAndFloor;
  /** The names of the runs. All partitions of a replica have the same index. */
  readonly actors: ActorIndex;
  /** What the disk has in the packed form. Null if the partition was never packed. */
  packed: VectorAndFloor | null;
}

/** Packs the vectors of a replica's partitions. */
export class VectorPacker {
  /** How many actors of the index the disk is known to have. */
  #savedActors = 0;

  /** @param state the partition's state after the next commit, if that changes it */
  isDue({ packed, state: current }: StoredPartition, { vector, floor }: VectorAndFloor = current): boolean {
    const rows = packed
      ? vector.beyond(packed.vector).size + floor.beyond(packed.floor).size
      : vector.size + floor.size;
    return rows > ROWS_MAX;
  }

  /** Returns the part of a commit that packs these vectors, and a function to call once that commit is durable. */
  pack(
    partition: StoredPartition,
    state: VectorAndFloor,
  ): { readonly packed: PackedVectors; readonly onSaved: () => void } {
    const { id, actors } = partition;
    const vector = state.vector.copy();
    const floor = state.floor.copy();
    const partitions = [{ partition: id, body: packVectors(actors, [vector, floor]) }];
    const { size } = actors;
    const onSaved = (): void => {
      this.#savedActors = size;
      partition.packed = { vector, floor };
    };
    return { packed: { actors: size > this.#savedActors ? packActors(actors) : null, partitions }, onSaved };
  }
}

/** The stored form of what a peer has acknowledged. Beside packed vectors, it leaves out the earlier runs that this
 *  node has, too. */
export function encodeAck(
  { actors, packed, state }: StoredPartition,
  acknowledged: VersionVector,
  owners: readonly string[],
): Uint8Array {
  return packed ? ShortVectors.of(actors, [acknowledged], owners, [state.vector]).encode() : acknowledged.encode();
}

/** Null if entries of earlier runs have arrived since it was stored. The peer acknowledges again as soon as it is
 *  reachable. */
export function decodeAck({ actors, state }: StoredPartition, bytes: Uint8Array): VersionVector | null {
  if (!ShortVectors.isShort(bytes)) return VersionVector.decode(bytes, actors);
  return ShortVectors.decode(bytes).expand(actors, 0, [state.vector]);
}

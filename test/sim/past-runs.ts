import { packActors, packVectors } from "../../crdt/index.ts";
import { type ActorId, makeActorId, parseNodeId } from "../../src/core/kernel/ids.ts";
import { loadVectors } from "../../src/replica/rows/stored-vectors.ts";
import type { StoreImage } from "../../src/storage/memory/image.ts";

// Makes disks old. Runs whose values were replaced and whose log was cut leave only their entries in the vectors and floors.

export interface Past {
  readonly runs: readonly ActorId[];
  readonly partitions: number;
}

/** Runs from before any simulated clock. The members take turns, and `former` of the runs belong to former members, two to each. */
export function pastRuns(members: readonly string[], runs: number, former = 0): ActorId[] {
  return Array.from({ length: runs }, (_, run) => {
    const node = run < former ? `former-${run >> 1}` : members[run % members.length];
    return makeActorId(parseNodeId(node ?? ""), 1e12 + run * 6e5, Math.imul(run + 1, 0x9e3779b1));
  });
}

export function pastSeq(run: number, partition: number): number {
  return 1_000 + ((run + 7 * partition) % 1_000);
}

/** The image with these runs in its packed vectors, as at feature level 5. */
export function withPackedPast(image: StoreImage, { runs, partitions }: Past): StoreImage {
  const stored = { ...image, vectors: [...image.vectors.values()], floors: [...image.floors.values()] };
  const { actors, loaded } = loadVectors(stored, partitions);
  const packed = loaded.map(({ vector, floor }, partition) => {
    const past = new Map(runs.map((actor, run) => [actor, pastSeq(run, partition)]));
    const old = vector.with(past);
    const uncut = new Map(vector.missingFrom(floor).map(({ actor, from }) => [actor, from]));
    return { partition, body: packVectors(actors, [old, old.with(uncut)]) };
  });
  return {
    ...image,
    vectors: new Map(),
    floors: new Map(),
    packed: { actors: packActors(actors), partitions: packed },
  };
}

/** The image with a row for each run in each vector and floor, as earlier releases store them. */
export function withUnpackedPast(image: StoreImage, { runs, partitions }: Past): StoreImage {
  const entries = runs.flatMap((actor, run) =>
    Array.from({ length: partitions }, (_, partition) => {
      return [`${partition} ${actor}`, { partition, actor, seq: pastSeq(run, partition) }] as const;
    }),
  );
  const [vectors, floors] = [new Map([...image.vectors, ...entries]), new Map([...image.floors, ...entries])];
  return { ...image, vectors, floors };
}

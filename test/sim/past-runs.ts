import { type Layout, packActors, packVectors } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { type ActorId, makeActorId, parseNodeId, startOfActor } from "../../src/kernel/ids.ts";
import { MerkleDigests } from "../../src/replica/rows/merkle-digests.ts";
import { loadVectors } from "../../src/replica/rows/stored-vectors.ts";
import type { StoreImage } from "../../src/storage/memory/image.ts";
import type { SimCluster } from "./cluster.ts";
import { foldersAt, founded, settled } from "./homes.ts";
import { DATA_DIR, SHARD_LEAF_BITS } from "./observed.ts";

// Makes disks old. Runs whose values were replaced and whose log was cut leave only their entries in the vectors and floors.

const FIRST_START_MS = 1e12;

export interface Past {
  readonly runs: readonly ActorId[];
  /** Of the data that every node holds. */
  readonly layout: Layout;
  /** This disk is missing the last entries of every hundredth run. */
  readonly isBehind?: boolean;
}

/** Runs from before any simulated clock. The members take turns, and `former` of the runs belong to former members, two to each. */
export function pastRuns(members: readonly string[], runs: number, former = 0): ActorId[] {
  return Array.from({ length: runs }, (_, run) => {
    const node = run < former ? `former-${run >> 1}` : members[run % members.length];
    return makeActorId(parseNodeId(node ?? ""), FIRST_START_MS + run * 6e5, Math.imul(run + 1, 0x9e3779b1));
  });
}

/** True for the runs that `pastRuns` makes. No ledger knows their writes. */
export function isPastRun(actor: ActorId): boolean {
  return startOfActor(actor) >= FIRST_START_MS && startOfActor(actor) < 1.1 * FIRST_START_MS;
}

function pastSeq(run: number, partition: number, isBehind = false): number {
  return 1_000 + ((run + 7 * partition) % 1_000) - (isBehind && run % 100 === 50 ? 1 : 0);
}

/** The image with these runs in its packed vectors. */
export function withPackedPast(image: StoreImage, { runs, layout, isBehind }: Past, folder: string): StoreImage {
  const partitions = 2 ** layout.partitionBits;
  const stored = { ...image, vectors: [...image.vectors.values()], floors: [...image.floors.values()] };
  const { actors, loaded } = loadVectors(stored, partitions);
  const packed = loaded.map(({ vector, floor }, partition) => {
    const past = new Map(runs.map((actor, run) => [actor, pastSeq(run, partition, isBehind)]));
    const old = vector.with(past);
    const uncut = new Map(vector.missingFrom(floor).map(({ actor, from }) => [actor, from]));
    return { partition, body: packVectors(actors, [old, old.with(uncut)]) };
  });
  return {
    ...withAllSums(image, layout, folder),
    vectors: new Map(),
    floors: new Map(),
    packed: { actors: packActors(actors), partitions: packed },
  };
}

/** The image with a row for each run in each vector and floor, as earlier releases store them. */
function withUnpackedPast(image: StoreImage, { runs, layout, isBehind }: Past, folder: string): StoreImage {
  const entries = runs.flatMap((actor, run) =>
    Array.from({ length: 2 ** layout.partitionBits }, (_, partition) => {
      return [`${partition} ${actor}`, { partition, actor, seq: pastSeq(run, partition, isBehind) }] as const;
    }),
  );
  const [vectors, floors] = [new Map([...image.vectors, ...entries]), new Map([...image.floors, ...entries])];
  return { ...withAllSums(image, layout, folder), vectors, floors };
}

/** A cut of a partition's log saves its sums. A stopped node has saved none only for partitions that were never written. */
function withAllSums(image: StoreImage, { partitionBits, leafBits }: Layout, folder: string): StoreImage {
  const body = new MerkleDigests(2 ** (folder === DATA_DIR ? leafBits : Math.min(leafBits, SHARD_LEAF_BITS))).encode();
  const empty = Array.from(
    { length: 2 ** partitionBits },
    (_, partition) => [partition, { partition, pos: image.lastPos, body }] as const,
  );
  return { ...image, sums: new Map([...empty, ...image.sums]) };
}

export interface Age {
  readonly runs: number;
  readonly former?: number;
  /** This node's disks are behind (see `Past`). */
  readonly behind?: string | undefined;
  readonly isUnpacked?: boolean;
}

/** Restarts all nodes of a cluster with old disks, also for their shards, and waits until all have caught up. */
export async function age(c: SimCluster, { runs, former = 0, behind, isUnpacked }: Age): Promise<void> {
  const [first = ""] = c.names;
  const past = { runs: pastRuns(c.names, runs, former), layout: c.replica(first).layout };
  const withPast = isUnpacked ? withUnpackedPast : withPackedPast;
  for (const name of c.names) await c.stop(name);
  for (const name of c.names)
    for (const folder of ["/data", ...foldersAt(c, name).map((shard) => `/data/shards/${shard}`)]) {
      const image = present(c.image(name, folder), "a stopped node has its disk");
      c.restoreImage(name, withPast(image, { ...past, isBehind: name === behind }, folder), folder);
    }
  await founded(c);
  await settled(c);
}

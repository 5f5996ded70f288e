import type { Settled } from "../../../crdt/index.ts";
import type { ReplicaStatus } from "../../replica/api.ts";

type Partitions = readonly Pick<ReplicaStatus["partitions"][number], "vector">[];

/** How far the version vectors of one replica have grown. They name each run of each node that has written there. */
export interface VectorSizes {
  /** The runs that the longest vector names. */
  readonly runs: number;
  /** The approximate size of all partitions' vectors in the first message of a link. */
  readonly bytes: number;
}

export function vectorSizesOf(partitions: Partitions): VectorSizes {
  let [runs, bytes] = [0, 0];
  for (const { vector } of partitions) {
    const { settled, recent } = vector.parts;
    runs = Math.max(runs, vector.size);
    bytes += settledBytes(settled) + bytesOf([...recent].filter(([actor]) => settled.seq(actor) === 0));
  }
  return { runs, bytes };
}

/** Settled entries never change, and a scrape must not read a million of them again. */
const settledSizes = new WeakMap<Settled, number>();

function settledBytes(settled: Settled): number {
  const known = settledSizes.get(settled);
  if (known !== undefined) return known;
  let bytes = 0;
  for (let run = 0; run < settled.index.size; run++) bytes += entryBytes(settled.index.actorAt(run), settled.at(run));
  settledSizes.set(settled, bytes);
  return bytes;
}

function bytesOf(entries: Iterable<readonly [string, number]>): number {
  let bytes = 0;
  for (const [actor, seq] of entries) bytes += entryBytes(actor, seq);
  return bytes;
}

/** An entry is encoded as the length of its actor, the actor, and a varint. */
function entryBytes(actor: string, seq: number): number {
  let bytes = seq === 0 ? 0 : 2 + actor.length;
  for (let left = seq; left >= 128; left /= 128) bytes += 1;
  return bytes;
}

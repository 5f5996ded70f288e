import { VersionVector } from "../../../crdt/index.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import type { LogRecord, Store } from "../../storage/store.ts";
import type { Partition } from "../rows/partitions.ts";
import type { PartitionSeen } from "../types/records.ts";

// Scalar log positions: one number for a point in a replica's past, which is how many dots its vectors covered then. The log leads back
// from that number to the vectors.

const PAGE_RECORDS = 512;
const PAGE_BYTES = 2 ** 20;

export function dotsIn(seen: readonly PartitionSeen[]): number {
  let dots = 0;
  for (const { vector } of seen) for (const [, seq] of vector.entries()) dots += seq;
  return dots;
}

export interface LogEnd {
  readonly store: Pick<Store, "readLog">;
  readonly partitions: readonly Pick<Partition, "state">[];
  /** The position of the last record that the partitions' vectors cover. */
  readonly lastPos: number;
}

/** Returns the vectors that a replica had when they covered so many dots. Null if they never did, if the log was cut since, or if copies
 *  took its place. A log that went back may lead to other vectors than it once did, so the caller must compare them. */
export async function seenAtDots(
  { store, partitions, lastPos }: LogEnd,
  dots: number,
): Promise<PartitionSeen[] | null> {
  const seqs = partitions.map(({ state }) => new Map<ActorId, number>(state.vector.entries()));
  let left = dotsIn(partitions.map(({ state }, partition) => ({ partition, vector: state.vector }))) - dots;
  for (let toPos = lastPos; left > 0 && toPos > 0; ) {
    const afterPos = Math.max(0, toPos - Math.min(left, PAGE_RECORDS));
    const records = await between(store, afterPos, toPos);
    if (records.length < toPos - afterPos) return null;
    for (const { partition, actor, first, last } of records.reverse()) {
      if (left <= 0) break;
      if (seqs[partition]?.get(actor) !== last) return null;
      if (first > 1) seqs[partition].set(actor, first - 1);
      else seqs[partition].delete(actor);
      left -= last - first + 1;
    }
    toPos = afterPos;
  }
  return left === 0 ? seqs.map((entries, partition) => ({ partition, vector: new VersionVector(entries) })) : null;
}

type Span = Pick<LogRecord, "partition" | "actor" | "first" | "last">;

/** Keeps no bodies, because a page of large records would take much memory. */
async function between(store: LogEnd["store"], afterPos: number, toPos: number): Promise<Span[]> {
  const spans: Span[] = [];
  for (let at = afterPos; at < toPos; ) {
    const records = await store.readLog(at, toPos - at, PAGE_BYTES);
    for (const { pos, partition, actor, first, last } of records)
      if (pos <= toPos) spans.push({ partition, actor, first, last });
    at = records.at(-1)?.pos ?? toPos;
  }
  return spans;
}

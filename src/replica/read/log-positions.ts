import type { ActorId } from "../../kernel/ids.ts";
import type { LogRecord, Store } from "../../storage/store.ts";
import type { Partition } from "../rows/partitions.ts";
import { type PartitionSeen, seenOf } from "../types/records.ts";
import { ALL_WRITERS, type WriterSums, writerOf, writerSumsOf } from "./writer-sums.ts";

// Compact log positions. A point in a replica's past is encoded as the number of dots that its vectors covered then, in
// total or for each writer. Walking the log backwards turns these numbers into the vectors again.

const PAGE_RECORDS = 512;
const PAGE_BYTES = 2 ** 20;

export function dotsIn(seen: readonly PartitionSeen[]): number {
  return seen.reduce((dots, { vector }) => dots + vector.dots, 0);
}

export interface LogEnd {
  readonly store: Pick<Store, "readLog">;
  readonly partitions: readonly Pick<Partition, "state">[];
  /** The position of the last record that the partitions' vectors cover. */
  readonly lastPos: number;
}

/** Returns the vectors that a replica had when they covered this many dots. Null if they never did, or if the log was
 *  since truncated or replaced by snapshots. A log that was rolled back may lead to different vectors than before, so
 *  the caller must compare them. */
export function seenAtDots(end: LogEnd, dots: number): Promise<PartitionSeen[] | null> {
  return walkBack(end, new Map([[ALL_WRITERS, dots]]));
}

/** Returns the vectors that these sums stand for. Null if this replica is missing some of their entries, if its log was
 *  truncated since, or if a writer's entries arrived here in another order. */
export async function seenAtSums(end: LogEnd, { dots, hash }: WriterSums): Promise<PartitionSeen[] | null> {
  const seen = await walkBack(end, dots);
  return seen && writerSumsOf(seen).hash.every((word, i) => word === hash[i]) ? seen : null;
}

/** Does the replica have at least so many dots of each writer? */
export function hasSums({ partitions }: Pick<LogEnd, "partitions">, { dots }: Pick<WriterSums, "dots">): boolean {
  const here = dotsLike(dots, partitions, "vector");
  return [...dots].every(([writer, wanted]) => (here.get(writer) ?? 0) >= wanted);
}

type Dots = WriterSums["dots"];

function dotsLike(wanted: Dots, partitions: LogEnd["partitions"], which: "vector" | "floor"): Dots {
  const seen = seenOf(partitions.map(({ state }) => state[which]));
  return wanted.has(ALL_WRITERS) ? new Map([[ALL_WRITERS, dotsIn(seen)]]) : writerSumsOf(seen).dots;
}

/** Takes each writer's newest records off the vectors, until they cover the wanted dots. */
async function walkBack(end: LogEnd, wanted: Dots): Promise<PartitionSeen[] | null> {
  const floors = [...dotsLike(wanted, end.partitions, "floor")];
  if (!hasSums(end, { dots: wanted })) return null;
  // Otherwise the whole log would be read in search of records that it has lost.
  if (floors.some(([writer, dots]) => dots > (wanted.get(writer) ?? 0))) return null;
  const surplus = new Map<number, number>();
  for (const [writer, dots] of dotsLike(wanted, end.partitions, "vector"))
    surplus.set(writer, dots - (wanted.get(writer) ?? 0));
  return takeBack(end, surplus, wanted.has(ALL_WRITERS) ? () => ALL_WRITERS : writerOf);
}

/** The replica's vectors without the newest records of some groups of runs. Null if the log has no such records.
 *  @param surplus how many dots to take from each group. It is used up */
export async function takeBack(
  { store, partitions, lastPos }: LogEnd,
  surplus: Map<number, number>,
  groupOf: (actor: ActorId) => number,
): Promise<PartitionSeen[] | null> {
  const vectors = partitions.map(({ state }) => state.vector.copy());
  const lowered = partitions.map(() => new Map<ActorId, number>());
  let left = [...surplus.values()].reduce((sum, dots) => sum + dots, 0);
  for (let toPos = lastPos; left > 0 && toPos > 0;) {
    // Pages grow, because the records of other writers may lie in between.
    const afterPos = Math.max(0, toPos - Math.min(Math.max(left, lastPos - toPos), PAGE_RECORDS));
    const records = await between(store, afterPos, toPos);
    if (records.length === 0) return null;
    for (const { partition, actor, first, last } of records.reverse()) {
      const group = groupOf(actor);
      const more = surplus.get(group) ?? 0;
      const dots = last - first + 1;
      if (more === 0) continue;
      if (more < dots || (lowered[partition]?.get(actor) ?? vectors[partition]?.seq(actor)) !== last) return null;
      lowered[partition]?.set(actor, first - 1);
      surplus.set(group, more - dots);
      left -= dots;
    }
    toPos = afterPos;
  }
  return left === 0
    ? vectors.map((vector, partition) => ({ partition, vector: vector.with(lowered[partition] ?? new Map()) }))
    : null;
}

type Span = Pick<LogRecord, "partition" | "actor" | "first" | "last">;

/** Keeps no bodies, because a page of large records would take much memory. */
async function between(store: LogEnd["store"], afterPos: number, toPos: number): Promise<Span[]> {
  const spans: Span[] = [];
  for (let at = afterPos; at < toPos;) {
    const records = await store.readLog(at, toPos - at, PAGE_BYTES);
    for (const { pos, partition, actor, first, last } of records)
      if (pos <= toPos) spans.push({ partition, actor, first, last });
    at = records.at(-1)?.pos ?? toPos;
  }
  return spans;
}

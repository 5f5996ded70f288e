import type { VersionVector } from "../../../crdt/index.ts";
import type { LogRecord, LogSpan, VectorEntry } from "../../storage/store.ts";

// The log of a partition has every entry between its floor and its vector. An entry that is missing there was lost to damage.

/** For each actor in each partition, the highest seq that the vector covers and that no span has. Actors that lack none are left out.
 *  @param vectors one for each partition */
export function highestMissing(vectors: readonly VersionVector[], sound: readonly LogSpan[]): VectorEntry[] {
  const missing = vectors.map((vector) => new Map(vector.entries()));
  for (const { partition, actor, first, last } of sound.toSorted((a, b) => b.last - a.last)) {
    const seq = missing[partition]?.get(actor) ?? 0;
    if (first <= seq && seq <= last) missing[partition]?.set(actor, first - 1);
  }
  return missing.flatMap((seqs, partition) =>
    [...seqs].flatMap(([actor, seq]) => (seq > 0 ? [{ partition, actor, seq }] : [])),
  );
}

/** Do the records that a read of one actor's log returned skip an entry above the floor?
 *  @param seqs the seq that was asked for, the floor after the read, and the vector before it */
export function hasGap(
  records: readonly LogRecord[],
  seqs: { readonly from: number; readonly floor: number; readonly vector: number },
): boolean {
  let next = Math.max(seqs.from, seqs.floor + 1);
  if (records.length === 0) return next <= seqs.vector;
  for (const { first, last } of records) {
    if (first > next) return true;
    next = Math.max(next, last + 1);
  }
  return false;
}

import type { PartitionSeen } from "../../replica/api.ts";

/** Joins what was seen, to one vector for each partition. */
export function joinSeen(seen: readonly PartitionSeen[]): PartitionSeen[] {
  const joined: PartitionSeen[] = [];
  for (const { partition, vector } of seen.toSorted((a, b) => a.partition - b.partition)) {
    const last = joined.at(-1);
    if (last?.partition === partition) last.vector.join(vector);
    else joined.push({ partition, vector: vector.copy() });
  }
  return joined;
}

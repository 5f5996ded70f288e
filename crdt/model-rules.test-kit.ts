// Two rules of the executable model that no node calls. The laws and the random histories of a partition use them.

import type { DotKey } from "./dot.ts";
import type { PartitionState, TravellingRow } from "./partition.ts";
import type { Cell } from "./row.ts";
import type { VersionVector } from "./vectors/version-vector.ts";

/** May a guest or a removed owner drop the partition? Only when each owner's vector covers the partition's own vector
 *  and all that its leaves hold. */
export function mayDrop(p: PartitionState, ownersAcks: readonly VersionVector[]): boolean {
  const held = [p.vector, ...(p.ahead?.values() ?? [])];
  return ownersAcks.every((ack) => held.every((vector) => ack.reaches(vector)));
}

/** Merges the responses of several owners. A dot is visible if it is live in one response and no other response knows
 *  that it was removed. If a response doesn't have the dot, that counts as a removal only if no holder of the dot has a
 *  vector that reaches the vector of that response. Otherwise the responding owner has lost the row. */
export function joinAnswers(responses: readonly TravellingRow[]): Map<DotKey, Cell> {
  const visible = new Map(responses.flatMap(({ row }) => [...row.cells]));
  for (const [key, cell] of visible) {
    const holders = responses.filter(({ row }) => row.cells.has(key));
    const isGone = responses.some(
      ({ row, vector }) =>
        !row.cells.has(key) &&
        (row.stubs.has(key) || (vector.covers(cell.dot) && !holders.some((holder) => holder.vector.reaches(vector)))),
    );
    if (isGone) visible.delete(key);
  }
  return visible;
}

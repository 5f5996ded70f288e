import type { Dot, DotKey, Row } from "../../../crdt/index.ts";
import { dotKey, isDeletedDuplicate, onceOf } from "../../../crdt/index.ts";
import type { Receipt, TakenCopy } from "./receipts.ts";

// Completes the delete of a counter that a duplicate increment has outlived (I14). A run's dot holds all its sums, so an increment that a
// delete had not seen brings them all back. But a delete that removed one copy of a request has seen the request. If it also removed the
// dot before the other copy, nothing in that copy's dot is news, and the node that finds this out removes it, too.

/** Returns the dots of counters of which deletes have seen every increment.
 *  @param receipts those of the record
 *  @param deleted the dots that the record's last delete removed, since only named requests have receipts */
export function outlivedDeletes(row: Row, receipts: readonly Receipt[], deleted: readonly Dot[]): Dot[] {
  const copies = receipts.flatMap((receipt) => receipt.copies);
  // That the row lacks a dot proves nothing (I5): some entry must have named it.
  const removed = new Set<DotKey>(deleted.map(dotKey));
  for (const copy of copies)
    for (const dot of copy.removed) if (dot.actor !== copy.actor || copy.counted.length === 0) removed.add(dotKey(dot));
  const wasSeen = (dot: Dot, path: readonly string[]): boolean => {
    const copy = copies.find((one) => wrote(one, dot));
    const count = copy?.counted.find((one) => JSON.stringify(one.path) === JSON.stringify(path));
    if (!copy || !count || !isDeletedDuplicate(row, path, { ...count, actor: copy.actor })) return false;
    const before = copy.removed.filter(({ actor }) => actor === copy.actor);
    // A receipt names no dots if its request removed many.
    if (before.length === 0) return count.base >= copy.first;
    return before.every((one) => removed.has(dotKey(one)) || wasSeen(one, path));
  };
  const counters = [...onceOf(row).cells.values()].filter(({ content }) => content.kind === "counter");
  return counters.filter(({ dot, path }) => wasSeen(dot, path)).map(({ dot }) => dot);
}

function wrote({ actor, first, last }: TakenCopy, dot: Dot): boolean {
  return dot.actor === actor && dot.seq >= first && dot.seq <= last;
}

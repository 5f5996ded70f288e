import type { Cell, Dot } from "../../../../crdt/index.ts";
import { dotKey } from "../../../../crdt/index.ts";
import { utf8 } from "../../../kernel/bytes.ts";
import { fnv1a } from "../../../kernel/hashing.ts";
import { type ClientWrite, hasSeen, type WriteResult } from "../../../replica/api.ts";
import type { LocalShard } from "../../local-shard.ts";
import { assignedBy } from "../edits/ages.ts";
import { notHere, type Seen } from "../seen.ts";
import { beginnings, namesSince, type OfflineItem, whyRefused } from "./checks.ts";
import { refusalFor } from "./refusals.ts";

// Turns a batch's item that has the member `offline` into a write.

/** The item's write. Its guard runs after the idempotency key is looked up, so a batch that was already applied is never refused.
 *  @param arrivalMs when the request arrived (wall ms) */
export function offlineRequest(
  { replica }: LocalShard,
  item: OfflineItem,
  device: string,
  arrivalMs: number,
): ClientWrite {
  const { request, terms } = item;
  const assigned = assignedBy(terms, arrivalMs);
  const guard: ClientWrite["guard"] = (row, alike, ends = {}, seenCounts) => {
    request.guard?.(row, alike);
    const reason = whyRefused(replica, item, assigned, { row, ends, seenCounts });
    if (reason === "not-here" && !item.isLate) throw notHere();
    if (reason) throw refusalFor(reason);
  };
  const hasOwnCounts = (cell: Cell): boolean => beginnings(cell).some((first) => namesSince(item.seen.dots, first));
  return { ...request, guard, hasOwnCounts, offline: { device: fnv1a(utf8(device)), assigned } };
}

/** The first dots of the sums that contain both the writer's counts and unseen counts of others. The writer's context can't name such a
 *  sum, or a reset would also clear the others' counts. It names the first dot, so that only a removal of this counter is refused. */
export function sharedSums({ row, dots }: WriteResult, seen: Seen, own: readonly Dot[]): Dot[] {
  const isKnown = hasSeen({ dots: own, vector: seen.vector });
  const counted = new Set([...dots, ...seen.dots].map(dotKey));
  return [...row.cells.values()]
    .filter(({ dot, content }) => content.kind === "counter" && !isKnown(dot))
    .flatMap((cell) => beginnings(cell).filter((first) => counted.has(dotKey(cell.dot)) || counted.has(dotKey(first))));
}

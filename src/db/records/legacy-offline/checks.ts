import type { Cell, Dot, Row } from "../../../../crdt/index.ts";
import { dotKey, isCounted, meets, onlyRemoves, removalsOf, samePath } from "../../../../crdt/index.ts";
import type { OfflineWrite } from "../../../core/conflicts/offline-timestamps.ts";
import type { Policy } from "../../../core/conflicts/policy.ts";
import { isSettled } from "../../../core/conflicts/settled.ts";
import { type ActorId, nodeOfActor } from "../../../kernel/ids.ts";
import { type ClientWrite, hasSeen, hasUnseenCount } from "../../../replica/api.ts";
import { isInSyncWithOwners } from "../../consistency/staleness.ts";
import type { LocalShard } from "../../local-shard.ts";
import { type Ends, whyExpiryDiffers, wouldMissTtl } from "../edits/expiry.ts";
import { isRestored, rewriteOf } from "../edits/rewritten-values.ts";
import type { Doubt, OfflineTerms, Seen } from "../seen.ts";
import type { Reason } from "./refusals.ts";

// Decides whether an offline edit would have its intended effect on a record. An edit removes all that its writer saw, or is refused.

export interface OfflineItem {
  readonly request: ClientWrite;
  readonly terms: OfflineTerms;
  readonly policy: Policy;
  readonly seen: Seen;
  readonly doubt: Doubt | null;
  /** The values that the item's context names: those of the writer's last batches. */
  readonly own: readonly Dot[];
  /** The writer's own values that are newer than its token. */
  readonly untold: readonly Dot[];
  readonly mayHaveMoved: boolean;
  /** This node is missing writes that the writer has seen, although perhaps of other records. */
  readonly isBehind: boolean;
  /** The writer has waited long enough for the writes that this node is missing. */
  readonly isLate: boolean;
  /** What others had done to the record when this write arrived. Absent if the item names no revision. */
  readonly change?: Change;
}

/** `changed`: others have written since the writer saw the record, or may have. `after-own`: they have, but only after the writer's last
 *  write. `deleted`: the record that the writer saw is gone. If a record exists now, the writer's earlier edits created it. */
export type Change = "none" | "after-own" | "changed" | "deleted";

/** The state that the item's write finds inside its transaction. */
interface RowState {
  readonly row: Row;
  readonly ends: Ends;
  readonly seenCounts: ClientWrite["seenCounts"];
}

/** Returns the first reason to refuse the item, or null. */
export function whyRefused(
  replica: LocalShard["replica"],
  item: OfflineItem,
  assigned: OfflineWrite["assigned"],
  { row, ends, seenCounts }: RowState,
): Reason | null {
  const { request } = item;
  const node = {
    nowMs: replica.ends.nowMs(),
    actor: replica.actor(),
    hasDefaultTtl: replica.owners.ttls.has(request.bucket),
  };
  return (
    whyInexact(row, item) ??
    (leavesShares(row, request, ends, node.nowMs, seenCounts) ? "counted" : null) ??
    (isMisplaced(row, item, assigned) ? "misplaced" : null) ??
    whyUnintended(row, item, ends) ??
    (!isInSyncWithOwners({ replica }) && revivesSum(row, item, node.actor) ? "revived" : null) ??
    (revivesShare(row, item) ? "revived" : null) ??
    whyExpiryDiffers(item, row, ends, node)
  );
}

function whyInexact(row: Row, { request, terms, policy, seen, doubt }: OfflineItem): Reason | null {
  const removals = removalsOf(request.ops);
  if (removals.length === 0) return null;
  if (doubt === "not-here") return doubt;
  const isSeen = hasSeen(seen);
  const hasLostOwn = seen.dots.some((dot) => !seen.vector.covers(dot) && !row.cells.has(dotKey(dot)));
  for (const cell of row.cells.values()) {
    if (isSeen(cell.dot) || !(doubt || isCounted(cell) || isRestored(cell) || isSettled(cell))) continue;
    const matching = removals.filter((op) => meets(op, cell));
    const last = matching.at(-1);
    if (!last) continue;
    const reason = doubt ?? rewriteOf(cell, last, { isSeen, hasLostOwn }, policy);
    if (reason) return reason;
    // A removal would leave the whole of a sum that has grown. Dropping a field or deleting the record must be as exact as a reset.
    const isReset = matching.some((op) => !("slot" in op) || op.slot.op === "reset");
    // A node folds the sums of its earlier runs. Sums brought by a move began with dots that no token of this home covers.
    if (isReset && cell.content.kind === "past" && terms.revision !== null) return "counted";
    if (beginnings(cell).some((first) => (isReset && seen.vector.covers(first)) || namesSince(seen.dots, first)))
      return "counted";
  }
  return null;
}

/** A removal or a TTL affects only the shares of a bounded counter whose last count it saw. The rest would remain as uncounted stock. */
function leavesShares(
  { cells }: Row,
  request: ClientWrite,
  ends: Ends,
  nowMs: number,
  seenCounts: ClientWrite["seenCounts"],
): boolean {
  if (!seenCounts) return false;
  const removals = removalsOf(request.ops).filter((op) => "removeAll" in op);
  return [...cells.values()].some(
    (cell) =>
      hasUnseenCount(cell, seenCounts) &&
      (removals.some((op) => meets(op, cell)) || wouldMissTtl(request, cell, ends, nowMs)),
  );
}

/** Why the item would not have its intended effect, although it removes exactly what it covers. */
function whyUnintended(row: Row, item: OfflineItem, ends: Ends): Reason | null {
  if (mayBeRecovered(row, item)) return "recovered";
  if (isOvertaken(row, item, ends)) return "overtaken";
  if (claimsChanged(row, item, ends)) return "changed";
  if (isReplaced(row, item)) return item.doubt ?? "replaced";
  return missesValues(row, item) ? "missed" : null;
}

function missesValues({ cells }: Row, { request, terms, seen }: OfflineItem): boolean {
  if (!terms.removesAll) return false;
  const [isSeen, removals] = [hasSeen(seen), removalsOf(request.ops).filter(onlyRemoves)];
  return [...cells.values()].some((cell) => !isSeen(cell.dot) && removals.some((op) => meets(op, cell)));
}

/** A conditional delete claims its record, as when a draft is published. If a part of the record remained, the next claim would also
 *  succeed. And content that others have removed from the draft would be published. */
function claimsChanged(row: Row, { request, terms, seen, change = "none" }: OfflineItem, ends: Ends): boolean {
  if (!request.guard || !request.ops.some((op) => "removeAll" in op && op.path.length === 0)) return false;
  // A revision doesn't show that somebody has decided to keep the record longer.
  if (terms.expires && (ends.expiresMs ?? Number.POSITIVE_INFINITY) > Date.parse(terms.expires)) return true;
  const isSeen = hasSeen(seen);
  return change !== "none" || [...row.cells.values()].some(({ dot }) => !isSeen(dot));
}

/** A conditional edit, such as an approval, is not meant for a different map at the same key. A delete leaves no trace, so a map is
 *  considered different if the writer saw none of its values. */
function isReplaced({ cells }: Row, { request, terms, seen, doubt, change }: OfflineItem): boolean {
  // With an uncertain token, every record that others changed looks new. Counts and tags are too common to be refused for that.
  const setsValue = request.ops.some((op) => "slot" in op && (op.slot.op === "assign" || op.slot.op === "enable"));
  if (!request.guard || (doubt && !setsValue)) return false;
  const [all, isSeen] = [[...cells.values()], hasSeen(seen)];
  // The writer's earlier edits without a condition may have gone to the new map.
  const wasUnchanged = change === "none" || change === "after-own";
  const isOfMeantMap = terms.revision && !wasUnchanged ? (dot: Dot) => seen.vector.covers(dot) : isSeen;
  return (
    (change === "deleted" || all.some(({ dot }) => !isSeen(dot))) &&
    all.every((cell) => cell.path.length > 0 && ![cell.dot, ...beginnings(cell)].some(isOfMeantMap))
  );
}

/** If the writer's token covers a sum but the writer sees no counter, the sum was removed across a network partition. A node adds each
 *  count to its own sum under a new dot, which would survive that removal. */
function revivesSum(row: Row, { request, terms, seen, isLate }: OfflineItem, actor: ActorId): boolean {
  const paths = new Set(terms.newCounters?.map((path) => JSON.stringify(path)));
  if (paths.size === 0) return false;
  const isSeen = hasSeen(seen);
  // A node can't decode a short token while it is missing some of what the token covers.
  const maySeeAll = isLate && seen.vector.size === 0;
  const removals = removalsOf(request.ops);
  return [...row.cells.values()].some((cell) => {
    if (!isCounted(cell) || !paths.has(JSON.stringify(cell.path)) || !(maySeeAll || isSeen(cell.dot))) return false;
    const removal = removals.find((op) => meets(op, cell));
    // A reset of any node's sum would leave a 0.
    return removal ? "slot" in removal : nodeOfActor(cell.dot.actor) === nodeOfActor(actor);
  });
}

/** Like `revivesSum`, for a bounded counter. The writer may have removed this counter, and a count would keep its node's share. */
function revivesShare({ cells }: Row, { request, terms: { newCounters = [] }, isBehind }: OfflineItem): boolean {
  if (!isBehind) return false;
  const removals = removalsOf(request.ops);
  return [...cells.values()].some(
    (cell) =>
      cell.content.kind === "share" &&
      newCounters.some((path) => samePath(path, cell.path)) &&
      !removals.some((op) => meets(op, cell)),
  );
}

/** Checks every field, because a later count removes the restore's reason from a sum. */
function mayBeRecovered({ cells }: Row, { terms: { unmodifiedSinceMs } }: OfflineItem): boolean {
  if (unmodifiedSinceMs === undefined) return false;
  return [...cells.values()].some((cell) => isRestored(cell) && cell.stamp.hlc.ms > unmodifiedSinceMs);
}

function isOvertaken(row: Row, { request, own, terms: { unmodifiedSinceMs } }: OfflineItem, ends: Ends): boolean {
  if (unmodifiedSinceMs === undefined) return false;
  const outlivesReset = (cell: Cell): boolean =>
    cell.content.kind === "reset" && request.ops.some(({ path }) => samePath(path, cell.path));
  const changesExpiry = request.life === null ? ends.expiresMs !== undefined : request.life !== undefined;
  const removals = removalsOf(request.ops);
  // The writer may have just resent older edits. A sum that has grown, or a share, may also include the counts of others.
  const isNamed = hasSeen({ dots: own });
  const isOwn = (cell: Cell): boolean =>
    isNamed(cell.dot) && cell.content.kind !== "share" && beginnings(cell).length === 0;
  return [...row.cells.values()].some(
    (cell) =>
      cell.stamp.hlc.ms > unmodifiedSinceMs &&
      !isOwn(cell) &&
      (changesExpiry || outlivesReset(cell) || removals.some((op) => meets(op, cell))),
  );
}

/** True if a value that an upgrade moved would replace another one. The writer's own values from after the edit were moved there too. */
function isMisplaced(
  row: Row,
  { request, terms, seen, untold }: OfflineItem,
  assigned: OfflineWrite["assigned"],
): boolean {
  const moved = new Set(terms.assigned?.flatMap(({ path, changed }) => (changed === null ? JSON.stringify(path) : [])));
  if (moved.size === 0) return false;
  const isSeen = hasSeen(seen);
  const acknowledged = new Set(untold.map(dotKey));
  return [...row.cells.values()].some(({ dot, path, content, stamp }) => {
    const place = JSON.stringify(path);
    if (content.kind !== "register" || !moved.has(place) || !isSeen(dot)) return false;
    // After a move of the bucket, no token covers the older values, and the response to an earlier batch names them too.
    const isOlder = stamp.hlc.ms < (assigned.get(place)?.earliestMs ?? 0);
    return isOlder || !acknowledged.has(dotKey(dot)) || stamp.author !== request.author;
  });
}

/** The dots with which the sums in a cell began. */
export function beginnings({ dot, content }: Cell): Dot[] {
  if (content.kind === "past") return content.runs.map(({ actor, base }) => ({ actor, seq: base }));
  return content.kind === "counter" && content.base > 0 ? [{ actor: dot.actor, seq: content.base }] : [];
}

export function namesSince(dots: readonly Dot[], first: Dot): boolean {
  return dots.some(({ actor, seq }) => actor === first.actor && seq >= first.seq);
}

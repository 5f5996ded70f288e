import { type Cell, type Dot, dotKey, onlyRemoves } from "../../../../crdt/index.ts";
import { hasSeen, type WriteResult } from "../../../replica/api.ts";
import type { LocalShard } from "../../local-shard.ts";
import type { RecordView } from "../../values/record-view.ts";
import { ownDots } from "../seen.ts";
import { beginnings, type Change, type OfflineItem } from "./checks.ts";

// Record revisions for offline edits: an edit carries the revision that its writer saw, and the response has one for the next edit.

// The revision in a response includes the writer's own writes, and has one of these suffixes. With `changed`, others had changed the
// record before those writes: what they removed leaves no other trace. With `revived`, they had deleted the record.
const UNCHANGED = "own";
const CHANGED = "changed";
const REVIVED = "revived";
// A writer that has emptied a record also knows its full state.
const EMPTY = "empty";
// No record has this revision. It tells later edits that the map which their writer has created may be gone.
const GONE = `gone.${REVIVED}`;

/** Extends what the writer saw: if the record still has the revision that the writer saw, it saw all values, whatever its token says. */
export async function byRevision(local: LocalShard, item: OfflineItem): Promise<OfflineItem> {
  const { request, terms, seen } = item;
  if (!terms.revision) return item;
  const [revision, suffix] = terms.revision.split(".");
  const read = await local.replica.read(request);
  const current = revisionOf(local.recordViewOf(request, read));
  const change = changeSince(revision, suffix, current);
  if (current !== revision) return { ...item, change };
  // During a network partition, the record may look unchanged only because the writer's later values have not arrived here.
  if (item.doubt === "not-here" && !suffix && item.untold.some((dot) => !read.row.cells.has(dotKey(dot)))) return item;
  // A removal of a value that isn't visible here may be meant for a value that the writer saw on the other side of the partition.
  if (item.doubt === "not-here" && terms.removesAll) return item;
  const isSeen = hasSeen(seen);
  const more = [...read.row.cells.values()].map(({ dot }) => dot).filter((dot) => !isSeen(dot));
  return { ...item, seen: { ...seen, dots: [...seen.dots, ...more] }, doubt: null, change };
}

function changeSince(revision: string | undefined, suffix: string | undefined, current: string): Change {
  if (revision !== EMPTY && (current === EMPTY || suffix === REVIVED)) return "deleted";
  if (current !== revision) return suffix === UNCHANGED ? "after-own" : "changed";
  return suffix === CHANGED || suffix === REVIVED ? "changed" : "none";
}

function revisionOf(view: RecordView | null): string {
  return view?.revision ?? EMPTY;
}

/** What a writer sends with its next edit of the record, until the change feed has delivered this edit. */
export interface KnownRevision {
  /** The record's revision, if the writer knows all of it. */
  readonly revision: string | undefined;
  /** The context doesn't name all that the write has left. */
  readonly sawMore: true | undefined;
}

/** True for the retry of a write that created a map, if the record no longer has any of that write's dots. */
function isLostCreation({ request, terms }: OfflineItem, { isRepeated, dots, row }: WriteResult): boolean {
  const sawNone = terms.revision === null || terms.revision?.startsWith(EMPTY);
  if (!isRepeated || !sawNone || request.ops.every((op) => op.path.length === 0 || onlyRemoves(op))) return false;
  const isWritten = hasSeen({ dots });
  return ![...row.cells.values()].some((cell) => [cell.dot, ...beginnings(cell)].some(isWritten));
}

/** @param own the dots that the response's context names */
export function knownAfter(
  local: LocalShard,
  item: OfflineItem,
  result: WriteResult,
  own: readonly Dot[],
): KnownRevision {
  const { request, seen, doubt, change = "none" } = item;
  const gone = isLostCreation(item, result) ? GONE : undefined;
  // Only the device's mark remembers such a batch.
  if (result.isRepeated && result.dots.length === 0) return { revision: gone, sawMore: true };
  const isKnown = hasSeen({ dots: own, vector: seen.vector });
  const unknown = [...result.row.cells.values()].filter(({ dot }) => !isKnown(dot));
  const shown = new Set([...result.dots, ...seen.dots].map(dotKey));
  const named = new Set(own.map(dotKey));
  // A removal of such a counter is refused anyway (offline-checks.ts), so edits of other fields need not be refused.
  const isGuarded = (cell: Cell): boolean =>
    cell.content.kind === "share" ||
    (cell.content.kind === "counter" && beginnings(cell).some((first) => named.has(dotKey(first))));
  const hasLostDots = result.isRepeated && result.dots.some((dot) => !result.row.cells.has(dotKey(dot)));
  // A move gives values new dots, so the values of a retried request may be among the unknown ones.
  const isRenamed = hasLostDots && item.mayHaveMoved;
  const wasShown = hasSeen({ dots: ownDots(result, seen), vector: seen.vector });
  const knowsAll = unknown.every(({ dot }) => wasShown(dot)) && doubt !== "not-here";
  // A retried request sees its own first attempt as a change, and can't tell that from changes by others. It sees no change if others
  // have removed exactly what it wrote.
  const suffix = change === "deleted" ? REVIVED : change !== "none" || hasLostDots ? CHANGED : UNCHANGED;
  const inherited = item.terms.revision === GONE ? GONE : undefined;
  return {
    revision: gone ?? (knowsAll ? `${revisionOf(local.writtenViewOf(request, result))}.${suffix}` : inherited),
    // If no node can tell what the writer saw, it may have seen any of them.
    sawMore:
      unknown.some((cell) => isRenamed || doubt === "lost" || (shown.has(dotKey(cell.dot)) && !isGuarded(cell))) ||
      undefined,
  };
}

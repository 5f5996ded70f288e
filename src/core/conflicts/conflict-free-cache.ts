import type { Entry, Row } from "../../../crdt/index.ts";
import {
  countBelow,
  hasKind,
  hasOnly,
  LOOKS_EACH,
  largeCells,
  mayHide,
  samePath,
  slotTypeOf,
} from "../../../crdt/index.ts";
import { COUNT_FIELD, COUNT_PREFIX, VALUE_FIELD } from "../../kernel/redis-fields.ts";

// A cache of the rows that are known to have no conflict. Nearly all large rows are conflict-free, and nearly all writes keep them so.
// Checking that again on each write would take time proportional to the row's size.

/** The cells of large rows that are known to be without conflict. */
const conflictFree = new WeakSet<Row["cells"]>();

export function isKnownConflictFree({ cells }: Row): boolean {
  return conflictFree.has(cells);
}

export function noteConflictFree(row: Row): void {
  if (largeCells(row)) conflictFree.add(row.cells);
}

/** True if a large row was conflict-free before these values were added, and certainly still is. False if that is uncertain. */
export function staysConflictFree(before: Row, after: Row, adds: Entry["adds"]): boolean {
  const cells = largeCells(after);
  if (!cells || !conflictFree.has(before.cells) || mayHide(before) || mayHide(after)) return false;
  // A Redis number clashes with the fields of a hash (redis-numbers.ts).
  if (countBelow(cells, [VALUE_FIELD]) + countBelow(cells, [COUNT_FIELD]) > 0) return false;
  let last: Entry["adds"][number] | null = null;
  let scanned = 0;
  for (const add of adds) {
    const { path, content } = add;
    if (content.kind === "expiry") continue;
    if (last?.content.kind === content.kind && samePath(last.path, path) && content.kind !== "register") continue;
    last = add;
    scanned += cells.count;
    if (scanned > LOOKS_EACH * cells.size || content.kind === "document") return false;
    const type = slotTypeOf(content);
    // A counter that is stored in another field may be read in this one.
    if (path[0]?.startsWith(COUNT_PREFIX) && (type !== "counter" || path.length > 1)) return false;
    // `hasOnly` treats bounded counters as counters, but the two types clash when they are concurrent.
    if (!hasOnly(cells, path, type) || (type === "counter" && hasKind(after, "share"))) return false;
    if (content.kind === "register" && countBelow(cells, path) > 1) return false;
  }
  noteConflictFree(after);
  return true;
}

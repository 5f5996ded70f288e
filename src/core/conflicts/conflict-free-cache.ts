import type { Entry, Row } from "../../../crdt/index.ts";
import { countBelow, hasKind, hasOnly, LOOKS_EACH, largeCells, samePath, slotTypeOf } from "../../../crdt/index.ts";

// A cache of the rows that are known to have no conflict. Nearly all large rows are without conflict, and nearly all writes leave them
// so. To find that out again for each write would take as long as the row is large.

/** The cells of large rows that are known to be without conflict. */
const calm = new WeakSet<Row["cells"]>();

export function isKnownConflictFree({ cells }: Row): boolean {
  return calm.has(cells);
}

export function noteConflictFree(row: Row): void {
  if (largeCells(row)) calm.add(row.cells);
}

/** Is this large row without conflict because it was so before these values were added? False also if that isn't certain. */
export function staysConflictFree(before: Row, after: Row, adds: Entry["adds"]): boolean {
  const cells = largeCells(after);
  if (!cells || !calm.has(before.cells) || before.copies || after.copies) return false;
  let last: Entry["adds"][number] | null = null;
  let looked = 0;
  for (const add of adds) {
    const { path, content } = add;
    if (last?.content.kind === content.kind && samePath(last.path, path) && content.kind !== "register") continue;
    last = add;
    looked += cells.count;
    if (looked > LOOKS_EACH * cells.size || content.kind === "expiry" || content.kind === "document") return false;
    const type = slotTypeOf(content);
    // To `hasOnly`, counters with bounds are counters. Side by side, the two clash.
    if (!hasOnly(cells, path, type) || (type === "counter" && hasKind(after, "share"))) return false;
    if (content.kind === "register" && countBelow(cells, path) > 1) return false;
  }
  noteConflictFree(after);
  return true;
}

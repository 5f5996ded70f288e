import type { Summarizer } from "../blocks.ts";
import type { Add } from "../entry.ts";
import { INCARNATIONS_MAX } from "../hlc.ts";
import { type Cell, largeCells, type Row } from "../row.ts";
import type { ValueId } from "../value-id.ts";

// Incarnations tell a record from an earlier or later record at the same key. A write to an absent record begins an
// incarnation, which has the id of that write. Any other write copies the incarnations of the values that it finds. A
// record has several incarnations only if it was created several times concurrently. A record that is one register or
// one document stores none, so that a PUT costs nothing more, unless its key is unique (awards.ts).

/** The incarnation of values whose stamp names none. */
export const UNNAMED: readonly ValueId[] = [0];

const incarnationsIn: Summarizer<Cell, ReadonlySet<ValueId>> = (cells) => collect(cells);

function collect(cells: Iterable<Cell>): Set<ValueId> {
  const all = new Set<ValueId>();
  for (const { stamp } of cells) for (const id of stamp.incarnations ?? UNNAMED) all.add(id);
  return all;
}

/** In ascending order; empty if the record is absent.
 *  @param shown the row as readers see it */
export function incarnationsOf(shown: Row): ValueId[] {
  const parts = largeCells(shown)?.each(incarnationsIn);
  const all = parts ? new Set(parts.flatMap((part) => [...part])) : collect(shown.cells.values());
  return [...all].sort((a, b) => a - b);
}

/** True if the stamp of a write with these values must name incarnations. */
export function needsIncarnations(adds: readonly Add[]): boolean {
  for (const { path, content } of adds) {
    const { kind } = content;
    if (kind === "expiry" || kind === "tombstone" || kind === "document") continue;
    if (path.length > 0 || kind !== "register") return true;
  }
  return false;
}

/** The incarnations for the stamp of the write with this id. Undefined stands for the unnamed incarnation. Of too many
 *  incarnations, the write copies those with the lowest ids, so that all writers agree. */
export function incarnationsAfter(shown: Row, write: () => ValueId): readonly ValueId[] | undefined {
  const found = incarnationsOf(shown);
  if (found.length === 0) return [write()];
  return found.length === 1 && found[0] === UNNAMED[0] ? undefined : found.slice(0, INCARNATIONS_MAX);
}

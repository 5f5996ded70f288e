import { type Cell, dotKey, NEVER, type Phase, type Row } from "../../../crdt/index.ts";
import { type Conflict, conflictsOf } from "./conflict.ts";
import type { Policy } from "./policy.ts";
import { typeAt } from "./projection.ts";

// The expiry that a read reports. Concurrent values may expire at different times, and a read returns only the winner.

interface Expiring {
  readonly row: Row;
  /** When the last value expires (wall ms). */
  readonly expiresMs?: number | undefined;
  /** Present if some values expire before the others. */
  readonly phases?: readonly Phase[] | undefined;
}

/** When the value that readers see expires (wall ms); undefined if it never does. A value that is merged from several
 *  writes expires with the last of them. */
export function shownExpiryOf({ row, expiresMs, phases }: Expiring, policy: Policy): number | undefined {
  if (!phases) return expiresMs;
  const losers = conflictsOf(row, policy).flatMap(losersOf);
  if (losers.length === 0) return expiresMs;
  const hidden = new Set(losers.map(({ dot }) => dotKey(dot)));
  const untilMs = phases.findLast((phase) => [...phase.row.cells.keys()].some((key) => !hidden.has(key)))?.untilMs;
  return untilMs === NEVER ? undefined : untilMs;
}

function losersOf({ kind, path, cells, siblings, shown }: Conflict): readonly Cell[] {
  if (!shown) return [];
  if (kind === "clash") return cells.filter((cell) => typeAt(cell, path.length) !== typeAt(shown, path.length));
  return siblings.flatMap((sibling) => (sibling.cells.includes(shown) ? [] : (sibling.cells as readonly Cell[])));
}

import { largeCells, NEVER, type Phase, type Row } from "../../../crdt/index.ts";
import { equalBytes } from "../../kernel/bytes.ts";
import { conflictsOf } from "./conflict.ts";
import type { Policy } from "./policy.ts";
import { project, type Shown } from "./projection.ts";

// The expiry that a read reports: the time from which a read no longer returns this value. Concurrent values may expire
// at different times. If a losing sibling expires, the read stays the same. If the winner or a part of a counter does,
// the read returns what is left.

export interface Expiring {
  readonly row: Row;
  /** When the last value expires (wall ms). */
  readonly expiresMs?: number | undefined;
  /** Present if some values expire before the others. */
  readonly phases?: readonly Phase[] | undefined;
}

/** When the value that readers see expires (wall ms); undefined if it never does. */
export function shownExpiryOf(found: Expiring, policy: Policy): number | undefined {
  if (!found.phases) return found.expiresMs;
  // Each write to a large record asks for this, and must not compare all values.
  if (largeCells(found.row) && conflictsOf(found.row, policy).length === 0) return found.phases[0]?.untilMs;
  const now = project(found.row, policy);
  return firstExpiry(found.phases, (later) => !isSame(now, project(later, policy)));
}

/** The end of the last phase before the one that a reader can tell from the present. Undefined for never. */
export function firstExpiry(phases: readonly Phase[], differs: (later: Row) => boolean): number | undefined {
  const last = phases.find((_, at) => {
    const next = phases[at + 1];
    return !next || differs(next.row);
  });
  return last?.untilMs === NEVER ? undefined : last?.untilMs;
}

/** @param later has a subset of the values of `now` */
export function isSame(now: Shown | null | undefined, later: Shown | null | undefined): boolean {
  switch (now?.type) {
    case "register":
      return later?.type === now.type && later.contentType === now.contentType && equalBytes(later.bytes, now.bytes);
    case "counter":
      return later?.type === now.type && later.value === now.value;
    case "set":
      return later?.type === now.type && later.elements.length === now.elements.length;
    case "document":
      return later?.type === now.type && later.engine === now.engine && later.cells.length === now.cells.length;
    case "map":
      return (
        later?.type === now.type && [...now.fields].every(([name, field]) => isSame(field, later.fields.get(name)))
      );
    default:
      return later?.type === now?.type;
  }
}

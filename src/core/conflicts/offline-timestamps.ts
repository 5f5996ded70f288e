import type { Add, Dot, Hlc, Row, Stamp, TraceStep, ValueId, VersionVector } from "../../../crdt/index.ts";
import { compareHlc, dotKey, samePath, tickHlc } from "../../../crdt/index.ts";
import { originOf } from "./orderings.ts";
import { type Policy, policyAt } from "./policy.ts";

// Timestamps for offline writes. A device's value arrives long after it was written. Its stamp says when it arrived, because history and
// backups use stamps. Its origin says when it was written, and conflict policies use the origin.

/** A value in which more members differ counts as changed as a whole. */
export const CHANGED_MAX = 256;

/** What a device knows about a value that it assigns. */
export interface Assigned {
  /** The value was written between these times (wall ms). They differ if the device's clock was changed meanwhile. */
  readonly earliestMs: number;
  readonly latestMs: number;
  /** The members in which this JSON value differs from the one that its writer saw. Absent: the writer saw none. */
  readonly changed?: readonly (readonly string[])[] | undefined;
}

/** A value that the device had received from a node, and that its edit replaces. */
export interface Replaced {
  readonly id: ValueId;
  readonly path: readonly string[];
  /** The writes that led to the value, as the change feed sent them (`provenanceOf` in field-provenance.ts). */
  readonly steps: readonly TraceStep[];
}

export interface OfflineWrite {
  /** A 32-bit id of the device. */
  readonly device: number;
  /** By the JSON of the value's path. */
  readonly assigned: ReadonlyMap<string, Assigned>;
  /** For an edit that names its values: the writes that the device had received, as far as its token tells. It removes nothing. */
  readonly vector?: VersionVector;
  readonly replaced?: readonly Replaced[];
}

interface Write {
  readonly adds: readonly Add[];
  readonly removes: readonly Dot[];
  /** The dot of the first value. */
  readonly next: Dot;
  readonly stamp: Stamp;
}

/** Returns the values that a write adds. Each register is dated after the values that it replaces, and no later than its arrival. Within
 *  its possible time range, it gets the time that is least favourable under the policy, so that a wrong clock gains nothing. */
export function withDates(row: Row, write: Write, { assigned }: OfflineWrite, policy: Policy): Add[] {
  const { adds, removes, next, stamp } = write;
  const replaced = removes.flatMap((dot) => row.cells.get(dotKey(dot)) ?? []);
  return adds.map((add, at) => {
    const { path, content } = add;
    const times = content.kind === "register" && assigned.get(JSON.stringify(path));
    if (!times) return add;
    const ms = Math.max(0, Math.floor(policyAt(policy, path).name === "fww" ? times.latestMs : times.earliestMs));
    let hlc: Hlc = { ms, counter: 0 };
    for (const cell of replaced) {
      const seen = samePath(cell.path, path) && originOf(cell);
      if (seen && !seen.suspect && compareHlc(seen.hlc, hlc) >= 0) hlc = tickHlc(seen.hlc, 0);
    }
    if (compareHlc(hlc, stamp.hlc) > 0) hlc = stamp.hlc;
    const origin = { dot: { actor: next.actor, seq: next.seq + at }, hlc, suspect: stamp.suspect };
    return { path, content: { ...content, origin } };
  });
}

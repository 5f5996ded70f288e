import type { Dot } from "../dot.ts";
import type { Row } from "../row.ts";

// The values of one record may expire at different times. A phase is the time between two such expiries.

/** The expiry time of a value that doesn't expire. */
export const NEVER: number = Number.POSITIVE_INFINITY;

export interface Phase {
  /** Milliseconds of wall-clock time; Infinity for the last phase. */
  readonly untilMs: number;
  readonly row: Row;
}

/** Code that shows, counts or plans values uses one of these rows, which have no expiry cells. */
export interface Phases {
  /** All values, expired or not. */
  readonly values: Row;
  /** The visible values of the record, phase after phase. */
  readonly phases: readonly Phase[];
  /** When a value expires (wall ms). */
  readonly untilMs: (dot: Dot) => number;
}

/** The phase of the record at a time, with its visible values. */
export function phaseAt({ phases, values }: Phases, nowMs: number): Phase {
  return phases.find(({ untilMs }) => untilMs > nowMs) ?? { untilMs: NEVER, row: values };
}

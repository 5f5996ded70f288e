import type { SeenSums, Sums } from "./content.ts";
import type { Dot } from "./dot.ts";
import type { Amounts } from "./escrow-share.ts";

// The types of a row's metadata about duplicate requests; duplicates.ts has the rules.

/** What a row knows of requests that several nodes took. */
export interface Copies {
  /** Sorted by their first dots. */
  readonly values: readonly CopiedValue[];
  /** Sorted by their paths, then by their first stretches. */
  readonly counts: readonly CopiedCount[];
  /** Changes of counters with bounds. Absent if there are none. */
  readonly changes?: readonly CopiedChange[];
}

/** A register's value, an element of a set or a flag that several nodes wrote for one request. */
export interface CopiedValue {
  /** The dots of its live copies, in order. */
  readonly dots: readonly Dot[];
  /** True if another copy was removed or replaced. The value is then hidden, unless `stands` is true. */
  readonly isOver: boolean;
  /** True if the value shows although it is over: two requests replaced each other, each on another node, and nobody removed both. */
  readonly stands: boolean;
}

/** An increment that several nodes counted for one request. */
export interface CopiedCount extends Sums {
  readonly path: readonly string[];
  /** The sums of each run right after it had counted the request. They are in order, and there are at least two. */
  readonly stretches: readonly SeenSums[];
}

/** How much a request changed a share, and which version of the share it left. */
export interface ShareChange extends Amounts {
  readonly share: Dot;
  readonly version: number;
}

/** What one request changed in one counter: a list for each node that took the request, so at least two. Sorted by their first shares. */
export type CopiedChange = readonly (readonly ShareChange[])[];

// Bounds the work of one check. A check runs on the event loop, and a client chooses the value, so it counts steps and gives up at a
// limit. Steps, unlike time, give the same answer at each node.

/** A step is about one character that a pattern looks at. */
export const STEPS_MAX = 10_000_000;

export class TooCostly extends Error {}

/** Checks are synchronous, so one count serves them all. */
let stepsLeft = STEPS_MAX;

export function beginCheck(): void {
  stepsLeft = STEPS_MAX;
}

/** The steps since the last check began. */
export function stepsSpent(): number {
  return STEPS_MAX - stepsLeft;
}

/** Throws TooCostly once the check has used its steps. */
export function spend(steps: number): void {
  stepsLeft -= steps;
  if (stepsLeft < 0) throw new TooCostly();
}

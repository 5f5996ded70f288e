import type { Address, World } from "./world.ts";

// What all parts of the World's contract tests share.

/** Two worlds that can reach each other, and what else a test needs. */
export interface WorldsUnderTest {
  readonly left: World;
  readonly right: World;
  /** The host on which `right` listens. */
  readonly rightHost: string;
  /** An address where nobody ever answers. */
  readonly silent: Address;
  /** A data directory in which nothing is yet. */
  readonly dataDir: string;
  /** Sends a request as a client. */
  fetch(request: Request): Promise<Pick<Response, "status" | "headers" | "body" | "text">>;
  /** Runs the body of a test while time passes in these worlds. */
  run(body: () => Promise<void>): Promise<void>;
}

/** States a claim. `after` takes functions that clean up when the test is over. */
export type Claim = (
  what: string,
  body: (worlds: WorldsUnderTest, after: (cleanup: () => unknown) => void) => Promise<void>,
) => void;

export function wait(world: World, ms: number): Promise<void> {
  return new Promise((resolve) => void world.timers.after(ms, resolve));
}

/** Asks again and again, in the world's time, until the condition is true or the test's own time-out ends it. */
export async function poll(world: World, isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await wait(world, 1);
}

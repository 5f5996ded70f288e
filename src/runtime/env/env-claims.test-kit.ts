import type { Address, Env } from "./env.ts";

// What all parts of the Env's contract tests share.

/** Two worlds that can reach each other, and what else a test needs. */
export interface EnvsUnderTest {
  readonly left: Env;
  readonly right: Env;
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
  body: (envs: EnvsUnderTest, after: (cleanup: () => unknown) => void) => Promise<void>,
) => void;

export function wait(env: Env, ms: number): Promise<void> {
  return new Promise((resolve) => void env.timers.after(ms, resolve));
}

/** Asks again and again, in the world's time, until the condition is true or the test's own time-out ends it. */
export async function poll(env: Env, isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await wait(env, 1);
}

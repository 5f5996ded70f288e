import type { Timers } from "../env/env.ts";

// Pauses on the Env's timers, so that they work in virtual time too.

/** Resolves after at least `ms`. */
export function sleep(timers: Timers, ms: number): Promise<void> {
  return new Promise((resolve) => timers.after(ms, resolve));
}

/** Resolves after the event loop has handled pending I/O. Long work awaits this between its parts, so that requests don't wait. */
export function nextTurn(timers: Timers): Promise<void> {
  return new Promise((resolve) => timers.soon(resolve));
}

import type { Env, Timer, Timers } from "../env/env.ts";
import { sleep } from "./sleep.ts";

// Timeouts on the Env's timers, so that they work in virtual time too. A timeout ends the waiting, and not the work.

/** Settles like `work`. After `ms` it settles like `onTimeout` instead, which returns a fallback or throws. */
export async function withTimeout<T, F>(
  timers: Timers,
  ms: number,
  work: Promise<T>,
  onTimeout: () => F,
): Promise<T | F> {
  let timer: Timer | undefined;
  const timeout = new Promise<void>((resolve) => {
    timer = timers.after(ms, resolve);
  });
  try {
    return await Promise.race([work, timeout.then(onTimeout)]);
  } finally {
    timer?.cancel();
  }
}

/** Resolves when the work is done, or after `ms`. */
export async function within({ timers }: Pick<Env, "timers">, ms: number, work: Promise<unknown>): Promise<void> {
  await withTimeout(timers, ms, work, () => {});
}

const POLL_MS = 20;

/** Resolves with true as soon as a check finds that `condition` holds, and with false after `timeoutMs`. For conditions that no event
 *  announces, or that cost too much to check after each event. */
export async function pollUntil(
  { clock, timers }: Pick<Env, "clock" | "timers">,
  condition: () => boolean,
  timeoutMs: number,
): Promise<boolean> {
  for (const untilMs = clock.monotonicMs() + timeoutMs; !condition();) {
    const leftMs = untilMs - clock.monotonicMs();
    if (leftMs <= 0) return false;
    await sleep(timers, Math.min(POLL_MS, Math.ceil(leftMs)));
  }
  return true;
}

import type { Env, Timer } from "./env.ts";

// A timeout on the Env's timers, so that it works in virtual time too.

/** Resolves when the work is done, or after this time. */
export async function within({ timers }: Pick<Env, "timers">, ms: number, done: Promise<unknown>): Promise<void> {
  let timer: Timer | undefined;
  const late = new Promise<void>((resolve) => {
    timer = timers.after(ms, resolve);
  });
  await Promise.race([done, late]);
  timer?.cancel();
}

const POLL_MS = 20;

/** Resolves with true as soon as a look finds that `isSo` holds, and with false after this time. For conditions that no event announces,
 *  or that cost too much to check after each one. */
export async function pollUntil(
  { clock, timers }: Pick<Env, "clock" | "timers">,
  isSo: () => boolean,
  timeoutMs: number,
): Promise<boolean> {
  for (const untilMs = clock.monotonicMs() + timeoutMs; !isSo(); ) {
    const leftMs = untilMs - clock.monotonicMs();
    if (leftMs <= 0) return false;
    await new Promise<void>((resume) => timers.after(Math.min(POLL_MS, Math.ceil(leftMs)), resume));
  }
  return true;
}

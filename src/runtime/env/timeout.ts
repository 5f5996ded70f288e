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

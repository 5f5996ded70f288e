import type { Timer, World } from "./world.ts";

/** Resolves when the work is done, or after this time. */
export async function within({ timers }: Pick<World, "timers">, ms: number, done: Promise<unknown>): Promise<void> {
  let timer: Timer | undefined;
  const late = new Promise<void>((resolve) => {
    timer = timers.after(ms, resolve);
  });
  await Promise.race([done, late]);
  timer?.cancel();
}

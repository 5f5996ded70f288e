import type { ActorId } from "../../core/kernel/ids.ts";

// Remembers which entries rounds of anti-entropy found missing, to tell those that are under way from those that nobody sends.

export class Gaps {
  readonly #open = new Map<string, { readonly from: number; readonly sinceMs: number }>();

  /** Notes that an actor's entries after `from` are missing. Returns for how long that has been known; null if it is news. */
  note(partition: number, actor: ActorId, from: number, nowMs: number): number | null {
    const key = `${partition}:${actor}`;
    const known = this.#open.get(key);
    if (known?.from === from) return nowMs - known.sinceMs;
    this.#open.set(key, { from, sinceMs: nowMs });
    return null;
  }

  close(partition: number, actor: ActorId): void {
    this.#open.delete(`${partition}:${actor}`);
  }
}

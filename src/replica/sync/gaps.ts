import type { ActorId } from "../../kernel/ids.ts";

// Remembers which entries anti-entropy rounds found missing, to distinguish entries in flight from entries that no node
// is sending.

export class Gaps {
  readonly #open = new Map<string, { readonly from: number; readonly sinceMs: number }>();

  /** Records that an actor's entries after `from` are missing. Returns how long the gap has been known, or null if it
   *  is new. */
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

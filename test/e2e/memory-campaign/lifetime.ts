import { Setback } from "./setbacks.ts";

/** A span of time with whose end connections and pauses end. An AbortSignal is too slow for thousands of listeners. */
export class Lifetime {
  isOver = false;
  readonly #listeners = new Set<() => void>();

  constructor(parent?: Lifetime) {
    parent?.onEnd(() => this.end());
  }

  /** Calls the listener at once if the lifetime is over. Returns a function that removes the listener. */
  onEnd(listener: () => void): () => void {
    if (this.isOver) listener();
    else this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  end(): void {
    this.isOver = true;
    for (const listener of this.#listeners) listener();
    this.#listeners.clear();
  }

  /** Resolves after this time, or at the end. */
  pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => {
        forget();
        resolve();
      }, ms);
      const forget = this.onEnd(() => {
        clearTimeout(timer);
        resolve();
      });
    });
  }
}

export const cancelled = (): Setback => new Setback("cancelled", "the client has left");

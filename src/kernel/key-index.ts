import type { RuleRange } from "./key-ranges.ts";

interface Entry<T> {
  readonly value: T;
  readonly isExact: boolean;
}

/** Finds who follows a key, at a cost that doesn't grow with the number of those who follow other keys. */
export class KeyIndex<T> {
  /** By the length of the prefix, then by the prefix. */
  readonly #entries = new Map<number, Map<string, Set<Entry<T>>>>();

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  /** Adds a value for ranges without overlaps. Returns the function that removes it. */
  add(ranges: readonly RuleRange[], value: T): () => void {
    const ends = ranges.map(({ prefix, isExact }) => {
      const entry = { value, isExact };
      const ofLength = this.#entries.get(prefix.length) ?? new Map<string, Set<Entry<T>>>();
      const ofPrefix = ofLength.get(prefix) ?? new Set();
      this.#entries.set(prefix.length, ofLength.set(prefix, ofPrefix.add(entry)));
      return (): void => {
        if (!ofPrefix.delete(entry) || ofPrefix.size > 0) return;
        ofLength.delete(prefix);
        if (ofLength.size === 0) this.#entries.delete(prefix.length);
      };
    });
    return () => {
      for (const end of ends) end();
    };
  }

  /** The values whose ranges have this key. */
  find(key: string): T[] {
    const found: T[] = [];
    for (const [length, ofLength] of this.#entries)
      for (const { value, isExact } of (length <= key.length && ofLength.get(key.slice(0, length))) || [])
        if (!isExact || length === key.length) found.push(value);
    return found;
  }
}

import { compareUtf8 } from "../../key-order.ts";

// The keys of a memtable in order, as two sorted lists. Only a scan fills and sorts them, so a write pays nothing for
// them.

/** The short list is merged into the long one beyond this length. More: each scan sorts more; fewer: the long list is
 *  copied more often. */
const SHORT_LIST_MAX = 256;

/** The keys of a sorted list from `at` on. */
export interface KeyCursor {
  readonly keys: readonly string[];
  at: number;
}

export class SortedKeys {
  #long: string[] = [];
  #short: string[] = [];

  get size(): number {
    return this.#long.length + this.#short.length;
  }

  /** Adds a key that is not here yet. */
  add(key: string): void {
    this.#short.push(key);
  }

  /** Returns cursors at the first keys for which `isPast` holds. They are valid until the next `add`. */
  cursors(isPast: (key: string) => boolean): KeyCursor[] {
    // The built-in sort is several times faster, and leaves the list almost in UTF-8 order for the second sort.
    if (this.#short.length > 2 * SHORT_LIST_MAX) this.#short.sort();
    this.#short.sort(compareUtf8);
    if (this.#short.length > SHORT_LIST_MAX) this.#merge();
    return [this.#long, this.#short].map((keys) => ({ keys, at: firstIndex(keys, 0, isPast) }));
  }

  #merge(): void {
    const merged: string[] = [];
    let at = 0;
    for (const key of this.#short) {
      const end = firstIndex(this.#long, at, (other) => compareUtf8(other, key) > 0);
      while (at < end) merged.push(this.#long[at++] as string);
      merged.push(key);
    }
    this.#long = merged.concat(this.#long.slice(at));
    this.#short = [];
  }
}

function firstIndex(keys: readonly string[], from: number, isPast: (key: string) => boolean): number {
  let low = from;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isPast(keys[middle] as string)) high = middle;
    else low = middle + 1;
  }
  return low;
}

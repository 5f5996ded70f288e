import { compareUtf8 } from "../../key-order.ts";

// The keys of a memtable in order, as two sorted runs. They are sorted only when somebody scans them, so a write costs one push.

/** The short run is merged into the long one beyond this length. More: each scan sorts more; fewer: the long run is copied more often. */
const SHORT_RUN_MAX = 256;

const SLICE_KEYS = 1_024;
/** Keys that were chosen to defeat the pivots cost one long sort, and no more. */
const DEPTH_MAX = 12;
const PIVOT_SAMPLES = 15;

/** The keys of a sorted run from `at` on. */
export interface KeyCursor {
  readonly keys: readonly string[];
  at: number;
}

export class SortedKeys {
  #long: string[] = [];
  #short: string[] = [];

  /** Adds a key that is not here yet. */
  add(key: string): void {
    this.#short.push(key);
  }

  /** Returns cursors at the first keys for which `isPast` holds. They are valid until the next `add`. */
  cursors(isPast: (key: string) => boolean): KeyCursor[] {
    // The built-in order is several times faster, and leaves the other one little to do.
    if (this.#short.length > 2 * SHORT_RUN_MAX) this.#short.sort();
    this.#short.sort(compareUtf8);
    if (this.#short.length > SHORT_RUN_MAX) this.#merge();
    return [this.#long, this.#short].map((keys) => ({ keys, at: firstIndex(keys, 0, isPast) }));
  }

  /** All keys, in the order of UTF-16, which differs from that of UTF-8 for rare characters only. This is an incremental quicksort: to
   *  sort a full memtable at once would hold up the event loop for tens of milliseconds. */
  *slices(): Generator<readonly string[]> {
    const parts = [{ keys: this.#long.concat(this.#short), depth: 0 }];
    for (let part = parts.pop(); part; part = parts.pop()) {
      const { keys, depth } = part;
      if (keys.length <= SLICE_KEYS || depth === DEPTH_MAX) yield keys.sort();
      else for (const half of halvesOf(keys).reverse()) parts.push({ keys: half, depth: depth + 1 });
    }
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

function halvesOf(keys: readonly string[]): [low: string[], high: string[]] {
  const step = Math.floor(keys.length / PIVOT_SAMPLES);
  const pivot = Array.from({ length: PIVOT_SAMPLES }, (_, i) => keys[i * step]).sort()[PIVOT_SAMPLES >> 1] as string;
  const low: string[] = [];
  const high: string[] = [];
  for (const key of keys) (key < pivot ? low : high).push(key);
  return [low, high];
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

// A copy-on-write sorted list with memoized summaries, so that a small write to a large row stays cheap.

/** The most values in a block. Higher: each change copies more values. Lower: each change visits more blocks. */
const BLOCK_MAX = 512;
/** A change reads all values of one block, and the summaries of all others. Both costs stay level if blocks grow with
 *  the square root of the list: with this factor, they have 128 values in a list of 1,024, and reach BLOCK_MAX in one
 *  of 16,384. */
const BLOCK_FACTOR = 4;

/** Computes a summary of a block from the block's values alone. */
export type Summarizer<V, T> = (values: readonly V[]) => T;

interface Block<V> {
  readonly values: V[];
  /** The memoized summaries of these values, keyed by the function that computed them. */
  readonly known: Map<Summarizer<V, unknown>, unknown>;
}

/** A large sorted list. Copies share blocks of values, so copying the list and changing a few values costs only as much
 *  as the changes. Each block memoizes its summaries, so summarizing the list again visits only the blocks that have
 *  changed. */
export class Blocks<K, V extends K> {
  readonly #compare: (a: K, b: K) => number;
  readonly #blockMax: number;
  #blocks: Block<V>[] = [];
  #size = 0;
  /** Blocks that no copy shares. */
  #own = new Set<Block<V>>();
  /** The summaries of all blocks, keyed by the function that computed them. Many operations of one request need the
   *  same summaries. */
  #summaries = new Map<Summarizer<V, unknown>, readonly unknown[]>();

  /** @param values sorted, without duplicates
   *  @param blockMax smaller only in tests */
  constructor(compare: (a: K, b: K) => number, values: readonly V[] = [], blockMax: number = BLOCK_MAX) {
    this.#compare = compare;
    this.#blockMax = blockMax;
    this.#size = values.length;
    const length = this.#fullLength;
    for (let at = 0; at < values.length; at += length) this.#blocks.push(this.#make(values.slice(at, at + length)));
  }

  /** A block of this length takes no more values. */
  get #fullLength(): number {
    return Math.min(this.#blockMax, Math.ceil(BLOCK_FACTOR * Math.sqrt(this.#size)));
  }

  copy(): Blocks<K, V> {
    const copy = new Blocks<K, V>(this.#compare, [], this.#blockMax);
    copy.#blocks = [...this.#blocks];
    copy.#size = this.#size;
    copy.#summaries = new Map(this.#summaries);
    this.#own = new Set();
    return copy;
  }

  /** The values that stay. The result shares each block that loses no value, and so the summaries of that block. */
  filter(stays: (value: V) => boolean): Blocks<K, V> {
    const kept = new Blocks<K, V>(this.#compare, [], this.#blockMax);
    for (const block of this.#blocks) {
      const values = block.values.filter(stays);
      if (values.length > 0) kept.#blocks.push(values.length === block.values.length ? block : kept.#make(values));
      kept.#size += values.length;
    }
    this.#own = new Set();
    return kept;
  }

  get size(): number {
    return this.#size;
  }

  /** The number of blocks. */
  get count(): number {
    return this.#blocks.length;
  }

  all(): V[] {
    return ([] as V[]).concat(...this.#blocks.map(({ values }) => values));
  }

  /** Returns the summary of each block. `summarize` is the cache key, so pass the same function each time, not a new
   *  closure. */
  each<T>(summarize: Summarizer<V, T>): readonly T[] {
    let summaries = this.#summaries.get(summarize);
    if (!summaries) {
      summaries = this.#blocks.map(({ values, known }) => {
        if (!known.has(summarize)) known.set(summarize, summarize(values));
        return known.get(summarize);
      });
      this.#summaries.set(summarize, summaries);
    }
    return summaries as readonly T[];
  }

  /** Returns the values of the blocks whose summary satisfies `mayHave`. */
  inBlocks<T>(summarize: Summarizer<V, T>, mayHave: (summary: T) => boolean): V[] {
    const matching: V[][] = [];
    for (const [i, summary] of this.each(summarize).entries())
      if (mayHave(summary)) matching.push((this.#blocks[i] as Block<V>).values);
    return matching.flat();
  }

  /** The values that only this list has, and those that only `before` has. Costs as much as the blocks that the two
   *  don't share. */
  changedSince(before: Blocks<K, V>): { readonly come: readonly V[]; readonly gone: readonly V[] } {
    const unshared = (list: Blocks<K, V>, other: Blocks<K, V>): V[] => {
      const shared = new Set(other.#blocks);
      return list.#blocks.flatMap((block) => (shared.has(block) ? [] : block.values));
    };
    const now = new Set(unshared(this, before));
    const then = new Set(unshared(before, this));
    return { come: [...now].filter((value) => !then.has(value)), gone: [...then].filter((value) => !now.has(value)) };
  }

  /** Returns the value that compares equal to `key`. */
  find(key: K): V | undefined {
    const values = this.#blocks[this.#blockOf(key)]?.values;
    const value = values?.[this.#lowerBound(values, key)];
    return value !== undefined && this.#compare(value, key) === 0 ? value : undefined;
  }

  /** Adds a value, or replaces the one that is equal to it. */
  put(value: V): void {
    this.#summaries.clear();
    const at = this.#blockOf(value);
    const values = this.#blocks[at]?.values ?? [];
    const i = this.#lowerBound(values, value);
    const existing = values[i];
    if (existing !== undefined && this.#compare(existing, value) === 0) {
      this.#mutableBlock(at).values[i] = value;
      return;
    }
    this.#size += 1;
    this.#insert(at, i, value);
  }

  /** Most new values come right after the last value of their kind, so a full block stays full where possible. */
  #insert(at: number, i: number, value: V): void {
    const before = this.#blocks[at - 1];
    const block = this.#blocks[at];
    if (i === 0 && before && before.values.length < this.#fullLength) this.#mutableBlock(at - 1).values.push(value);
    else if (block && block.values.length < this.#fullLength) this.#mutableBlock(at).values.splice(i, 0, value);
    else if (i === 0 || !block) this.#blocks.splice(at, 0, this.#make([value]));
    else {
      const { values } = block;
      this.#blocks.splice(at, 1, this.#make([...values.slice(0, i), value]), this.#make(values.slice(i)));
    }
  }

  /** Removes the value that compares equal to `key`. Returns false if there is none. */
  remove(key: K): boolean {
    this.#summaries.clear();
    const at = this.#blockOf(key);
    const blockValues = this.#blocks[at]?.values ?? [];
    const i = this.#lowerBound(blockValues, key);
    const value = blockValues[i];
    if (value === undefined || this.#compare(value, key) !== 0) return false;
    this.#size -= 1;
    this.#mutableBlock(at).values.splice(i, 1);
    // Merge small neighbours. Otherwise a list that keeps changing would end up with many nearly empty blocks.
    for (const first of [at, at - 1]) {
      const values = this.#blocks[first]?.values;
      const next = this.#blocks[first + 1]?.values;
      if (values?.length === 0) this.#blocks.splice(first, 1);
      else if (values && next && values.length + next.length <= this.#fullLength / 2)
        this.#blocks.splice(first, 2, this.#make([...values, ...next]));
    }
    return true;
  }

  /** The index of the first block whose last value is not less than `key`. */
  #blockOf(key: K): number {
    let low = 0;
    let high = this.#blocks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const last = this.#blocks[middle]?.values.at(-1);
      if (last !== undefined && this.#compare(last, key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** The index of the first value that is not less than `key`. */
  #lowerBound(values: readonly V[], key: K): number {
    let low = 0;
    let high = values.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#compare(values[middle] as V, key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #make(values: V[]): Block<V> {
    const block: Block<V> = { values, known: new Map() };
    this.#own.add(block);
    return block;
  }

  /** Returns a block that may be modified, copying it first if it is shared. */
  #mutableBlock(at: number): Block<V> {
    const block = this.#blocks[at] as Block<V>;
    if (this.#own.has(block)) {
      block.known.clear();
      return block;
    }
    const copy = this.#make([...block.values]);
    this.#blocks[at] = copy;
    return copy;
  }
}

// A copy-on-write sorted list with memoized summaries, so that a small write to a large row stays cheap.

/** The most values in a block. More: each change copies more values; fewer: each change passes more blocks. */
const BLOCK_MAX = 512;

/** Something that can be said about a block from its values alone. */
export type Look<V, T> = (values: readonly V[]) => T;

interface Block<V> {
  readonly values: V[];
  /** What is known about these values, by the function that found it out. */
  readonly known: Map<Look<V, unknown>, unknown>;
}

/** Very many values in order. Copies share blocks of values, so a copy with a few changes costs as much as these changes. Each block
 *  remembers what was asked about it: whoever asks about all values again looks only at blocks that have changed. */
export class Blocks<K, V extends K> {
  readonly #compare: (a: K, b: K) => number;
  readonly #blockMax: number;
  #blocks: Block<V>[] = [];
  #size = 0;
  /** Blocks that no copy shares. */
  #own = new Set<Block<V>>();
  /** The answers of all blocks, by the question. Many operations of one request ask the same. */
  #answers = new Map<Look<V, unknown>, readonly unknown[]>();

  /** @param values in order, none twice
   *  @param blockMax smaller only in tests */
  constructor(compare: (a: K, b: K) => number, values: readonly V[] = [], blockMax: number = BLOCK_MAX) {
    this.#compare = compare;
    this.#blockMax = blockMax;
    this.#size = values.length;
    for (let at = 0; at < values.length; at += blockMax) this.#blocks.push(this.#make(values.slice(at, at + blockMax)));
  }

  copy(): Blocks<K, V> {
    const copy = new Blocks<K, V>(this.#compare, [], this.#blockMax);
    copy.#blocks = [...this.#blocks];
    copy.#size = this.#size;
    copy.#answers = new Map(this.#answers);
    this.#own = new Set();
    return copy;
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

  /** The answer for each block. `look` must be one function for each question, not a new one for each call. */
  each<T>(look: Look<V, T>): readonly T[] {
    let answers = this.#answers.get(look);
    if (!answers) {
      answers = this.#blocks.map(({ values, known }) => {
        if (!known.has(look)) known.set(look, look(values));
        return known.get(look);
      });
      this.#answers.set(look, answers);
    }
    return answers as readonly T[];
  }

  /** The values of those blocks that may have some of what is looked for. */
  inBlocks<T>(look: Look<V, T>, mayHave: (found: T) => boolean): V[] {
    const found: V[][] = [];
    for (const [i, answer] of this.each(look).entries())
      if (mayHave(answer)) found.push((this.#blocks[i] as Block<V>).values);
    return found.flat();
  }

  /** The values that only this list has, and those that only `before` has. Costs as much as the blocks that the two don't share. */
  changedSince(before: Blocks<K, V>): { readonly come: readonly V[]; readonly gone: readonly V[] } {
    const apart = (one: Blocks<K, V>, other: Blocks<K, V>): V[] => {
      const shared = new Set(other.#blocks);
      return one.#blocks.flatMap((block) => (shared.has(block) ? [] : block.values));
    };
    const [now, then] = [new Set(apart(this, before)), new Set(apart(before, this))];
    return { come: [...now].filter((value) => !then.has(value)), gone: [...then].filter((value) => !now.has(value)) };
  }

  /** The value that is equal to this one. */
  find(key: K): V | undefined {
    const values = this.#blocks[this.#blockOf(key)]?.values;
    const value = values?.[this.#firstFrom(values, key)];
    return value !== undefined && this.#compare(value, key) === 0 ? value : undefined;
  }

  /** Adds a value, or replaces the one that is equal to it. */
  put(value: V): void {
    this.#answers.clear();
    const at = this.#blockOf(value);
    const values = this.#blocks[at]?.values ?? [];
    const i = this.#firstFrom(values, value);
    const held = values[i];
    if (held !== undefined && this.#compare(held, value) === 0) {
      this.#change(at).values[i] = value;
      return;
    }
    this.#size += 1;
    this.#insert(at, i, value);
  }

  /** New values mostly come right after the last one of their kind, so a full block is left full where that is possible. */
  #insert(at: number, i: number, value: V): void {
    const before = this.#blocks[at - 1];
    const block = this.#blocks[at];
    if (i === 0 && before && before.values.length < this.#blockMax) this.#change(at - 1).values.push(value);
    else if (block && block.values.length < this.#blockMax) this.#change(at).values.splice(i, 0, value);
    else if (i === 0 || !block) this.#blocks.splice(at, 0, this.#make([value]));
    else {
      const { values } = block;
      this.#blocks.splice(at, 1, this.#make([...values.slice(0, i), value]), this.#make(values.slice(i)));
    }
  }

  /** Removes the value that is equal to this one. Returns false if there is none. */
  remove(key: K): boolean {
    this.#answers.clear();
    const at = this.#blockOf(key);
    const held = this.#blocks[at]?.values ?? [];
    const i = this.#firstFrom(held, key);
    const value = held[i];
    if (value === undefined || this.#compare(value, key) !== 0) return false;
    this.#size -= 1;
    this.#change(at).values.splice(i, 1);
    // Else a list that changes for a long time would come to have many blocks of few values.
    for (const first of [at, at - 1]) {
      const [one, next] = [this.#blocks[first]?.values, this.#blocks[first + 1]?.values];
      if (one?.length === 0) this.#blocks.splice(first, 1);
      else if (one && next && one.length + next.length <= this.#blockMax / 2)
        this.#blocks.splice(first, 2, this.#make([...one, ...next]));
    }
    return true;
  }

  /** The index of the first block that ends with this value or after it. */
  #blockOf(key: K): number {
    let [low, high] = [0, this.#blocks.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const last = this.#blocks[middle]?.values.at(-1);
      if (last !== undefined && this.#compare(last, key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** The index of the first of these values that is equal to this one or comes after it. */
  #firstFrom(values: readonly V[], key: K): number {
    let [low, high] = [0, values.length];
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

  /** Returns this block for changes. */
  #change(at: number): Block<V> {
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

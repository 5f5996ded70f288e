// A weighted cache with approximate LRU eviction, which bounds the memory of its users (I12).

interface Entry<K, V> {
  readonly key: K;
  value: V;
  weight: number;
  movedAt: number;
  older: Entry<K, V> | null;
  newer: Entry<K, V> | null;
}

/** A map with a budget. It holds values up to `maxWeight` in total, and then forgets one that was not used lately: the least recently
 *  used one, or one whose last use is older than that of three quarters of the others. */
export class LruMap<K, V> {
  readonly #entries = new Map<K, Entry<K, V>>();
  /** The ends of a list of all entries, in the order of their use. The Map's own order would do, but to move an entry there takes two more
   *  searches, and the Map is rebuilt again and again. */
  #oldest: Entry<K, V> | null = null;
  #newest: Entry<K, V> | null = null;
  /** Counts what moves entries, and what would have. */
  #uses = 0;
  #maxWeight: number;
  #weight = 0;

  constructor(maxWeight: number) {
    this.#maxWeight = maxWeight;
  }

  get size(): number {
    return this.#entries.size;
  }

  get weight(): number {
    return this.#weight;
  }

  /** Changes the budget. If it is smaller now, values are forgotten at once. */
  limitTo(maxWeight: number): void {
    this.#maxWeight = maxWeight;
    if (this.#weight > maxWeight) this.#forgetOldest();
  }

  get(key: K): V | undefined {
    const entry = this.#entries.get(key);
    if (!entry) return undefined;
    this.#use(entry);
    return entry.value;
  }

  /** Moved to the end only once it may have left the last quarter: a move costs more than all else here. */
  #use(entry: Entry<K, V>): void {
    this.#uses += 1;
    if (this.#uses - entry.movedAt <= this.#entries.size >> 2) return;
    this.#unlink(entry);
    this.#append(entry);
  }

  #unlink({ older, newer }: Entry<K, V>): void {
    if (older) older.newer = newer;
    else this.#oldest = newer;
    if (newer) newer.older = older;
    else this.#newest = older;
  }

  #append(entry: Entry<K, V>): void {
    entry.movedAt = this.#uses;
    entry.older = this.#newest;
    entry.newer = null;
    if (this.#newest) this.#newest.newer = entry;
    else this.#oldest = entry;
    this.#newest = entry;
  }

  has(key: K): boolean {
    return this.#entries.has(key);
  }

  set(key: K, value: V, weight: number): void {
    if (weight > this.#maxWeight) {
      this.delete(key);
      return;
    }
    const entry = this.#entries.get(key);
    this.#weight += weight - (entry?.weight ?? 0);
    if (entry) {
      entry.value = value;
      entry.weight = weight;
      this.#use(entry);
    } else {
      this.#uses += 1;
      const added = { key, value, weight, movedAt: 0, older: null, newer: null };
      this.#entries.set(key, added);
      this.#append(added);
    }
    if (this.#weight > this.#maxWeight) this.#forgetOldest();
  }

  #forgetOldest(): void {
    while (this.#oldest && this.#weight > this.#maxWeight) this.delete(this.#oldest.key);
  }

  delete(key: K): void {
    const entry = this.#entries.get(key);
    if (!entry) return;
    this.#weight -= entry.weight;
    this.#entries.delete(key);
    this.#unlink(entry);
    // A forgotten entry that has grown old would keep its younger neighbours alive until the next full collection.
    entry.older = null;
    entry.newer = null;
  }

  clear(): void {
    this.#entries.clear();
    this.#oldest = null;
    this.#newest = null;
    this.#weight = 0;
  }
}

// A weighted cache with approximate LRU eviction, which bounds the memory of its users (I12).

interface Entry<K, V> {
  readonly key: K;
  value: V;
  weight: number;
  movedAt: number;
  older: Entry<K, V> | null;
  newer: Entry<K, V> | null;
}

/** A map that holds values up to a total of `maxWeight`. Beyond that it evicts the least recently used value, or at least a value whose
 *  last use is older than that of three quarters of the others. */
export class LruMap<K, V> {
  readonly #entries = new Map<K, Entry<K, V>>();
  /** The ends of a linked list of all entries, in order of use. The Map's insertion order would work too, but moving an entry there takes
   *  two more lookups, and makes the Map rehash again and again. */
  #oldest: Entry<K, V> | null = null;
  #newest: Entry<K, V> | null = null;
  /** Counts insertions and uses, whether or not they moved an entry. */
  #uses = 0;
  /** The value of `#uses` at the last call of `evictUnused`. */
  #sweptAt = 0;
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

  /** Changes the budget, and immediately evicts the values that exceed it. */
  limitTo(maxWeight: number): void {
    this.#maxWeight = maxWeight;
    if (this.#weight > maxWeight) this.#evictOldest();
  }

  get(key: K): V | undefined {
    const entry = this.#entries.get(key);
    if (!entry) return undefined;
    this.#use(entry);
    return entry.value;
  }

  /** Evicts the values that were neither read nor set since the last call. */
  evictUnused(): void {
    while (this.#oldest && this.#oldest.movedAt <= this.#sweptAt) this.delete(this.#oldest.key);
    this.#sweptAt = this.#uses;
  }

  /** Moves the entry to the newest end only if it may have left the newest quarter, or if `evictUnused` would evict it,
   *  because a move costs more than everything else here. */
  #use(entry: Entry<K, V>): void {
    this.#uses += 1;
    if (this.#uses - entry.movedAt <= this.#entries.size >> 2 && entry.movedAt > this.#sweptAt) return;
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

  /** Doesn't count as a use of the values. */
  *values(): Generator<V, void> {
    for (const { value } of this.#entries.values()) yield value;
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
    if (this.#weight > this.#maxWeight) this.#evictOldest();
  }

  #evictOldest(): void {
    while (this.#oldest && this.#weight > this.#maxWeight) this.delete(this.#oldest.key);
  }

  delete(key: K): void {
    const entry = this.#entries.get(key);
    if (!entry) return;
    this.#weight -= entry.weight;
    this.#entries.delete(key);
    this.#unlink(entry);
    // A removed entry in V8's old generation would keep its younger neighbours alive until the next full garbage collection.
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

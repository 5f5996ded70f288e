import type { RuleRange } from "./key-ranges.ts";

// An index of subscriptions by key and prefix, for the fan-out of changes.

/** One call of `add`. All its ranges share it, because a node may have millions of ranges. */
interface Entry<T> {
  readonly value: T;
}

/** A prefix with a single subscriber has no Set, which would take four times the memory. */
type Subscribers<T> = Entry<T> | Set<Entry<T>>;

/** A Map that resizes copies all its entries at once, which takes about 150 ms for a million. So entries are spread over this many Maps. */
const MAPS = 64;

class PrefixTable<T> {
  readonly #maps = new Map<number, Map<string, Subscribers<T>>>();

  get isEmpty(): boolean {
    return this.#maps.size === 0;
  }

  get(prefix: string): Subscribers<T> | undefined {
    return this.#maps.get(mapOf(prefix))?.get(prefix);
  }

  add(prefix: string, entry: Entry<T>): void {
    const number = mapOf(prefix);
    const map = this.#maps.get(number) ?? new Map<string, Subscribers<T>>();
    if (map.size === 0) this.#maps.set(number, map);
    const others = map.get(prefix);
    if (others instanceof Set) others.add(entry);
    else map.set(prefix, others ? new Set([others, entry]) : entry);
  }

  remove(prefix: string, entry: Entry<T>): void {
    const number = mapOf(prefix);
    const map = this.#maps.get(number);
    const subscribers = map?.get(prefix);
    if (subscribers === entry || (subscribers instanceof Set && subscribers.delete(entry) && subscribers.size === 0))
      map?.delete(prefix);
    if (map?.size === 0) this.#maps.delete(number);
  }
}

function mapOf(prefix: string): number {
  let hash = 0;
  for (let at = 0; at < prefix.length; at++) hash = Math.imul(hash ^ prefix.charCodeAt(at), 0x01000193);
  // The Maps get unequal shares, or they would all grow at the same moment.
  return Math.floor(Math.log2(1 + (hash >>> 0) / 2 ** 32) * MAPS);
}

/** Finds the subscribers of a key, at a cost that doesn't grow with the number of subscribers of other keys. */
export class KeyIndex<T> {
  readonly #byKey = new PrefixTable<T>();
  /** By the length of the prefix. */
  readonly #byPrefixLength = new Map<number, PrefixTable<T>>();

  get isEmpty(): boolean {
    return this.#byKey.isEmpty && this.#byPrefixLength.size === 0;
  }

  /** Adds a value for ranges without overlaps. Returns the function that removes it. */
  add(ranges: readonly RuleRange[], value: T): () => void {
    const entry = { value };
    for (const { prefix, isExact } of ranges) {
      const table = isExact ? this.#byKey : (this.#byPrefixLength.get(prefix.length) ?? new PrefixTable<T>());
      if (!isExact) this.#byPrefixLength.set(prefix.length, table);
      table.add(prefix, entry);
    }
    return () => {
      for (const range of ranges) this.#remove(range, entry);
    };
  }

  #remove({ prefix, isExact }: RuleRange, entry: Entry<T>): void {
    const table = isExact ? this.#byKey : this.#byPrefixLength.get(prefix.length);
    table?.remove(prefix, entry);
    if (!isExact && table?.isEmpty) this.#byPrefixLength.delete(prefix.length);
  }

  /** The values whose ranges contain this key. */
  find(key: string): T[] {
    return valuesOf(this.#matchesOf(key));
  }

  /** The values whose ranges contain any of these keys, once for each such range. */
  findAny(keys: readonly string[]): T[] {
    return valuesOf(new Set(keys.flatMap((key) => this.#matchesOf(key))));
  }

  /** How many values `find` would return, at a cost that doesn't grow with that number. */
  count(key: string): number {
    return this.#matchesOf(key).reduce(
      (sum, subscribers) => sum + (subscribers instanceof Set ? subscribers.size : 1),
      0,
    );
  }

  #matchesOf(key: string): Subscribers<T>[] {
    const all = [this.#byKey.get(key)];
    for (const [length, table] of this.#byPrefixLength)
      if (length <= key.length) all.push(table.get(key.slice(0, length)));
    return all.filter((subscribers) => subscribers !== undefined);
  }
}

function valuesOf<T>(matches: Iterable<Subscribers<T>>): T[] {
  const values: T[] = [];
  for (const subscribers of matches)
    for (const { value } of subscribers instanceof Set ? subscribers : [subscribers]) values.push(value);
  return values;
}

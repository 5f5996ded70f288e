import type { RuleRange } from "./key-ranges.ts";

// An index of subscriptions by key and prefix, for the fan-out of changes.

/** One call of `add`. All its ranges share it, because a node may have millions of ranges. */
interface Entry<T> {
  readonly value: T;
}

/** A prefix that only one follows has no Set, which would take four times the memory. */
type Found<T> = Entry<T> | Set<Entry<T>>;

/** A Map that grows or shrinks copies all its entries at once, which takes some 150 ms for a million. So they are spread over many. */
const MAPS = 64;

class Places<T> {
  readonly #maps = new Map<number, Map<string, Found<T>>>();

  get isEmpty(): boolean {
    return this.#maps.size === 0;
  }

  get(prefix: string): Found<T> | undefined {
    return this.#maps.get(mapOf(prefix))?.get(prefix);
  }

  add(prefix: string, entry: Entry<T>): void {
    const number = mapOf(prefix);
    const map = this.#maps.get(number) ?? new Map<string, Found<T>>();
    if (map.size === 0) this.#maps.set(number, map);
    const others = map.get(prefix);
    if (others instanceof Set) others.add(entry);
    else map.set(prefix, others ? new Set([others, entry]) : entry);
  }

  remove(prefix: string, entry: Entry<T>): void {
    const number = mapOf(prefix);
    const map = this.#maps.get(number);
    const found = map?.get(prefix);
    if (found === entry || (found instanceof Set && found.delete(entry) && found.size === 0)) map?.delete(prefix);
    if (map?.size === 0) this.#maps.delete(number);
  }
}

function mapOf(prefix: string): number {
  let hash = 0;
  for (let at = 0; at < prefix.length; at++) hash = Math.imul(hash ^ prefix.charCodeAt(at), 0x01000193);
  // The Maps get unequal shares, or they would all grow at the same moment.
  return Math.floor(Math.log2(1 + (hash >>> 0) / 2 ** 32) * MAPS);
}

/** Finds who follows a key, at a cost that doesn't grow with the number of those who follow other keys. */
export class KeyIndex<T> {
  readonly #ofKeys = new Places<T>();
  /** By the length of the prefix. */
  readonly #ofPrefixes = new Map<number, Places<T>>();

  get isEmpty(): boolean {
    return this.#ofKeys.isEmpty && this.#ofPrefixes.size === 0;
  }

  /** Adds a value for ranges without overlaps. Returns the function that removes it. */
  add(ranges: readonly RuleRange[], value: T): () => void {
    const entry = { value };
    for (const { prefix, isExact } of ranges) {
      const places = isExact ? this.#ofKeys : (this.#ofPrefixes.get(prefix.length) ?? new Places<T>());
      if (!isExact) this.#ofPrefixes.set(prefix.length, places);
      places.add(prefix, entry);
    }
    return () => {
      for (const range of ranges) this.#remove(range, entry);
    };
  }

  #remove({ prefix, isExact }: RuleRange, entry: Entry<T>): void {
    const places = isExact ? this.#ofKeys : this.#ofPrefixes.get(prefix.length);
    places?.remove(prefix, entry);
    if (!isExact && places?.isEmpty) this.#ofPrefixes.delete(prefix.length);
  }

  /** The values whose ranges have this key. */
  find(key: string): T[] {
    return valuesOf(this.#placesOf(key));
  }

  /** The values whose ranges have any of these keys, once for each such range. */
  findAny(keys: readonly string[]): T[] {
    return valuesOf(new Set(keys.flatMap((key) => this.#placesOf(key))));
  }

  /** How many values `find` gives, at a cost that doesn't grow with them. */
  count(key: string): number {
    return this.#placesOf(key).reduce((sum, found) => sum + (found instanceof Set ? found.size : 1), 0);
  }

  #placesOf(key: string): Found<T>[] {
    const all = [this.#ofKeys.get(key)];
    for (const [length, places] of this.#ofPrefixes)
      if (length <= key.length) all.push(places.get(key.slice(0, length)));
    return all.filter((found) => found !== undefined);
  }
}

function valuesOf<T>(places: Iterable<Found<T>>): T[] {
  const values: T[] = [];
  for (const found of places) for (const { value } of found instanceof Set ? found : [found]) values.push(value);
  return values;
}

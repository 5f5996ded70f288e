import { Blocks } from "./blocks.ts";
import type { Dot, DotKey } from "./dot.ts";
import { compareDots, dotKey, dotOfKey } from "./dot.ts";

// The map in which a large row keeps its cells, cheap to copy because it is made of shared blocks (blocks.ts).

interface Dotted {
  readonly dot: Dot;
}

/** A map by dots, in the order of the dots, for many values. */
export class DotMap<V extends Dotted> implements ReadonlyMap<DotKey, V> {
  readonly blocks: Blocks<Dotted, V>;

  /** @param values sorted by dot, each dot once; or blocks of such values, which belong to this map from now on
   *  @param blockMax smaller only in tests */
  constructor(values: readonly V[] | Blocks<Dotted, V>, blockMax?: number) {
    this.blocks = values instanceof Blocks ? values : new Blocks(compareDotted, values, blockMax);
  }

  copy(): DotMap<V> {
    return new DotMap(this.blocks.copy());
  }

  get size(): number {
    return this.blocks.size;
  }

  get(key: DotKey): V | undefined {
    return this.blocks.find({ dot: dotOfKey(key) });
  }

  has(key: DotKey): boolean {
    return this.get(key) !== undefined;
  }

  /** @param _key the key of the value's dot */
  set(_key: DotKey, value: V): this {
    this.blocks.put(value);
    return this;
  }

  delete(key: DotKey): boolean {
    return this.blocks.remove({ dot: dotOfKey(key) });
  }

  forEach(call: (value: V, key: DotKey, map: ReadonlyMap<DotKey, V>) => void): void {
    for (const value of this.blocks.all()) call(value, dotKey(value.dot), this);
  }

  values(): MapIterator<V> {
    return this.blocks.all().values();
  }

  keys(): MapIterator<DotKey> {
    return this.blocks
      .all()
      .map(({ dot }) => dotKey(dot))
      .values();
  }

  entries(): MapIterator<[DotKey, V]> {
    return this.blocks
      .all()
      .map((value): [DotKey, V] => [dotKey(value.dot), value])
      .values();
  }

  [Symbol.iterator](): MapIterator<[DotKey, V]> {
    return this.entries();
  }
}

function compareDotted(a: Dotted, b: Dotted): number {
  return compareDots(a.dot, b.dot);
}

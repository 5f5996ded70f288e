import type { Side } from "../../../crdt/index.ts";
import type { Counter } from "./share-handoff.ts";

// What this process has needed of each bounded counter. A restart freezes a node's shares while an owner is away, so a
// node in that state asks for no more than this. A restart then freezes about as much as the run has sold.

/** How many counters are remembered. For any other counter, a node starts again by asking for what a request needs. */
export const COUNTERS_MAX = 4_096;

type Needed = Record<Side, bigint>;

export class ShareDemand {
  /** In the order of their last use. */
  readonly #counters = new Map<string, { readonly counter: Counter; readonly needed: Needed }>();

  /** Notes a change of the counter, and returns its amounts. */
  touch({ bucket, key, path }: Counter): Needed {
    const id = JSON.stringify([bucket, key, path]);
    const known = this.#counters.get(id) ?? { counter: { bucket, key, path }, needed: { down: 0n, up: 0n } };
    this.#counters.delete(id);
    this.#counters.set(id, known);
    if (this.#counters.size > COUNTERS_MAX) this.#counters.delete(this.#counters.keys().next().value as string);
    return known.needed;
  }

  counted(counter: Counter, by: bigint): void {
    this.touch(counter)[by < 0n ? "down" : "up"] += by < 0n ? -by : by;
  }

  /** Counts the amount as needed while a write waits for it. Concurrent writes thus get their rights in one
   *  transfer. */
  async during<T>(counter: Counter, side: Side, amount: bigint, wait: () => Promise<T>): Promise<T> {
    const needed = this.touch(counter);
    needed[side] += amount;
    try {
      return await wait();
    } finally {
      needed[side] -= amount;
    }
  }

  /** The counters that have changed, the latest first. */
  recent(): Counter[] {
    return [...this.#counters.values()].map(({ counter }) => counter).reverse();
  }
}

import type { Dot, DotKey, PartitionState, RemovedAbove } from "../../../crdt/index.ts";
import { decodeEntry, dotKey, VersionVector } from "../../../crdt/index.ts";
import type { Store } from "../../storage/store.ts";

// An incremental index of the dots that the log removes, so that repair and snapshots don't bring deleted values back.

/** Finds the dots that this node's log entries above a vector remove. Later calls read only the entries that were added
 *  since. */
export class Removals {
  readonly #store: Store;
  readonly #partition: number;
  readonly #upTo: VersionVector;
  readonly #removed = new Set<DotKey>();

  constructor(store: Store, partition: number, above: VersionVector) {
    this.#store = store;
    this.#partition = partition;
    this.#upTo = new VersionVector(above);
  }

  /** Must run inside a job that runs alone, with the partition's current state. */
  async read({ vector }: PartitionState): Promise<RemovedAbove> {
    for (const { actor, from, to } of vector.missingFrom(this.#upTo)) {
      for (let next = from + 1; next <= to;) {
        const records = await this.#store.readLogOf(this.#partition, actor, next, 512, 2 ** 20);
        const last = records.at(-1);
        if (!last) break;
        for (const { body } of records) for (const dot of decodeEntry(body).removes) this.#removed.add(dotKey(dot));
        next = last.last + 1;
      }
    }
    this.#upTo.join(vector);
    return (dot: Dot) => this.#removed.has(dotKey(dot));
  }
}

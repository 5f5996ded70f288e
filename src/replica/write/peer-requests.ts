import type { Dot } from "../../../crdt/index.ts";
import { LruMap } from "../../kernel/lru-map.ts";

// Remembers for each record the last idempotent request that another node accepted. A local write to the record depends
// on that request (`Entry.after`).
//
// Only requests that are committed with or before the write may count. This node can't supply an entry that its disk
// refused, so if the entry's author loses it too, peers would wait for ever for the write, and for all later ones.

/** For how many records a replica remembers the last request. Higher: an entry that comes long after such a request
 *  still waits for it on other nodes; each record takes some 200 bytes. */
const RECORDS_MAX = 10_000;

/** The committed requests of a replica. */
export class PeerRequests {
  readonly #last = new LruMap<string, Dot>(RECORDS_MAX);

  /** @param row a rowId */
  lastOf(row: string): Dot | undefined {
    return this.#last.get(row);
  }

  /** To be called when a transaction is durable, with its last request for each rowId. */
  publish(requests: ReadonlyMap<string, Dot>): void {
    for (const [row, dot] of requests) this.#last.set(row, dot, 1);
  }
}

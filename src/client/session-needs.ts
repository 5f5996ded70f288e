// Finds the writes that a node would confirm wrongly if it were missing what their session has seen. All other writes stay available
// during a network partition.

import { evictOldest } from "./eviction.ts";
import { COUNT_OPS, COUNTER_OPS, DROPPING_OPS, onlyRemoves } from "./op.ts";
import { placeOf } from "./places.ts";
import type { Written } from "./write-order.ts";

// Earlier removals have most likely reached all nodes.
const RECORDS_MAX = 1_000;

export class SessionNeeds {
  /** The last records that the session has deleted, or of which it has dropped a field. */
  readonly #dropped = new Set<string>();

  /** Records a write, and returns whether the write needs its session. */
  note(items: readonly Written[]): boolean {
    return items.map((item) => this.#noteOne(item)).includes(true);
  }

  #noteOne({ bucket, key, ops = [{ op: "delete" }], ttl }: Written): boolean {
    const [id, dropped] = [`${bucket}/${key}`, this.#dropped];
    const names = ops.map((op) => placeOf(op)[0].op);
    if (names.some((name) => DROPPING_OPS.has(name))) {
      dropped.delete(id);
      evictOldest(dropped.add(id), RECORDS_MAX);
    }
    // A TTL is a delete that takes effect later. But counters with a TTL, as used for rate limits, must stay available.
    const changesExpiry = ttl === "none" || (Boolean(ttl) && !ops.every(({ op }) => COUNT_OPS.has(op)));
    // Changing a counter at a node that is missing its removal would bring back the old sum or share.
    const changesDropped = dropped.has(id) && names.some((name) => COUNTER_OPS.has(name));
    return changesExpiry || ops.some(onlyRemoves) || changesDropped;
  }
}

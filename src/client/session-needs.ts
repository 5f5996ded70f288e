// Finds the writes that a node would confirm wrongly if it lacked what their session has seen. All others stay available behind a cut.

import { evictOldest } from "./eviction.ts";
import { onlyRemoves } from "./op.ts";
import { placeOf } from "./places.ts";
import type { Written } from "./write-order.ts";

// Earlier removals have most likely reached all nodes.
const RECORDS_MAX = 1_000;

export class SessionNeeds {
  /** The last records that the session has deleted, or of which it has dropped a field. */
  readonly #dropped = new Set<string>();

  /** Notes a write, and says whether it needs its session. */
  note(items: readonly Written[]): boolean {
    return items.map((item) => this.#noteOne(item)).includes(true);
  }

  #noteOne({ bucket, key, ops = [{ op: "delete" }], ttl }: Written): boolean {
    const [id, dropped] = [`${bucket}/${key}`, this.#dropped];
    const names = ops.map((op) => placeOf(op)[0].op).join();
    if (/delete|Field/.test(names)) {
      dropped.delete(id);
      evictOldest(dropped.add(id), RECORDS_MAX);
    }
    // A TTL is a delete that takes effect later. Counters with one, as for rate limits, must go on counting.
    const endsValues = ttl === "none" || (Boolean(ttl) && !ops.every(({ op }) => op.endsWith("crement")));
    // A count would bring back the sum or the share whose removal its node lacks.
    return endsValues || ops.some(onlyRemoves) || (/crement|take|give/.test(names) && dropped.has(id));
  }
}

// A write without an answer may never have arrived. If it is sent again, it then counts after the later writes of its session.

import { evictOldest } from "./eviction.ts";
import { type Op, undoesTtl } from "./op.ts";
import { undoes } from "./places.ts";
import type { Written } from "./write-order.ts";

// Each confirmed write is compared with so many. Older ones are repeated without the check.
const WRITES_MAX = 1_000;

/** One write through all its attempts. */
export interface Call {
  readonly serial: number;
  /** By bucket and key. */
  readonly items: ReadonlyMap<string, Written>;
  /** A later write that this one would undo is confirmed. */
  isOvertaken?: boolean;
}

export class WritesInDoubt {
  readonly #calls = new Set<Call>();
  #serial = 0;

  begin(items: readonly Written[] = []): Call {
    return { serial: this.#serial++, items: new Map(items.map((item) => [`${item.bucket}/${item.key}`, item])) };
  }

  doubt(call: Call): void {
    evictOldest(this.#calls.add(call), WRITES_MAX);
  }

  confirm(call: Call): void {
    this.#calls.delete(call);
    for (const earlier of this.#calls)
      earlier.isOvertaken ||=
        earlier.serial < call.serial &&
        [...call.items].some(([key, later]) => couldUndo(earlier.items.get(key), later));
  }
}

function couldUndo(earlier: Written | undefined, { ops, ttl }: Written): boolean {
  if (!earlier) return false;
  const differ = (a: Op, b: Op): boolean => (undoes(a, b) || undoes(b, a)) && JSON.stringify(a) !== JSON.stringify(b);
  return !earlier.ops || !ops || undoesTtl(earlier.ttl, ttl) || earlier.ops.some((a) => ops.some((b) => differ(a, b)));
}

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
  /** An earlier write that would undo this one was confirmed while this one was in doubt. */
  mayBeUndone?: boolean;
  /** How often `again()` has sent it. */
  repetitions: number;
}

export class WritesInDoubt {
  readonly #calls = new Set<Call>();
  #serial = 0;

  begin(items: readonly Written[] = []): Call {
    return {
      serial: this.#serial++,
      repetitions: 0,
      items: new Map(items.map((item) => [`${item.bucket}/${item.key}`, item])),
    };
  }

  doubt(call: Call): void {
    evictOldest(this.#calls.add(call), WRITES_MAX);
  }

  /** @param isInOrder the write has counted in its first call, and so before all later ones */
  confirm(call: Call, isInOrder?: boolean): void {
    this.#calls.delete(call);
    for (const other of this.#calls)
      if (other.serial < call.serial) other.isOvertaken ||= couldUndoCall(other, call);
      else other.mayBeUndone ||= !isInOrder && couldUndoCall(call, other);
  }
}

function couldUndoCall(earlier: Call, later: Call): boolean {
  return [...later.items].some(([key, item]) => couldUndo(earlier.items.get(key), item));
}

function couldUndo(earlier: Written | undefined, { ops, ttl }: Written): boolean {
  if (!earlier) return false;
  const differ = (a: Op, b: Op): boolean => (undoes(a, b) || undoes(b, a)) && JSON.stringify(a) !== JSON.stringify(b);
  return !earlier.ops || !ops || undoesTtl(earlier.ttl, ttl) || earlier.ops.some((a) => ops.some((b) => differ(a, b)));
}

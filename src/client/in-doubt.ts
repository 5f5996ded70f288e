// A write without an answer may never have arrived. If it is sent again, it then counts after the later writes of its session.

import { OutcomeUnknownError, StarlingError } from "./errors.ts";
import { evictOldest } from "./eviction.ts";
import { type Op, undoesTtl } from "./op.ts";
import { undoes } from "./places.ts";
import type { Written } from "./write-order.ts";

// Each confirmed write is compared with so many. Older ones are repeated without the check.
const WRITES_MAX = 1_000;
const UNDONE = "this write has counted, but again() of an earlier write may have undone it: read the record";
const OVERTAKEN =
  "it could undo a later write of this session, so it is not sent again: read the record, or call the same again() once more";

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

/** Sends a write again. Throws if it would count, or may have counted, in another order than its session has called it.
 *  @param send resolves with true if the write may have counted in an earlier attempt */
export async function repeat(call: Call, send: () => Promise<boolean>): Promise<void> {
  const { isOvertaken } = call;
  // A caller who was told of the later write, and asks once more, has decided against it.
  call.isOvertaken = false;
  if (isOvertaken) throw new OutcomeUnknownError(OVERTAKEN);
  call.repetitions++;
  if ((await send()) && call.mayBeUndone) throw new StarlingError("out-of-order", UNDONE, 0);
  call.mayBeUndone = false;
}

function couldUndoCall(earlier: Call, later: Call): boolean {
  return [...later.items].some(([key, item]) => couldUndo(earlier.items.get(key), item));
}

function couldUndo(earlier: Written | undefined, { ops, ttl }: Written): boolean {
  if (!earlier) return false;
  const differ = (a: Op, b: Op): boolean => (undoes(a, b) || undoes(b, a)) && JSON.stringify(a) !== JSON.stringify(b);
  return !earlier.ops || !ops || undoesTtl(earlier.ttl, ttl) || earlier.ops.some((a) => ops.some((b) => differ(a, b)));
}

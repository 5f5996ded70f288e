// Tracks writes whose outcome is unknown. Such a write may never have arrived, so a retry could apply it after later writes of its
// session, and undo them.

import { OutcomeUnknownError, StarlingError } from "./errors.ts";
import { evictOldest } from "./eviction.ts";
import { type Op, undoesTtl } from "./op.ts";
import { undoes } from "./places.ts";
import type { Written } from "./write-order.ts";

// Each confirmed write is compared with at most this many writes in doubt. Older writes are retried without the check.
export const WRITES_MAX = 1_000;
const UNDONE = "this write has counted, but again() of an earlier write may have undone it: read the record";
const OVERTAKEN =
  "it could undo a later write of this session, so it is not sent again: read the record, or call the same again() once more";

/** One write through all its attempts. */
export interface Call {
  readonly serial: number;
  /** By bucket and key. */
  readonly items: ReadonlyMap<string, Written>;
  /** A later write, which this write would undo, was confirmed. */
  isOvertaken?: boolean;
  /** While this write was in doubt, an earlier write that would undo it was confirmed. */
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

  /** @param isInOrder the write was applied during its first call, and therefore before all later writes */
  confirm(call: Call, isInOrder?: boolean): void {
    this.#calls.delete(call);
    for (const other of this.#calls)
      if (other.serial < call.serial) other.isOvertaken ||= couldUndoCall(other, call);
      else other.mayBeUndone ||= !isInOrder && couldUndoCall(call, other);
  }
}

/** Sends a write again. Throws if the session's writes would be applied, or may have been applied, out of the order of their calls.
 *  @param send resolves with true if the write may have been applied by an earlier attempt */
export async function repeat(call: Call, send: () => Promise<boolean>): Promise<void> {
  const { isOvertaken } = call;
  // Reject only once: a caller who was warned about the later write, and retries anyway, has chosen to override it.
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

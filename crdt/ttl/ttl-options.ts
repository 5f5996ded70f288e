import type { Cell } from "../row.ts";
import type { BackOp, Op } from "../write.ts";

// What a write asks for the expiry of its record, and what its node knows of the time.

/** The TTL options of a write. */
export interface TtlOptions {
  /** The time that decides which values have expired for this write. */
  readonly nowMs: number;
  /** Returns the times that are certain. Called only if a value has expired. If absent, `nowMs` is certain, and no node
   *  can have extended an expired value. */
  readonly sure?: () => SureTimes;
  /** The new expiry in ms of wall-clock time; null for none. If absent, an existing record keeps its expiry. */
  readonly endMs?: number | null;
  /** The expiry of a record that this write creates, if `endMs` is absent. */
  readonly firstEndMs?: number;
  /** True if the write repeats existing values, so it continues the record instead of creating it. */
  readonly continuesRecord?: boolean;
  /** The write restores these values, or resolves a conflict in their favour. Its values get their lifetimes, and their
   *  expiry unless there is an `endMs`. If the list is empty, they begin a lifetime. No other value's TTL changes. */
  readonly repeats?: readonly Cell[] | undefined;
  /** For a write with a context: true if this unseen value belongs to the record that the writer saw, and so gets the
   *  write's TTL. By default, that is so unless one of the two writes replaces the whole record. */
  readonly isOfSeenRecord?: ((value: Cell) => boolean) | undefined;
}

/** Milliseconds of wall-clock time; -Infinity if nothing is known. */
export interface SureTimes {
  /** The time is certainly this or later. */
  readonly nowMs: number;
  /** Values that had expired at this time may be removed: every node that could have extended them has reported
   *  since. */
  readonly removableMs: number;
  /** The other owners. If absent, nothing is known of them. */
  readonly owners?: readonly OwnerTimes[];
}

/** What is known of another owner, in ms of wall-clock time. */
export interface OwnerTimes {
  /** Everything that it wrote up to this time is here. */
  readonly heardMs: number;
  /** It has probably received nothing that was written after this time. */
  readonly reachedMs: number;
  /** True if this node has received nothing from the owner for a while, although other nodes reach it. */
  readonly isReachedByOthers: boolean;
}

/** True if the operation removes or replaces the whole record. */
export function replacesRecord(op: Op | BackOp): boolean {
  return op.path.length === 0 && ("removeAll" in op || ("slot" in op && op.slot.op === "assign"));
}

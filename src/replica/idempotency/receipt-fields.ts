import type { Dot, IdempotencyKey, ShareChange, Sums, Taken } from "../../../crdt/index.ts";
import { EMPTY_BYTES, equalBytes, type Reader, type Writer } from "../../kernel/bytes.ts";

// What an idempotency receipt holds, in the current format (receipts.ts) and in the old one
// (replica/old-formats/old-receipts.ts). If several nodes accept the same request, for example during a network
// partition, their log entries are duplicates.

/** If an entry removed more dots than this, its receipt names none of them. */
export const REMOVED_MAX = 32;

export interface Receipt {
  /** Identifies the request. */
  readonly idempotencyKey: IdempotencyKey;
  /** The entries that applied the request, in order of their dots. Usually there is one. */
  readonly duplicates: readonly ReceiptDuplicate[];
}

/** What one duplicate of the request did, so that it can be matched with the others, or undone. */
export interface ReceiptDuplicate extends Taken {
  /** The time in the entry's stamp (wall ms); 0 if that isn't known. */
  readonly atMs: number;
  /** `alike`: the values are the same in all duplicates that have the same `digest`, or none. `own`: they depend on
   *  what the node had, and can't be compared. `owed`: if there are several duplicates, all but one are undone
   *  (replica/old-formats/compensation.ts). */
  readonly values: "alike" | "own" | "owed";
  /** The digest of values that depend on what the node had (value-digest.ts). Only with `alike`. */
  readonly digest?: Uint8Array;
  readonly counted: readonly ReceiptCount[];
  /** What it changed in counters with bounds. */
  readonly changed: readonly ReceiptShareChange[];
  /** The dots that it removed, if there were few. */
  readonly removed: readonly Dot[];
  /** True if it wrote something. */
  readonly adds: boolean;
}

/** What a request added to a counter, and the sums of the counter's run after that. */
export interface ReceiptCount extends Sums {
  readonly path: readonly string[];
  /** The seq of the dot that began these sums. */
  readonly base: number;
  readonly added: Sums;
}

/** By how much a request changed a share of a counter with bounds. */
export interface ReceiptShareChange extends ShareChange {
  readonly path: readonly string[];
}

/** True if both entries have equal digests, or neither has one. */
export function haveSameDigest(a: ReceiptDuplicate, b: ReceiptDuplicate): boolean {
  return equalBytes(a.digest ?? EMPTY_BYTES, b.digest ?? EMPTY_BYTES);
}

/** Divides the entries of one request by their digests. Those without a digest form one group. */
export function groupsOf(duplicates: readonly ReceiptDuplicate[]): ReceiptDuplicate[][] {
  const groups: ReceiptDuplicate[][] = [];
  for (const duplicate of duplicates) {
    const group = groups.find((others) => others.some((other) => haveSameDigest(other, duplicate)));
    if (group) group.push(duplicate);
    else groups.push([duplicate]);
  }
  return groups;
}

/** True if two entries of one request are known to have written different values. */
export function haveDifferentValues(a: ReceiptDuplicate, b: ReceiptDuplicate): boolean {
  return a.values === "alike" && b.values === "alike" && !haveSameDigest(a, b);
}

/** The duplicate as one that matches no other. */
export function withOwnValues({ digest: _, ...duplicate }: ReceiptDuplicate): ReceiptDuplicate {
  return duplicate.values === "alike" ? { ...duplicate, values: "own" } : duplicate;
}

export function writePath(out: Writer, path: readonly string[]): Writer {
  out.uint(path.length);
  for (const field of path) out.text(field);
  return out;
}

export function readPath(input: Reader): string[] {
  return Array.from({ length: input.count(1) }, () => input.text());
}

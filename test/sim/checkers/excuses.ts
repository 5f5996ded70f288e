import type { Written } from "./disk-state.ts";

// A lost disk explains some results that would otherwise be violations. A checker may accept such a result only by naming the write
// whose loss explains it. The plan of a run, or the mere presence of a fault, excuses nothing.
//
//   violation   r=quorum is missing minute.3
//   excuse      r=quorum is missing minute.3, and the ledger shows that the only disks with minute.3 were emptied

/** The kinds of excuses. Each is the result that a checker has accepted. */
export type ExcuseKind =
  // No node has the write in the end.
  | "write-gone"
  // A counter or a set is missing a confirmed request.
  | "request-missing"
  // A move carried the amount of a request, its receipt was lost, and its retry was applied too.
  | "retry-applied-twice"
  // A write removed one duplicate of a request, that duplicate is lost, and the other one stays.
  | "duplicate-not-removed"
  | "device-edit-missing"
  | "device-edit-shown-twice"
  | "device-edit-refused-and-applied"
  | "device-value-gone"
  | "device-value-back"
  | "device-edit-not-refused"
  | "team-member-unknown"
  | "session-read-misses"
  // A follower has writes that all owners have lost, and no longer has the log entries to send them back.
  | "follower-keeps-lost-write"
  | "quorum-read-misses"
  | "bounded-read-misses"
  // A later increment has rewritten its node's sums without the counts that a lost reset had cancelled.
  | "increment-carries-lost-reset"
  // The amount of a lost write lives on in a later state of its share.
  | "share-carries-lost-write"
  // What was moved to or from a lost share stays moved.
  | "share-lost"
  // A lost state of a share came back after its node had continued the share without it.
  | "share-forked"
  | "batch-torn"
  // The copy of a feed's reader still has a lost write when the run ends. It must be corrected within two heartbeats.
  | "feed-corrected-later"
  | "expiry-not-extended"
  | "document-edit-missing"
  | "backup-differs"
  | "move-differs"
  | "moved-record-unchecked"
  | "log-not-cut";

/** Results that the manual allows although the write is still on the disk in question. */
export type LimitKind =
  // A holder that had confirmed the write was given up.
  | "quorum-read-without-holder"
  // The node that accepted the write is not an owner.
  | "bounded-read-without-writer"
  // The node runs on an older disk, which doesn't know of a move.
  | "move-forgotten"
  // Two homes accepted a request, and its bucket moved to a third one before they had met.
  | "retry-moved-twice";

/** What an excuse needs to know of a write. */
export type Loss = Pick<Written, "name" | "lost" | "lostAt">;

/** The number of excuses by kind. */
export type ExcuseCounts = Readonly<Record<string, number>>;

/** The excuses of one run. A write counts once for each kind, however many nodes and reads show its loss. */
export class Excuses {
  readonly #writes = new Map<ExcuseKind | LimitKind, Set<Loss>>();

  /** Records an excuse and returns true, if there was a moment at which no disk had this write. */
  forLost(kind: ExcuseKind, write: Loss | undefined): boolean {
    return write?.lost === true && this.#record(kind, write);
  }

  /** Records an excuse and returns true, if this node's disk lost its copy of the write no later than `byMs`. */
  forLostCopy(kind: ExcuseKind, write: Loss, node: string, byMs: number): boolean {
    return (write.lostAt.get(node) ?? Number.POSITIVE_INFINITY) <= byMs && this.#record(kind, write);
  }

  /** Records an excuse that the caller has established for this write, and returns true. */
  forLimit(kind: LimitKind, write: Loss): true {
    return this.#record(kind, write);
  }

  #record(kind: ExcuseKind | LimitKind, write: Loss): true {
    this.#writes.set(kind, (this.#writes.get(kind) ?? new Set<Loss>()).add(write));
    return true;
  }

  get counts(): ExcuseCounts {
    return Object.fromEntries([...this.#writes].map(([kind, writes]) => [kind, writes.size]));
  }

  /** One line for each kind, with the names of its writes. */
  get lines(): string[] {
    return [...this.#writes].map(([kind, writes]) => `excused, ${kind}: ${[...writes].map(({ name }) => name)}`);
  }
}

export function addExcuses(a: ExcuseCounts, b: ExcuseCounts): ExcuseCounts {
  const kinds = [...new Set([...Object.keys(a), ...Object.keys(b)])].sort();
  return Object.fromEntries(kinds.map((kind) => [kind, (a[kind] ?? 0) + (b[kind] ?? 0)]));
}

/** For example `3 excuses (batch-torn 1, write-gone 2)`. */
export function excusesText(counts: ExcuseCounts): string {
  const total = Object.values(counts).reduce((sum, count) => sum + count, 0);
  const kinds = Object.entries(counts).map(([kind, count]) => `${kind} ${count}`);
  return total === 0 ? "0 excuses" : `${total} ${total === 1 ? "excuse" : "excuses"} (${kinds.sort().join(", ")})`;
}

import type { Written } from "./disk-state.ts";

// A lost disk explains some results that would otherwise be violations. A checker may accept such a result only by naming the write
// whose loss explains it. The plan of a run, or the mere presence of a fault, excuses nothing.
//
//   violation   r=quorum is missing minute.3
//   excuse      r=quorum is missing minute.3, and the ledger shows that the only disks with minute.3 were emptied

/** The kinds of excuses. Each is the result that a checker has accepted. */
export type ExcuseKind = "write-gone";

/** What an excuse needs to know of a write. */
export type Loss = Pick<Written, "name" | "lost" | "lostAt">;

/** The number of excuses by kind. */
export type ExcuseCounts = Readonly<Record<string, number>>;

/** The excuses of one run. A write counts once for each kind, however many nodes and reads show its loss. */
export class Excuses {
  readonly #writes = new Map<ExcuseKind, Set<Loss>>();

  /** Records an excuse and returns true, if there was a moment at which no disk had this write. */
  forLost(kind: ExcuseKind, write: Loss | undefined): boolean {
    return write?.lost === true && this.#record(kind, write);
  }

  /** Records an excuse and returns true, if this node's disk lost its copy of the write no later than `byMs`. */
  forLostCopy(kind: ExcuseKind, write: Loss, node: string, byMs: number): boolean {
    return (write.lostAt.get(node) ?? Number.POSITIVE_INFINITY) <= byMs && this.#record(kind, write);
  }

  #record(kind: ExcuseKind, write: Loss): true {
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

/** For example `3 excuses (torn-batch 1, write-gone 2)`. */
export function excusesText(counts: ExcuseCounts): string {
  const total = Object.values(counts).reduce((sum, count) => sum + count, 0);
  const kinds = Object.entries(counts).map(([kind, count]) => `${kind} ${count}`);
  return total === 0 ? "0 excuses" : `${total} ${total === 1 ? "excuse" : "excuses"} (${kinds.sort().join(", ")})`;
}

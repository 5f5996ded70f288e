import { type ActorIndex, type FoldTerms, mayFold, type Row } from "../../../crdt/index.ts";
import { lastMoveMsOf } from "../../core/metadata/moves.ts";
import { type ActorId, startOfActor } from "../../kernel/ids.ts";
import type { RowKey } from "../../storage/store.ts";
import { rowId } from "../rows/row-ids.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Decides when counters fold, and up to which cutoff. Folding is safe with any cutoff. This one gives late disks and
// old contexts 30 days.

export interface FoldTuning {
  /** How long the sums of a run stay after it has ended. */
  readonly lagMs: number;
  /** A counter folds once so many of its sums lie before the cutoff. More: larger counters; fewer: more folds, and more
   *  refused contexts. */
  readonly leastSums: number;
  /** A run stops counting once so many later runs have begun, or it would hold the cutoff back for ever. Its successor
   *  is a later run too, so this must be well above the number of owners. */
  readonly laterRuns: (owners: number) => number;
}

export const FOLD_TUNING: FoldTuning = {
  lagMs: 30 * 86_400_000,
  leastSums: 16,
  laterRuns: (owners) => Math.max(15, 3 * owners),
};

/** The most records that wait for a fold intent. A record that doesn't fit returns with the next run that counts in
 *  it. */
const WAITING_MAX = 100_000;

export interface FoldScheduleOptions {
  readonly actors: Pick<ActorIndex, "size" | "startAt">;
  readonly owners: Pick<ReplicaSet, "all" | "past">;
  readonly tuning: FoldTuning;
  /** A lower bound on the true time (wall ms). */
  readonly earliestNowMs: () => number;
}

/** A counter grows only when a run counts in it for the first time. So only that write checks whether it should
 *  fold. */
export class FoldSchedule {
  readonly #options: FoldScheduleOptions;
  /** The starts of all known runs, in order. */
  readonly #starts: number[] = [];
  readonly #waiting = new Map<string, RowKey>();
  onWaiting: () => void = () => {};

  constructor(options: FoldScheduleOptions) {
    this.#options = options;
  }

  /** All runs that began before the result had stopped counting at this time. Zero if no run had.
   *  @param mostOwners at least as many as the replica has had at any time since */
  #endedBeforeMs(atMs: number, mostOwners: number): number {
    const { actors, tuning } = this.#options;
    const starts = this.#starts;
    if (starts.length < actors.size) {
      while (starts.length < actors.size) starts.push(actors.startAt(starts.length));
      starts.sort((a, b) => a - b);
    }
    let begun = starts.length;
    while (begun > 0 && (starts[begun - 1] as number) > atMs) begun--;
    const at = begun - tuning.laterRuns(mostOwners);
    return at > 0 ? (starts[at] as number) : 0;
  }

  hasEnded(run: ActorId, nowMs: number): boolean {
    const beforeMs = this.#endedBeforeMs(nowMs, this.#options.owners.all.length);
    return beforeMs > 0 && startOfActor(run) < beforeMs;
  }

  /** Null if the bucket's counters can't fold now. After a move, this replica doesn't know when the runs of the other
   *  replica ended. And below feature level 5, no run stopped counting by itself. */
  termsOf(bucket: string): FoldTerms | null {
    const { owners, tuning, earliestNowMs } = this.#options;
    const atMs = earliestNowMs() - tuning.lagMs;
    const { past } = owners;
    if (past && Math.max(lastMoveMsOf(past, bucket), past.foldsSinceMs ?? 0) >= atMs) return null;
    // Runs end later in a larger cluster. Each recent owner is a member, or was removed since.
    const removed = [...(past?.removed.ids.values() ?? [])].filter((member) => member.atMs >= atMs).length;
    const cutoffMs = this.#endedBeforeMs(atMs, Math.max(owners.all.length, (past?.members.size ?? 0) + removed));
    return cutoffMs > 0 ? { cutoffMs, leastSums: tuning.leastSums } : null;
  }

  /** To be called when a write of this node adds a sum to the counter at this path. */
  grew(record: RowKey, row: Row, path: readonly string[]): void {
    const terms = row.cells.size > 0 ? this.termsOf(record.bucket) : null;
    if (terms && mayFold(row, path, terms)) this.add(record);
  }

  add({ bucket, key }: RowKey): void {
    if (this.#waiting.size < WAITING_MAX) this.#waiting.set(rowId({ bucket, key }), { bucket, key });
    this.onWaiting();
  }

  /** Returns the records that wait for a fold intent, and forgets them. */
  take(): RowKey[] {
    const records = [...this.#waiting.values()];
    this.#waiting.clear();
    return records;
  }
}

import type { Entry } from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Partition } from "../rows/partitions.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Garbage collection of the buffer for out-of-order entries, where a gap that never closes would hold memory for ever.

export interface StrandedOptions {
  readonly env: Pick<Env, "clock" | "log">;
  readonly partitions: readonly Partition[];
  readonly owners: Pick<ReplicaSet, "others">;
  readonly pipeline: Pick<Pipeline, "alone" | "early">;
}

/** Drops buffered entries that wait for entries that no owner has. That happens if the author's disk was rolled back
 *  after it sent them: its run has ended, and nobody will fill the gap. An entry stays while any owner is unreachable,
 *  because that owner may fill the gap. */
export class StrandedEntries {
  readonly #options: StrandedOptions;
  /** When each waiting entry was first seen here (monotonic ms). */
  readonly #seenMs = new WeakMap<Entry, number>();

  constructor(options: StrandedOptions) {
    this.#options = options;
  }

  async run(): Promise<void> {
    const { partitions, pipeline, env } = this.#options;
    for (const p of partitions) {
      for (const entry of p.state.early) if (!this.#seenMs.has(entry)) this.#seenMs.set(entry, env.clock.monotonicMs());
      if (p.state.early.some((entry) => this.#isStranded(p, entry))) await pipeline.alone(async () => this.#drop(p));
    }
  }

  #drop(p: Partition): void {
    const { early } = p.state;
    const kept = early.filter((entry) => !this.#isStranded(p, entry));
    this.#options.env.log.warn("entries.stranded", { partition: p.id, entries: early.length - kept.length });
    early.splice(0, early.length, ...kept);
    this.#options.pipeline.early.count(p.id, p.state);
  }

  /** Has every other owner reported, since the entry arrived, that it has nothing that this node is missing, not even
   *  this entry? */
  #isStranded(p: Partition, entry: Entry): boolean {
    const { owners, partitions } = this.#options;
    const sinceMs = this.#seenMs.get(entry);
    if (sinceMs === undefined) return false;
    if (p.stable && p.stable.completeMs > sinceMs) return true;
    const needed = [p, ...(entry.group?.elsewhere ?? []).flatMap(({ partition }) => partitions[partition] ?? [])];
    return owners.others.every(({ id }) =>
      needed.every((partition) => {
        const shown = partition.shown.get(id);
        return shown !== undefined && shown.askedMs > sinceMs && partition.state.vector.reaches(shown.vector);
      }),
    );
  }
}

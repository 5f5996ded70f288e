import { VersionVector } from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Partition } from "../rows/partitions.ts";
import type { PartitionSeen } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// For a change feed that resumes here after another node served it: that node may have been ahead of this one.

export interface UnreplicatedReadsOptions {
  readonly partitions: readonly Pick<Partition, "state" | "shown">[];
  readonly owners: Pick<ReplicaSet, "others">;
  readonly clock: Pick<Env["clock"], "monotonicMs">;
}

/** Our clock and that of the node that told a reader differ by less than this. More: lost writes are noticed later; less: a reader may
 *  be told all records anew though nothing was lost. */
const CLOCKS_MS = 5_000;

/** What a reader was told at another node, and this node lacks. */
export class UnreplicatedReads {
  readonly #o: UnreplicatedReadsOptions;
  #left: readonly PartitionSeen[];
  /** The reader had been told of these writes by this time (monotonic ms). */
  readonly #byMs: number;

  /** @param agoMs how long ago the reader was told of it */
  constructor(options: UnreplicatedReadsOptions, seen: readonly PartitionSeen[], agoMs: number) {
    this.#o = options;
    this.#byMs = options.clock.monotonicMs() - agoMs;
    const lacking = new Map<number, VersionVector>();
    for (const { partition, vector } of seen) {
      const here = options.partitions[partition]?.state.vector;
      const left = here ? vector.missingFrom(here) : [];
      if (left.length === 0) continue;
      const all = lacking.get(partition) ?? new VersionVector();
      all.join(new VersionVector(left.map(({ actor, to }) => [actor, to])));
      lacking.set(partition, all);
    }
    this.#left = [...lacking].map(([partition, vector]) => ({ partition, vector }));
  }

  get left(): readonly PartitionSeen[] {
    if (this.#left.length > 0)
      this.#left = this.#left.filter(
        ({ partition, vector }) => !this.#o.partitions[partition]?.state.vector.reaches(vector),
      );
    return this.#left;
  }

  /** Does no owner have some of these writes any more? Then a disk was lost, or an older copy was put back. What the reader knows of
   *  those writes is in no log, so nothing would ever correct it. */
  isLost(): boolean {
    return this.left.some((seen) => this.#isGone(seen));
  }

  #isGone({ partition, vector }: PartitionSeen): boolean {
    const { partitions, owners } = this.#o;
    const p = partitions[partition];
    if (!p) return false;
    const all = p.state.vector.copy();
    for (const { id } of owners.others) {
      const shown = p.shown.get(id);
      // Who wasn't asked since may have it.
      if (!shown || shown.askedMs <= this.#byMs + CLOCKS_MS) return false;
      all.join(shown.vector);
    }
    return !all.reaches(vector);
  }
}

import { VersionVector } from "../../../crdt/index.ts";
import type { PartitionSeen } from "../../replica/api.ts";
import type { StoredVectors } from "./backend.ts";

// The upper bound of the writes that a table's rows reflect (I17). The watermark is a lower bound: it is written only every few seconds,
// so rows can be ahead of it. If the store then goes back to a moment in between, no log entry tells the table which rows to correct.
//
//   watermark  eu: 10     the rows reflect at least these writes
//   bound      eu: 14     and at most these
//   store      eu: 12     after a rollback: the table may have rows of writes 13 and 14, so it is built again
//
// Invariant: the watermark and the bound in a file together cover each write that its rows reflect. Each transaction of rows stores the
// bound. It lists only the entries above the watermark, so its size doesn't depend on the number of earlier runs.

const EMPTY = new VersionVector();

/** Tracks the writes above a table's watermark that records were read with. */
export class RowBound {
  #watermark = new Map<number, VersionVector>();
  readonly #above = new Map<number, VersionVector>();

  /** Called when records were read at this vector. */
  raise({ partition, vector }: PartitionSeen): void {
    const above = vector.beyond(this.#watermark.get(partition) ?? EMPTY);
    if (above.size === 0) return;
    above.join(this.#above.get(partition) ?? EMPTY);
    this.#above.set(partition, above);
  }

  /** Called when the file has this watermark. */
  rebase(watermark: readonly PartitionSeen[]): void {
    const before = [...this.#above];
    this.#watermark = new Map(watermark.map(({ partition, vector }) => [partition, vector]));
    this.#above.clear();
    for (const [partition, vector] of before) this.raise({ partition, vector });
  }

  /** Called before all rows are replaced by records that are read at these vectors or later. */
  restart(seen: readonly PartitionSeen[]): void {
    this.#above.clear();
    this.rebase(seen);
  }

  get stored(): StoredVectors {
    return [...this.#above].map(([partition, vector]) => [partition, vector.encode()]);
  }
}

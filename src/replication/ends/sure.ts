import type { SureTimes } from "../../../crdt/index.ts";
import type { Config } from "../../config/types.ts";
import type { World } from "../../world/world.ts";
import type { Partition } from "../rows/partitions.ts";
import type { Owners } from "../terms/owners.ts";

export interface SureOptions {
  readonly world: Pick<World, "clock">;
  readonly owners: Pick<Owners, "others" | "notServing">;
  readonly partitions: readonly Pick<Partition, "state" | "shown">[];
  readonly maxDriftMs: number;
  /** `historyMs`: how long to wait for owners that can't be reached. */
  readonly replication: Pick<Config["replication"], "historyMs">;
  /** The time that has certainly come (wall ms); -Infinity if nobody can tell. */
  readonly sureMs: () => number;
}

const NEVER = Number.NEGATIVE_INFINITY;

/** Decides what may be removed because its time is over. A clock that nobody confirmed may hide records, as that can be taken back. To
 *  remove them takes two things more. The time must certainly have come. And each owner must have told all that it wrote before, so that
 *  a record that was prolonged behind a network cut is still whole when that is heard. */
export class Sure {
  readonly #o: SureOptions;
  /** What was answered for the write at this time. The write is tried first, and must get the same answers when it is made. */
  #said: { readonly nowMs: number; readonly byPartition: Map<number, SureTimes> } | null = null;

  constructor(options: SureOptions) {
    this.#o = options;
  }

  /** @param writeMs the time by which the write judges what is over */
  for(partition: number, writeMs: number): SureTimes {
    if (this.#said?.nowMs !== writeMs) this.#said = { nowMs: writeMs, byPartition: new Map() };
    const { byPartition } = this.#said;
    const said = byPartition.get(partition) ?? this.now(partition);
    byPartition.set(partition, said);
    return said;
  }

  now(partition: number): SureTimes {
    const { owners, replication, sureMs } = this.#o;
    const nowMs = owners.notServing === null ? Math.floor(sureMs()) : NEVER;
    if (nowMs === NEVER) return { nowMs, removableMs: NEVER };
    return {
      nowMs,
      removableMs: Math.min(nowMs, Math.max(nowMs - replication.historyMs, this.#heardMs(partition, nowMs))),
    };
  }

  /** Everything that any owner wrote up to this time is here. */
  #heardMs(partition: number, nowMs: number): number {
    const { owners, partitions, maxDriftMs, world } = this.#o;
    const p = partitions[partition];
    const heardMs = owners.others.map(({ id }) => {
      const shown = p?.shown.get(id);
      if (!shown || !p?.state.vector.reaches(shown.vector)) return NEVER;
      return nowMs - (world.clock.monotonicMs() - shown.askedMs) - 2 * maxDriftMs;
    });
    return Math.min(Number.POSITIVE_INFINITY, ...heardMs);
  }
}

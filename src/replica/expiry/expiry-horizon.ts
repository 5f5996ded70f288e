import type { OwnerTimes, SureTimes } from "../../../crdt/index.ts";
import type { NodeId } from "../../core/kernel/ids.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Partition } from "../rows/partitions.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// The expiry horizon: the time up to which expired records may be deleted, and not only hidden (I15).

export interface ExpiryHorizonOptions {
  readonly env: Pick<Env, "clock">;
  readonly owners: Pick<ReplicaSet, "others" | "notServing">;
  readonly partitions: readonly Pick<Partition, "state" | "shown" | "stable">[];
  readonly maxDriftMs: number;
  /** `historyMs`: how long to wait for owners that can't be reached. */
  readonly replication: Pick<Config["replication"], "historyMs">;
  /** The time that has certainly come (wall ms); -Infinity if nobody can tell. */
  readonly earliestNowMs: () => number;
}

const NEVER = Number.NEGATIVE_INFINITY;
/** An owner may go on receiving for so long after it was last known to be there. */
const REACHED_MS = 3_000;
/** An owner that is alive by gossip and silent here for so long has no link to this node. Gossip notices a death sooner. */
const UNLINKED_MS = 10_000;

/** Decides which expired records may be removed. A clock that nobody confirmed may hide records, as that can be taken back. To remove
 *  them takes two things more. The time must certainly have come. And each owner must have told all that it wrote before, so that a
 *  record that was prolonged behind a network cut is still whole when that is heard. */
export class ExpiryHorizon {
  /** Does gossip report this node as alive? That only keeps more values than would be kept without it (I11). */
  isAlive: (node: NodeId) => boolean = () => false;
  /** When each owner was last reported as alive (monotonic ms). */
  #aliveMs = new Map<NodeId, number>();
  readonly #o: ExpiryHorizonOptions;
  /** What was answered for the write at this time. The write is tried first, and must get the same answers when it is made. */
  #said: { readonly nowMs: number; readonly byPartition: Map<number, SureTimes> } | null = null;

  constructor(options: ExpiryHorizonOptions) {
    this.#o = options;
  }

  /** @param writeMs the time by which the write judges what is over */
  at(partition: number, writeMs: number): SureTimes {
    if (this.#said?.nowMs !== writeMs) this.#said = { nowMs: writeMs, byPartition: new Map() };
    const { byPartition } = this.#said;
    const said = byPartition.get(partition) ?? this.now(partition);
    byPartition.set(partition, said);
    return said;
  }

  now(partition: number): SureTimes {
    const { owners, replication, earliestNowMs } = this.#o;
    const nowMs = owners.notServing === null ? Math.floor(earliestNowMs()) : NEVER;
    if (nowMs === NEVER) return { nowMs, removableMs: NEVER };
    const others = this.#timesOfOwners(partition, nowMs);
    const heardMs = Math.min(Number.POSITIVE_INFINITY, ...others.map((times) => times.heardMs));
    return { nowMs, removableMs: Math.min(nowMs, Math.max(nowMs - replication.historyMs, heardMs)), owners: others };
  }

  #timesOfOwners(partition: number, nowMs: number): OwnerTimes[] {
    const { owners, partitions, env } = this.#o;
    const monotonicMs = env.clock.monotonicMs();
    const aliveMs = (id: NodeId): number => (this.isAlive(id) ? monotonicMs : (this.#aliveMs.get(id) ?? NEVER));
    this.#aliveMs = new Map(owners.others.map(({ id }) => [id, aliveMs(id)]));
    return [...this.#aliveMs].map(([id, lastAliveMs]) => {
      const { shown, stable } = partitions[partition] ?? {};
      const askedMs = Math.max(shown?.get(id)?.askedMs ?? NEVER, stable?.completeMs ?? NEVER);
      return {
        heardMs: this.#heardMs(id, partition, nowMs),
        reachedMs: nowMs - (monotonicMs - Math.max(askedMs, lastAliveMs)) + REACHED_MS,
        isReachedByOthers: lastAliveMs === monotonicMs && monotonicMs - askedMs > UNLINKED_MS,
      };
    });
  }

  /** Everything that this owner wrote up to this time is here. */
  #heardMs(owner: NodeId, partition: number, nowMs: number): number {
    const { partitions, maxDriftMs, env } = this.#o;
    const p = partitions[partition];
    const shown = p?.shown.get(owner);
    const shownMs = shown && p?.state.vector.reaches(shown.vector) ? shown.askedMs : NEVER;
    return nowMs - (env.clock.monotonicMs() - Math.max(shownMs, p?.stable?.completeMs ?? NEVER)) - 2 * maxDriftMs;
  }
}

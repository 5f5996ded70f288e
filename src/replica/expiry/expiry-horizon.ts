import type { OwnerTimes, SureTimes } from "../../../crdt/index.ts";
import type { NodeId } from "../../kernel/ids.ts";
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
  /** A lower bound on the true time (wall ms); -Infinity if none is known. */
  readonly earliestNowMs: () => number;
}

const NEVER = Number.NEGATIVE_INFINITY;
/** An owner may still be receiving entries for this long after it was last known to be up. */
const REACHED_MS = 3_000;
/** An owner that gossip reports as alive, but is silent here for this long, has no link to this node. Gossip detects a
 *  crash sooner. */
const UNLINKED_MS = 10_000;

/** Decides which expired records may be removed. An unconfirmed clock may hide records, because hiding is reversible.
 *  Removal has two more conditions. The expiry time must certainly have passed. And this node must have everything that
 *  each owner wrote before that time, so that a record whose TTL was extended during a network partition is still
 *  complete when the extension arrives. */
export class ExpiryHorizon {
  /** Does gossip report this node as alive? That only keeps more values than would be kept without it (I11). */
  isAlive: (node: NodeId) => boolean = () => false;
  /** When each owner was last reported as alive (monotonic ms). */
  #aliveMs = new Map<NodeId, number>();
  readonly #options: ExpiryHorizonOptions;
  /** The results for the write at this time. A write has a dry run first, and must get the same results when it is
   *  applied. */
  #cached: { readonly nowMs: number; readonly byPartition: Map<number, SureTimes> } | null = null;

  constructor(options: ExpiryHorizonOptions) {
    this.#options = options;
  }

  /** @param writeMs the time by which the write decides what has expired */
  at(partition: number, writeMs: number): SureTimes {
    if (this.#cached?.nowMs !== writeMs) this.#cached = { nowMs: writeMs, byPartition: new Map() };
    const { byPartition } = this.#cached;
    const times = byPartition.get(partition) ?? this.now(partition);
    byPartition.set(partition, times);
    return times;
  }

  now(partition: number): SureTimes {
    const { owners, replication, earliestNowMs } = this.#options;
    const nowMs = owners.notServing === null ? Math.floor(earliestNowMs()) : NEVER;
    if (nowMs === NEVER) return { nowMs, removableMs: NEVER };
    const others = this.#timesOfOwners(partition, nowMs);
    const heardMs = Math.min(Number.POSITIVE_INFINITY, ...others.map((times) => times.heardMs));
    return { nowMs, removableMs: Math.min(nowMs, Math.max(nowMs - replication.historyMs, heardMs)), owners: others };
  }

  #timesOfOwners(partition: number, nowMs: number): OwnerTimes[] {
    const { owners, partitions, env } = this.#options;
    const monotonicMs = env.clock.monotonicMs();
    const aliveMs = (id: NodeId): number => (this.isAlive(id) ? monotonicMs : (this.#aliveMs.get(id) ?? NEVER));
    this.#aliveMs = new Map(owners.others.map(({ id }) => [id, aliveMs(id)]));
    return [...this.#aliveMs].map(([id, lastAliveMs]) => {
      const { shown, stable } = partitions[partition] ?? {};
      const askedMs = Math.max(shown?.get(id)?.askedMs ?? NEVER, stable?.completeMs ?? NEVER);
      return {
        heardMs: this.#completeUpToMs(id, partition, nowMs),
        reachedMs: nowMs - (monotonicMs - Math.max(askedMs, lastAliveMs)) + REACHED_MS,
        isReachedByOthers: lastAliveMs === monotonicMs && monotonicMs - askedMs > UNLINKED_MS,
      };
    });
  }

  /** Everything that this owner wrote up to this time is here. */
  #completeUpToMs(owner: NodeId, partition: number, nowMs: number): number {
    const { partitions, maxDriftMs, env } = this.#options;
    const p = partitions[partition];
    const shown = p?.shown.get(owner);
    const shownMs = shown && p?.state.vector.reaches(shown.vector) ? shown.askedMs : NEVER;
    return nowMs - (env.clock.monotonicMs() - Math.max(shownMs, p?.stable?.completeMs ?? NEVER)) - 2 * maxDriftMs;
  }
}

import type { VersionVector } from "../../../crdt/index.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Clock } from "../../runtime/env/env.ts";
import { ageMs, type Instant, instantOf } from "../../runtime/transport/instant.ts";
import type { Partition } from "../rows/partitions.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { Watermarks } from "./watermarks.ts";

// Causal stability from watermarks: finds the entries that every owner has, without any owner's vector. Each watermark
// says up to when its writer had everything. What this node had before the earliest of those times had been written by
// then, so every owner has it. watermarks.ts explains watermarks, with an example.

/** How many earlier states of the vectors are kept. An owner that lags by more leaves decisions to the rounds of
 *  anti-entropy. */
const SNAPSHOTS_MAX = 40;

export interface StableVectorsOptions {
  readonly clock: Clock;
  readonly owners: Pick<ReplicaSet, "onChange">;
  readonly partitions: readonly Pick<Partition, "state" | "stable">[];
  readonly watermarks: Pick<Watermarks, "ofAllOwners">;
  /** The position of the last commit, by which changes are noticed. */
  readonly logPos: () => number;
}

interface Snapshot {
  readonly taken: Instant;
  readonly logPos: number;
  readonly vectors: readonly VersionVector[];
}

/** Keeps `Partition.stable` up to date. */
export class StableVectors {
  readonly #options: StableVectorsOptions;
  readonly #snapshots: Snapshot[] = [];
  /** By owner: its watermarks from before this time are ignored (monotonic ms). */
  readonly #sinceMs = new Map<NodeId, number>();

  constructor(options: StableVectorsOptions) {
    this.#options = options;
    options.owners.onChange(() => this.#clear());
  }

  /** To be called when an owner may have less than before, because its disk may have been rolled back. */
  forget(node: NodeId): void {
    this.#sinceMs.set(node, this.#options.clock.monotonicMs());
    this.#clear();
  }

  #clear(): void {
    for (const partition of this.#options.partitions) partition.stable = null;
  }

  /** To be called a few times in each heartbeat. */
  advance(): void {
    const now = instantOf(this.#options.clock);
    this.#takeSnapshot(now);
    const all = this.#options.watermarks.ofAllOwners();
    if (!all) return;
    let completeAgeMs = 0;
    let everywhereAgeMs = 0;
    for (const { node, made, lagMs } of all) {
      if (lagMs === null || made.monotonicMs < (this.#sinceMs.get(node) ?? Number.NEGATIVE_INFINITY)) return;
      this.#sinceMs.delete(node);
      completeAgeMs = Math.max(completeAgeMs, ageMs(made, now));
      everywhereAgeMs = Math.max(everywhereAgeMs, ageMs(made, now) + lagMs);
    }
    const at = this.#snapshots.findLastIndex(({ taken }) => leastAgeMs(taken, now) > everywhereAgeMs);
    const vectors = this.#snapshots[at]?.vectors;
    if (!vectors) return;
    this.#snapshots.splice(0, at);
    const completeMs = now.monotonicMs - completeAgeMs;
    for (const [id, partition] of this.#options.partitions.entries())
      partition.stable = { vector: vectors[id] as VersionVector, completeMs };
  }

  #takeSnapshot(now: Instant): void {
    const last = this.#snapshots.at(-1);
    const logPos = this.#options.logPos();
    // If the wall clock was set back, the last snapshot would look too recent by that amount.
    if (last?.logPos === logPos && last.taken.wallMs <= now.wallMs && this.#isSameAs(last)) return;
    this.#snapshots.push({
      taken: now,
      logPos,
      vectors: this.#options.partitions.map(({ state }) => state.vector.copy()),
    });
    if (this.#snapshots.length > SNAPSHOTS_MAX) this.#snapshots.shift();
  }

  /** A snapshot from a peer raises vectors without an entry in the log. */
  #isSameAs({ vectors }: Snapshot): boolean {
    return this.#options.partitions.every(({ state }, id) => vectors[id]?.reaches(state.vector));
  }
}

function leastAgeMs(then: Instant, now: Instant): number {
  return Math.min(now.monotonicMs - then.monotonicMs, now.wallMs - then.wallMs);
}

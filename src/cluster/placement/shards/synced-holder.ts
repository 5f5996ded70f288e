import type { VersionVector } from "../../../../crdt/index.ts";
import { holdersTag } from "../../../core/metadata/quorum-overlap.ts";
import type { NodeId } from "../../../kernel/ids.ts";
import type { Replica } from "../../../replica/replica.ts";
import type { Clock } from "../../../runtime/env/env.ts";

// Proves that this holder has caught up with a majority since its shard last lost a holder. The balancer gives up a
// holder only with such proofs. core/metadata/quorum-overlap.ts explains why.

/** The local state has the holders of the last proof under this name, so that a restart doesn't lose the proof. */
const SYNCED_NOTE = "shard.synced-among";

export class SyncedHolder {
  readonly #replica: Replica;
  /** The holders of the last proof. It stays valid while all of them are holders. */
  #among: readonly string[] | null;
  /** When this run last learned of a loss (monotonic ms). Null if that was before the last proof. */
  #lossMs: number | null = null;
  /** The first vectors that each other holder has shown since. They are fixed, so that writes can't delay the proof. */
  readonly #targets = new Map<NodeId, readonly VersionVector[]>();

  constructor(replica: Replica, clock: Pick<Clock, "monotonicMs">) {
    this.#replica = replica;
    this.#among = replica.remembered.get(SYNCED_NOTE)?.split(",") ?? null;
    let before = this.#holders;
    replica.owners.onChange(() => {
      if (!this.#areHolders(before)) {
        this.#lossMs = clock.monotonicMs();
        this.#targets.clear();
      }
      before = this.#holders;
    });
  }

  /** For this node's report. */
  get tag(): number | null {
    return this.#among && this.#lossMs === null ? holdersTag(this.#among) : null;
  }

  /** True if the proof waits for the other holders' vectors, because the shard has lost a holder. */
  get isAfterLoss(): boolean {
    return this.#lossMs !== null;
  }

  /** Renews the proof if the holders have changed. To be called periodically while this node is a complete holder. */
  async renew(): Promise<void> {
    const holders = this.#holders;
    const isValid = this.#lossMs === null && this.#among !== null && this.#areHolders(this.#among);
    if (isValid ? this.#among?.length === holders.length : !this.#hasCaughtUp()) return;
    const lossMs = this.#lossMs;
    if (!(await this.#replica.remember(SYNCED_NOTE, holders.join()))) return;
    this.#among = holders;
    if (this.#lossMs === lossMs) this.#lossMs = null;
  }

  get #holders(): NodeId[] {
    return this.#replica.owners.all.map(({ id }) => id);
  }

  #areHolders(nodes: readonly string[]): boolean {
    return nodes.every((node) => this.#replica.owners.regions.has(node as NodeId));
  }

  #hasCaughtUp(): boolean {
    const { all, others } = this.#replica.owners;
    const own = this.#replica.status().partitions.map(({ vector }) => vector);
    const reached = others.filter(({ id }) => {
      const target = this.#targetOf(id);
      return target !== null && reachesAll(own, target);
    });
    return 2 * (reached.length + 1) > all.length;
  }

  #targetOf(node: NodeId): readonly VersionVector[] | null {
    const shown = this.#replica.shownBy(node, this.#lossMs ?? Number.NEGATIVE_INFINITY);
    if (!shown) return null;
    const first = this.#targets.get(node);
    // If that holder's disk was rolled back since, what it first showed may no longer exist anywhere.
    const target = first && reachesAll(shown, first) ? first : shown.map((vector) => vector.copy());
    this.#targets.set(node, target);
    return target;
  }
}

function reachesAll(vectors: readonly VersionVector[], target: readonly VersionVector[]): boolean {
  return target.every((vector, partition) => vectors[partition]?.reaches(vector));
}

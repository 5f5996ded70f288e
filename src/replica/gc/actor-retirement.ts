import type { VersionVector } from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import { type ActorId, type NodeId, nodeOfActor, startOfActor } from "../../kernel/ids.ts";
import type { Partition } from "../rows/partitions.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import { type ActorDigest, actorDigestOf } from "../types/actor-digest.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { AgreedRuns, RetiredActors } from "../types/retired-actors.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Pruning of version vectors. Each restart adds an actor, so actors are retired once every owner has all their entries.

/** Runs of one node on which the cluster can agree: they began before `beforeMs`, are over, and every owner has all
 *  their entries. */
export interface RunsToEnd extends ActorDigest {
  readonly node: string;
  readonly beforeMs: number;
  readonly isAnew: boolean;
}

export interface ActorRetirementOptions {
  readonly node: NodeId;
  readonly partitions: readonly Partition[];
  readonly endedRuns: RetiredActors;
  readonly pipeline: Pick<Pipeline, "actor" | "alone" | "beginRunAfter" | "runs">;
  readonly owners: Pick<ReplicaSet, "regions">;
  /** All other owners. */
  readonly others: () => readonly Pick<OutboundPeer, "node" | "shownAtStart">[];
}

/** How many former members are remembered. Above this number, all of them are checked again. */
const FORMER_MAX = 1_024;

/** Finds runs that vectors no longer need to list. Each node declares that its own earlier runs are over, and any node
 *  can be asked to do so for a former member. Whether every owner has all their entries follows from the vectors that
 *  owners sent over their links since this process began, or from their watermarks. By then, every entry of such a run
 *  had reached some owner. So if all owners have the same entries, no further entries exist. */
export class ActorRetirement {
  readonly #options: ActorRetirementOptions;
  /** The current run, once there is nothing left to propose about the earlier runs. */
  #checkedRun: ActorId | null = null;
  /** By former member: the committed state at the time when there was nothing left to propose about it. */
  readonly #checkedFormer = new Map<string, AgreedRuns | undefined>();

  constructor(options: ActorRetirementOptions) {
    this.#options = options;
  }

  /** This node's runs before the present one. Null if there is nothing new to agree on. */
  async own(): Promise<RunsToEnd | null> {
    const { endedRuns, node, pipeline } = this.#options;
    const run = pipeline.actor;
    const agreed = endedRuns.agreedOf(node);
    // This disk was rolled back or emptied, and the clock went back too. New writes must not be mistaken for those of a
    // retired run.
    if (agreed && startOfActor(run) < agreed.beforeMs) pipeline.beginRunAfter(agreed.beforeMs);
    if (this.#checkedRun === run && (!agreed || endedRuns.isHeld(node))) return null;
    // A commit that is under way may be of a run that has just ended.
    return this.#isEverywhere(node, run) ? pipeline.alone(async () => this.#own()) : null;
  }

  #own(): RunsToEnd | null {
    const { node, pipeline, endedRuns } = this.#options;
    const run = pipeline.actor;
    if (!this.#isEverywhere(node, run)) return null;
    const agreed = endedRuns.agreedOf(node);
    // If there are more entries than were committed, the new proposal needs a later time.
    const brokenMs = agreed && !endedRuns.isHeld(node) ? agreed.beforeMs : 0;
    const latestMs = Math.max(this.#latestMs(node, run), brokenMs);
    if (latestMs >= startOfActor(run)) {
      pipeline.beginRunAfter(latestMs);
      return null;
    }
    const proposal = this.#proposalBefore(node, startOfActor(run));
    if (proposal === null) this.#checkedRun = run;
    return proposal;
  }

  /** Begins another run without a restart, which has the same effect on everything that names versions. For tests. */
  beginAnother(): void {
    this.#options.pipeline.beginRunAfter(startOfActor(this.#options.pipeline.actor));
  }

  /** All runs of a former member. Null if there is nothing new to agree on. */
  former(node: string): RunsToEnd | null {
    const { endedRuns } = this.#options;
    const agreed = endedRuns.agreedOf(node);
    const isChecked = this.#checkedFormer.has(node) && this.#checkedFormer.get(node) === agreed;
    if ((isChecked && (!agreed || endedRuns.isHeld(node))) || !this.#isEverywhere(node)) return null;
    const proposal = this.#proposalBefore(node, Math.max(this.#latestMs(node), agreed?.beforeMs ?? 0) + 1);
    if (proposal !== null) return proposal;
    if (this.#checkedFormer.size >= FORMER_MAX) this.#checkedFormer.clear();
    this.#checkedFormer.set(node, agreed);
    return null;
  }

  #proposalBefore(node: string, beforeMs: number): RunsToEnd | null {
    const agreed = this.#options.endedRuns.agreedOf(node);
    const vectors = this.#vectors();
    const sum = actorDigestOf(vectors, node, beforeMs);
    const isAnew = agreed !== undefined && actorDigestOf(vectors, node, agreed.beforeMs).sum !== agreed.sum;
    const isNews = agreed === undefined ? sum.entries > 0 : isAnew || sum.sum !== agreed.sum;
    return isNews ? { node, beforeMs, ...sum, isAnew } : null;
  }

  #vectors(): VersionVector[] {
    return this.#options.partitions.map(({ state }) => state.vector);
  }

  /** The start of the last run of `node` that wrote anything, ignoring the run `but`. */
  #latestMs(node: string, but?: ActorId): number {
    const { actors } = present(this.#options.partitions[0], "a replica has partitions");
    const hasWritten = (number: number): boolean =>
      actors.actorAt(number) !== but && this.#vectors().some((vector) => vector.seqAt(actors, number) > 0);
    const latest = actors.runsOf(node).findLast(hasWritten);
    return latest === undefined ? 0 : actors.startAt(latest);
  }

  /** Does every owner have the same entries of all runs of `node`? Ignores the run `but`, which is still active. */
  #isEverywhere(node: string, but: ActorId | null = null): boolean {
    const { owners, pipeline } = this.#options;
    const isOver = but === pipeline.actor || !owners.regions.has(node as NodeId);
    if (isOver && pipeline.runs.isPastAgreed()) return true;
    const isOfNode = ({ actor }: { readonly actor: ActorId }): boolean => actor !== but && nodeOfActor(actor) === node;
    return this.#options.others().every((other) => {
      if (other.shownAtStart === null) return false;
      return this.#options.partitions.every(({ state, acks }) => {
        const acked = acks.get(other.node);
        if (!acked) return false;
        return !state.vector.missingFrom(acked).some(isOfNode) && !acked.missingFrom(state.vector).some(isOfNode);
      });
    });
  }
}

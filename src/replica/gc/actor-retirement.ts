import type { VersionVector } from "../../../crdt/index.ts";
import { type ActorId, type NodeId, nodeOfActor, startOfActor } from "../../core/kernel/ids.ts";
import type { Partition } from "../rows/partitions.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import { type ActorDigest, actorDigestOf } from "../types/actor-digest.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { AgreedRuns, RetiredActors } from "../types/retired-actors.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Pruning of version vectors. Each restart adds an actor, so actors are retired once every owner has all their entries.

/** Runs of one node on which the cluster can agree: they began before `beforeMs`, are over, and every owner has all their entries. */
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

/** How many former members are remembered. Above this number all of them are looked at anew. */
const FORMER_MAX = 1_024;

/** Finds runs that vectors need not name any more. Whether runs are over is said by a node that knows: each node for its own earlier
 *  runs, and whichever node is asked to for a former member. Whether every owner has all their entries is seen from the vectors that
 *  owners showed over their links since this process began, or from their watermarks. By then, whatever such a run wrote had reached some owner. So if all owners
 *  have the same, nobody has more. */
export class ActorRetirement {
  readonly #o: ActorRetirementOptions;
  /** The present run, once there was nothing more to say about the runs before it. */
  #said: ActorId | null = null;
  /** By former member: what was agreed when there was nothing more to say about it. */
  readonly #saidOf = new Map<string, AgreedRuns | undefined>();

  constructor(options: ActorRetirementOptions) {
    this.#o = options;
  }

  /** This node's runs before the present one. Null if there is nothing new to agree on. */
  async own(): Promise<RunsToEnd | null> {
    const { endedRuns, node, pipeline } = this.#o;
    const run = pipeline.actor;
    const agreed = endedRuns.agreedOf(node);
    // This disk went back, or was emptied, and so did the clock: what is written from now on must not pass for what is over.
    if (agreed && startOfActor(run) < agreed.beforeMs) pipeline.beginRunAfter(agreed.beforeMs);
    if (this.#said === run && (!agreed || endedRuns.isHeld(node))) return null;
    // A commit that is under way may be of a run that has just ended.
    return this.#isEverywhere(node, run) ? pipeline.alone(async () => this.#own()) : null;
  }

  #own(): RunsToEnd | null {
    const { node, pipeline, endedRuns } = this.#o;
    const run = pipeline.actor;
    if (!this.#isEverywhere(node, run)) return null;
    const agreed = endedRuns.agreedOf(node);
    // Where there is more than was agreed, it takes a later time to say so.
    const brokenMs = agreed && !endedRuns.isHeld(node) ? agreed.beforeMs : 0;
    const latestMs = Math.max(this.#latestMs(node, run), brokenMs);
    if (latestMs >= startOfActor(run)) {
      pipeline.beginRunAfter(latestMs);
      return null;
    }
    const found = this.#before(node, startOfActor(run));
    if (found === null) this.#said = run;
    return found;
  }

  /** Begins another run without a restart, which has the same effect on everything that names versions. For tests. */
  beginAnother(): void {
    this.#o.pipeline.beginRunAfter(startOfActor(this.#o.pipeline.actor));
  }

  /** All runs of a former member. Null if there is nothing new to agree on. */
  former(node: string): RunsToEnd | null {
    const { endedRuns } = this.#o;
    const agreed = endedRuns.agreedOf(node);
    const isSaid = this.#saidOf.has(node) && this.#saidOf.get(node) === agreed;
    if ((isSaid && (!agreed || endedRuns.isHeld(node))) || !this.#isEverywhere(node)) return null;
    const found = this.#before(node, Math.max(this.#latestMs(node), agreed?.beforeMs ?? 0) + 1);
    if (found !== null) return found;
    if (this.#saidOf.size >= FORMER_MAX) this.#saidOf.clear();
    this.#saidOf.set(node, agreed);
    return null;
  }

  #before(node: string, beforeMs: number): RunsToEnd | null {
    const agreed = this.#o.endedRuns.agreedOf(node);
    const vectors = this.#vectors();
    const sum = actorDigestOf(vectors, node, beforeMs);
    const isAnew = agreed !== undefined && actorDigestOf(vectors, node, agreed.beforeMs).sum !== agreed.sum;
    const isNews = agreed === undefined ? sum.entries > 0 : isAnew || sum.sum !== agreed.sum;
    return isNews ? { node, beforeMs, ...sum, isAnew } : null;
  }

  #vectors(): VersionVector[] {
    return this.#o.partitions.map(({ state }) => state.vector);
  }

  /** When the last run of `node` began that wrote anything. The run `but` doesn't count. */
  #latestMs(node: string, but?: ActorId): number {
    let latestMs = 0;
    for (const { parts } of this.#vectors())
      for (const entries of [parts.settled, parts.recent])
        for (const actor of entries.keys())
          if (actor !== but && nodeOfActor(actor) === node) latestMs = Math.max(latestMs, startOfActor(actor));
    return latestMs;
  }

  /** Does every owner have the same entries of all runs of `node`? The run `but`, which goes on, doesn't count. */
  #isEverywhere(node: string, but: ActorId | null = null): boolean {
    const { owners, pipeline } = this.#o;
    const isOver = but === pipeline.actor || !owners.regions.has(node as NodeId);
    if (isOver && pipeline.runs.isPastAgreed()) return true;
    const isIts = ({ actor }: { readonly actor: ActorId }): boolean => actor !== but && nodeOfActor(actor) === node;
    return this.#o.others().every((other) => {
      if (other.shownAtStart === null) return false;
      return this.#o.partitions.every(({ state, acks }) => {
        const theirs = acks.get(other.node);
        if (!theirs) return false;
        return !state.vector.missingFrom(theirs).some(isIts) && !theirs.missingFrom(state.vector).some(isIts);
      });
    });
  }
}

import { formerSince, type Holders } from "../../../core/metadata/homes.ts";
import type { HeldShard } from "./held-shard.ts";

// Shard handoff: the conditions under which a holder may join and leave without losing an acknowledged write.

/** The next step that this node must take for a shard. */
export type HandoffStep =
  | { readonly kind: "nothing" }
  | { readonly kind: "waits"; readonly why: string }
  /** Report to the control plane that the folder of a new or restored shard exists. */
  | { readonly kind: "opened" }
  /** Report to the control plane that this node has joined the holders, can leave them, or has handed over its last writes. */
  | { readonly kind: "done"; readonly since: number }
  /** Let the holders fetch a snapshot from this node. The node rejoins as a holder if it can. */
  | { readonly kind: "return" }
  | { readonly kind: "erase" };

const waits = (why: string): HandoffStep => ({ kind: "waits", why });

/** Tracks this node's handoff of one shard. The node joins once it has caught up with more than half of the holders. It leaves once every
 *  other holder has all of its data, and one of them is ready. Before it erases the folder, it stops accepting writes and
 *  checks again that they have its data. */
export class Handoff {
  readonly held: HeldShard;
  /** The version vectors that the other holders must reach, and the step for which they were recorded. */
  #target: { readonly step: number | "left"; readonly vectors: ReturnType<HeldShard["replica"]["written"]> } | null =
    null;
  #hasBegunCheck = false;

  constructor(held: HeldShard) {
    this.held = held;
  }

  async nextStep(holders: Holders): Promise<HandoffStep> {
    const { role, replica, others, synced } = this.held;
    if (holders.awaitsRestore && this.held.isComplete) return { kind: "opened" };
    if (role === "left") return this.#afterLeaving(formerSince(holders, replica.node));
    const { change, unopened } = holders;
    if (!this.held.isReady || synced.isAfterLoss || role === "going") others.probeNow();
    if (role === "coming" && change) return this.#join(change.since);
    if (!this.held.isComplete) return this.#afterLoss();
    await synced.renew();
    if (unopened?.includes(replica.node)) return { kind: "opened" };
    if (role === "going" && change) return this.#leave(change.since);
    return this.held.isReady ? { kind: "nothing" } : waits("catching up with the other holders");
  }

  async #join(since: number): Promise<HandoffStep> {
    const { replica, chunks, others } = this.held;
    if (!replica.readiness.isCaughtUpWithMost()) return waits("copying from more than half of the holders");
    // A shard has no holder only if an operator has given up its data, by a forced removal or a restore without it.
    if (replica.owners.others.length > 0 && !others.isAnyReady) return waits("no holder is ready to be copied from");
    if (!this.#isIntact()) {
      // Only a holder that has all of this node's writes can repair it. A holder may have lost some, and doesn't pull from a joining node.
      others.handOver(replica.written());
      return waits("checking and repairing the data that it copied earlier");
    }
    if (!chunks.isCaughtUp()) return waits(chunks.figures()?.trouble ?? "copying the files of objects");
    return (await this.held.markComplete()) ? { kind: "done", since } : waits("the disk is full");
  }

  /** A holder whose folder was emptied becomes complete only by catching up with a ready holder. If the last ready one
   *  left before that, the shard would count as lost, although all of its data was handed over. */
  #leave(since: number): HandoffStep {
    const { replica, others } = this.held;
    const pendingStep = this.#handOver(since);
    if (pendingStep) return pendingStep;
    if (replica.owners.others.length > 0 && !others.isAnyReady) return waits("no other holder is ready to take over");
    return { kind: "done", since };
  }

  /** A crash may have damaged data that an earlier run copied. Check it now: once this node has joined, the holder that could repair the
   *  data may leave. */
  #isIntact(): boolean {
    const { replica, folderExisted } = this.held;
    if (folderExisted) {
      const check = (this.#hasBegunCheck && replica.repairProgress()) || replica.repair();
      const isComplete = check.partitionsDone === check.partitionsTotal;
      this.#hasBegunCheck = isComplete || check.state === "running";
      if (!isComplete) return false;
    }
    return replica.status().partitions.every(({ damagedLeaves }) => damagedLeaves === 0);
  }

  /** The holder table lists this node, but its folder is new, so the disk was wiped. Records that aren't copied yet would look deleted. */
  async #afterLoss(): Promise<HandoffStep> {
    const { replica, others } = this.held;
    if (others.isAnyReady && replica.readiness.isCaughtUp()) await this.held.markComplete();
    this.held.checkLoss();
    if (this.held.isLost) return waits("no holder has its data");
    return waits("copying the shard again, because its folder was emptied");
  }

  /** Returns null once the other holders have all the data that this replica had when the step began. */
  #handOver(step: number | "left"): HandoffStep | null {
    const { replica, others } = this.held;
    if (this.#target?.step !== step) {
      if (this.held.isComplete && !this.#hasHandedOverShares())
        return waits("handing over its shares of bounded counters");
      if (step === "left") {
        if (this.held.busy > 0) return waits("answering its last requests");
        this.held.freeze();
        if (!replica.isIdle) return waits("committing its last writes");
      }
      this.#target = { step, vectors: replica.written() };
    }
    if (!others.haveAll(this.#target.vectors)) return waits("handing over the writes that other holders are missing");
    // Hand over records before chunks: a holder may delete a chunk that none of its records refers to.
    return this.held.chunks.isHandedOver(this.#target) ? null : waits("handing over the files of objects");
  }

  #hasHandedOverShares(): boolean {
    const { replica } = this.held;
    return replica.owners.notServing !== null || replica.hasHandedOn();
  }

  /** A holder that the balancer replaced may return with acknowledged writes that no other node has. If those writes
   *  are no longer in its log, the holders must fetch a snapshot from it.
   *  @param since set while the holder table lists this node as a former holder */
  #afterLeaving(since: number | undefined): HandoffStep {
    const pendingStep = this.#handOver("left");
    if (pendingStep) return this.held.others.needSnapshot ? { kind: "return" } : pendingStep;
    return since === undefined ? { kind: "erase" } : { kind: "done", since };
  }
}

import type { Holders } from "../../../core/metadata/homes.ts";
import type { HeldShard } from "./held-shard.ts";

// Shard handoff: the conditions under which a holder may join and leave without losing an acknowledged write.

/** What is due for a shard at this node. */
export type HandoffStep =
  | { readonly kind: "nothing" }
  | { readonly kind: "waits"; readonly why: string }
  /** Tell the cluster that the folder of a new or restored shard is there. */
  | { readonly kind: "opened" }
  /** Tell the cluster that this node has come, or can go. */
  | { readonly kind: "done"; readonly since: number }
  /** Let the holders copy rows from this node: as a holder again, if it can become one. */
  | { readonly kind: "return" }
  | { readonly kind: "erase" };

const waits = (why: string): HandoffStep => ({ kind: "waits", why });

/** One node's time as a holder of one shard. The node comes when it has what more than half of the holders have. It goes when each other
 *  holder has all that it has. It erases its folder only after the same was found again, once nothing can be written here any more. */
export class Handoff {
  readonly held: HeldShard;
  /** What the other holders must have, and for which step. */
  #mark: { readonly step: number | "left"; readonly vectors: ReturnType<HeldShard["replica"]["written"]> } | null =
    null;
  #hasBegunCheck = false;

  constructor(held: HeldShard) {
    this.held = held;
  }

  async look(holders: Holders): Promise<HandoffStep> {
    const { role, replica, others } = this.held;
    if (holders.awaitsRestore && this.held.isWhole) return { kind: "opened" };
    if (role === "left") return this.#afterLeaving();
    const { change, unopened } = holders;
    if (!this.held.isReady) others.hurry();
    if (role === "coming" && change) return this.#come(change.since);
    if (!this.held.isWhole) return this.#afterLoss();
    if (unopened?.includes(replica.node)) return { kind: "opened" };
    if (role === "going" && change) return this.#handOver(change.since) ?? { kind: "done", since: change.since };
    return this.held.isReady ? { kind: "nothing" } : waits("catching up with the other holders");
  }

  async #come(since: number): Promise<HandoffStep> {
    const { replica, chunks } = this.held;
    if (!replica.readiness.isCaughtUpWithMost()) return waits("copying from more than half of the holders");
    if (!this.#isSound()) return waits("checking and healing what it had copied before");
    if (!chunks.isCaughtUp()) return waits(chunks.figures()?.trouble ?? "copying the files of objects");
    return (await this.held.noteWhole()) ? { kind: "done", since } : waits("the disk is full");
  }

  /** A crash may have damaged what an earlier run has copied. Once this node has come, the holder that could heal it may go. */
  #isSound(): boolean {
    const { replica, wasThere } = this.held;
    if (wasThere) {
      const check = (this.#hasBegunCheck && replica.repairProgress()) || replica.repair();
      const isThrough = check.partitionsDone === check.partitionsTotal;
      this.#hasBegunCheck = isThrough || check.state === "running";
      if (!isThrough) return false;
    }
    return replica.status().partitions.every(({ damagedLeaves }) => damagedLeaves === 0);
  }

  /** The table names this node, and its folder is new: the disk was emptied. Records that are not copied yet would look deleted. */
  async #afterLoss(): Promise<HandoffStep> {
    const { owners, readiness } = this.held.replica;
    if (owners.others.length === 0 || readiness.isCaughtUp()) await this.held.noteWhole();
    return waits("copying the shard again, because its folder was emptied");
  }

  /** Null once the other holders have all that was here when this step began. */
  #handOver(step: number | "left"): HandoffStep | null {
    const { replica, others } = this.held;
    if (this.#mark?.step !== step) {
      if (this.held.isWhole && !this.#hasHandedOn())
        return waits("others take over its shares of counters with bounds");
      if (step === "left") {
        if (this.held.busy > 0) return waits("answering its last requests");
        this.held.seal();
        if (!replica.isIdle) return waits("committing its last writes");
      }
      this.#mark = { step, vectors: replica.written() };
    }
    if (!others.haveAll(this.#mark.vectors)) return waits("handing over what other holders lack");
    // Records go first: a holder may delete a chunk that none of its records names.
    return this.held.chunks.isHandedOver(this.#mark) ? null : waits("handing over the files of objects");
  }

  #hasHandedOn(): boolean {
    const { replica } = this.held;
    return replica.owners.notServing !== null || replica.hasHandedOn();
  }

  /** A holder that was given up may come back with acknowledged writes that no other node has. If its log no longer has them, the
   *  holders must copy its rows. */
  #afterLeaving(): HandoffStep {
    const due = this.#handOver("left");
    return due && this.held.others.needCopy ? { kind: "return" } : (due ?? { kind: "erase" });
  }
}

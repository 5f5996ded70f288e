import type { Result } from "../../core/metadata/apply.ts";
import type { Member } from "../../core/metadata/schemas.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Replica } from "../../replica/replica.ts";
import type { Env } from "../../runtime/env/env.ts";
import { OutcomeUnknown } from "../raft-driver/refusal.ts";
import type { CommandRequest } from "./api.ts";

// The life cycle of this node as a member, from joining to decommissioning.

/** Progress of this node's replica. */
export interface ReplicaProgress {
  /** True once this node has everything that the reachable owners had at the start; false while none was reached. */
  isCaughtUp(): boolean;
  /** True once other nodes hold this node's shares of counters with bounds, or no node accepts them. The first call begins the
   *  handover. Keep calling until the node leaves. */
  hasHandedOn(): boolean;
  /** The position of what has been written here so far. Clients that don't check readiness keep writing. */
  written(): ReplicaPosition;
  /** True once more than half of the other owners, and all reachable ones, have everything that was here at that
   *  position, whoever wrote it. */
  isHandedOver(upTo: ReplicaPosition): boolean;
}

/** A position in the replica's writes. It is opaque to the control plane. */
export type ReplicaPosition = Parameters<Replica["isHandedOver"]>[0];

export interface MemberLifecycleOptions {
  readonly self: string;
  readonly env: Env;
  readonly replica: ReplicaProgress;
  /** True if some owner has said that its replica is complete. */
  readonly hasCompleteSource: () => boolean;
  /** True while this node has a shard's folder, or the placement table assigns it a shard. */
  readonly hasShards: () => boolean;
  /** The files of this node's objects. Keep calling with the same position. */
  readonly chunks?: { isHandedOver(position: ReplicaPosition): boolean } | undefined;
  readonly state: () => ControlState | null;
  /** True if the cluster has committed the instance of this node's Raft log, or if the node doesn't wait for that. */
  readonly isSettled: () => boolean;
  readonly propose: (proposal: CommandRequest, timeoutMs: number) => Promise<Result>;
  /** True while the Raft group has a leader and still includes this node. */
  readonly isNeeded: () => boolean;
  /** True once a member of the Raft group says that the group has removed this node. Rejects with RaftRefusal or
   *  OutcomeUnknown. */
  readonly isLetGo: (timeoutMs: number) => Promise<boolean>;
  /** Called once, when this node is no longer a member. */
  readonly onGone: (why: string) => void;
}

const PROPOSE_TIMEOUT_MS = 3_000;
/** Shortest time between drain and leave: load balancers must notice that this node isn't ready before it leaves. */
export const DRAIN_MS_MIN = 5_000;
const RETRY_MS = 5_000;
/** If the node has known no leader for this long (longer than elections take), the group has removed it. */
const FREE_MS = 3_000;
/** Longest time that the node waits to be removed: the group may have lost its quorum. */
const NEEDED_MS_MAX = 15_000;

/** The steps of joining and leaving that a member takes by itself: it becomes an owner once it has caught up with a complete
 *  replica, and leaves once other nodes have all its writes. */
export class MemberLifecycle {
  readonly #options: MemberLifecycleOptions;
  #drainingSinceMs: number | null = null;
  #toHandOver: ReplicaPosition | undefined;
  #notBeforeMs = 0;
  #wasMember = false;
  #isGone = false;
  /** When this node first saw that it is no longer a member, and when the group last needed it. */
  #gone: { readonly sinceMs: number; neededMs: number } | null = null;
  /** What a draining or joining node waits for; otherwise null. */
  why: string | null = null;

  constructor(options: MemberLifecycleOptions) {
    this.#options = options;
  }

  async tick(): Promise<void> {
    const { self, state, env } = this.#options;
    const current = state();
    const me = current?.members.get(self);
    if (!me) {
      if (current) this.#checkRemoved(current);
      return;
    }
    this.#wasMember = true;
    const nowMs = env.clock.monotonicMs();
    this.#drainingSinceMs = me.state === "draining" ? (this.#drainingSinceMs ?? nowMs) : null;
    if (me.state !== "draining") this.#toHandOver = undefined;
    if (me.state === "joining") await this.#activate();
    else if (this.#drainingSinceMs !== null)
      await this.#leave(current?.cluster.name ?? "", me, nowMs - this.#drainingSinceMs);
    else this.why = null;
  }

  /** Ignores states that are older than this node's join: they don't list it either. */
  #checkRemoved({ cluster, removed }: ControlState): void {
    if (!this.#wasMember || this.#isGone || this.#isStillNeeded()) return;
    this.#isGone = true;
    const removal = removed.ids.get(this.#options.self);
    this.#options.onGone(
      `${this.#options.self} is no member of ${cluster.name} any more${removal ? ` (${removal.how}, by ${removal.by})` : ""}`,
    );
  }

  /** A group of two voters can't remove one of them without its vote. */
  #isStillNeeded(): boolean {
    const nowMs = this.#options.env.clock.monotonicMs();
    this.#gone ??= { sinceMs: nowMs, neededMs: nowMs };
    if (this.#options.isNeeded()) this.#gone.neededMs = nowMs;
    this.why = "waiting to be removed from the Raft group";
    return nowMs - this.#gone.neededMs < FREE_MS && nowMs - this.#gone.sinceMs < NEEDED_MS_MAX;
  }

  async #activate(): Promise<void> {
    const { self, replica, hasCompleteSource, isSettled } = this.#options;
    if (!replica.isCaughtUp()) this.why = "copying the data before it owns any";
    else if (!hasCompleteSource()) this.why = "waiting for an owner that has all data: see `starling health`";
    else if (!isSettled()) this.why = "its membership is not committed yet";
    else await this.#propose({ kind: "activate", member: self, by: self, reason: "it has caught up", ifVersion: null });
  }

  /** Leaves only after the group no longer depends on this node's vote. Otherwise the group might lose its quorum, because no node
   *  calls a former member. */
  async #leave(cluster: string, { role }: Readonly<Member>, drainingMs: number): Promise<void> {
    const { self, replica } = this.#options;
    const isDrainNoticed = drainingMs >= DRAIN_MS_MIN;
    if (isDrainNoticed && !this.#options.hasShards() && replica.hasHandedOn()) this.#toHandOver ??= replica.written();
    // Writes after that position are handed over once the node has left and accepts no more.
    if (!isDrainNoticed) this.why = "giving load balancers time to notice that it isn't ready";
    else if (this.#options.hasShards())
      this.why = "other nodes have to take its shards: see `starling rebalance status`";
    else if (this.#toHandOver === undefined) this.why = "handing over its shares of counters with bounds";
    else if (!replica.isHandedOver(this.#toHandOver)) this.why = "handing over the writes that other nodes are missing";
    else if (this.#options.chunks?.isHandedOver(this.#toHandOver) === false)
      this.why = "handing over the files of objects";
    else if (role !== "none") this.why = "autopilot has to choose who takes its place in the Raft group";
    else if (!(await this.#isRemovedFromGroup())) this.why = "waiting to be removed from the Raft group";
    else await this.#propose({ kind: "leave", member: self, cluster, by: self, reason: "it drained", ifVersion: null });
  }

  async #isRemovedFromGroup(): Promise<boolean> {
    try {
      return await this.#options.isLetGo(PROPOSE_TIMEOUT_MS);
    } catch (error) {
      if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
      return false; // unknown for now: the next tick retries
    }
  }

  async #propose(proposal: CommandRequest): Promise<void> {
    const { env, propose } = this.#options;
    const nowMs = env.clock.monotonicMs();
    if (nowMs < this.#notBeforeMs) return;
    this.#notBeforeMs = nowMs + RETRY_MS;
    try {
      const result = await propose(proposal, PROPOSE_TIMEOUT_MS);
      this.why = result.ok ? null : result.message;
    } catch (error) {
      // RaftRefusal is an InputError too. A refused proposal never stops the node.
      if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
      this.why = error.message;
      this.#notBeforeMs = 0;
    }
  }
}

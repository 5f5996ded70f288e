import { InputError } from "../../core/kernel/assert.ts";
import type { Result } from "../../core/metadata/apply.ts";
import type { Member } from "../../core/metadata/schemas.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import type { Replica } from "../../replica/replica.ts";
import type { Env } from "../../runtime/env/env.ts";
import { OutcomeUnknown } from "../raft-driver/refusal.ts";
import type { CommandRequest } from "./api.ts";

// The life cycle of this node as a member, from joining to decommissioning.

/** Progress of this node's copy of the data. */
export interface CopyProgress {
  /** True once this node has everything that the reachable owners had at the start; false while none was reached. */
  isCaughtUp(): boolean;
  /** True once other nodes hold this node's shares of counters with bounds, or nobody takes them. The first call begins to hand them
   *  on. Keep calling until the node goes. */
  hasHandedOn(): boolean;
  /** Marks what is written here so far. Clients that don't check readiness go on writing. */
  written(): CopyMark;
  /** True once more than half of the other owners, and all reachable ones, have everything that was here at that mark, whoever
   *  wrote it. */
  isHandedOver(upTo: CopyMark): boolean;
}

/** A mark whose meaning only its maker knows. */
export type CopyMark = Parameters<Replica["isHandedOver"]>[0];

export interface MemberLifecycleOptions {
  readonly self: string;
  readonly env: Env;
  readonly copy: CopyProgress;
  /** True while this node has a folder of a shard, or the table gives it one. */
  readonly hasShards: () => boolean;
  /** The files of this node's objects. Keep asking with the same mark. */
  readonly chunks?: { isHandedOver(mark: CopyMark): boolean } | undefined;
  readonly state: () => ControlState | null;
  /** True if the cluster has agreed on this node's log, or if the node doesn't wait for that. */
  readonly isSettled: () => boolean;
  readonly propose: (wish: CommandRequest, timeoutMs: number) => Promise<Result>;
  /** True while the Raft group has a leader and still includes this node. */
  readonly isNeeded: () => boolean;
  /** True once a member of the Raft group says that the group has removed this node. Rejects with RaftRefusal or
   *  OutcomeUnknown. */
  readonly isLetGo: (timeoutMs: number) => Promise<boolean>;
  /** Called once, when this node is no longer a member. */
  readonly onGone: (why: string) => void;
}

const PROPOSE_TIMEOUT_MS = 3_000;
/** Shortest time between drain and leave: balancers must see that this node isn't ready before it goes. */
const DRAIN_MS_MIN = 5_000;
const RETRY_MS = 5_000;
/** If the node has known no leader for this long (longer than elections take), the group has removed it. */
const FREE_MS = 3_000;
/** Longest time that the node waits to be removed: the group may have lost its quorum. */
const NEEDED_MS_MAX = 15_000;

/** The steps of joining and leaving that a member takes by itself: it becomes an owner once it has caught up, and leaves once
 *  others have what was written here. */
export class MemberLifecycle {
  readonly #o: MemberLifecycleOptions;
  #drainingSinceMs: number | null = null;
  #toHandOver: CopyMark | undefined;
  #notBeforeMs = 0;
  #wasMember = false;
  #isGone = false;
  /** When this node first saw that it is no longer a member, and when the group last needed it. */
  #gone: { readonly sinceMs: number; neededMs: number } | null = null;
  /** What a draining or joining node waits for; otherwise null. */
  why: string | null = null;

  constructor(options: MemberLifecycleOptions) {
    this.#o = options;
  }

  async look(): Promise<void> {
    const { self, state, env } = this.#o;
    const known = state();
    const me = known?.members.get(self);
    if (!me) {
      if (known) this.#mayBeGone(known);
      return;
    }
    this.#wasMember = true;
    const nowMs = env.clock.monotonicMs();
    this.#drainingSinceMs = me.state === "draining" ? (this.#drainingSinceMs ?? nowMs) : null;
    if (me.state !== "draining") this.#toHandOver = undefined;
    if (me.state === "joining") await this.#arrive();
    else if (this.#drainingSinceMs !== null)
      await this.#depart(known?.cluster.name ?? "", me, nowMs - this.#drainingSinceMs);
    else this.why = null;
  }

  /** Ignores states that are older than this node's join: they don't list it either. */
  #mayBeGone({ cluster, removed }: ControlState): void {
    if (!this.#wasMember || this.#isGone || this.#isStillNeeded()) return;
    this.#isGone = true;
    const how = removed.ids.get(this.#o.self);
    this.#o.onGone(
      `${this.#o.self} is no member of ${cluster.name} any more${how ? ` (${how.how}, by ${how.by})` : ""}`,
    );
  }

  /** A group of two voters can't remove one of them without its vote. */
  #isStillNeeded(): boolean {
    const nowMs = this.#o.env.clock.monotonicMs();
    this.#gone ??= { sinceMs: nowMs, neededMs: nowMs };
    if (this.#o.isNeeded()) this.#gone.neededMs = nowMs;
    this.why = "the Raft group has to let go of it";
    return nowMs - this.#gone.neededMs < FREE_MS && nowMs - this.#gone.sinceMs < NEEDED_MS_MAX;
  }

  async #arrive(): Promise<void> {
    const { self, copy, isSettled } = this.#o;
    if (!copy.isCaughtUp()) this.why = "copying the data before it owns any";
    else if (!isSettled()) this.why = "its part in the cluster is not agreed yet";
    else await this.#propose({ kind: "activate", member: self, by: self, reason: "it has caught up", ifVersion: null });
  }

  /** Leaves only after the group no longer counts on this node's vote. Otherwise the group might lose its quorum, because nobody
   *  asks a node that is no longer a member. */
  async #depart(cluster: string, { role }: Readonly<Member>, forMs: number): Promise<void> {
    const { self, copy } = this.#o;
    const isSeen = forMs >= DRAIN_MS_MIN;
    if (isSeen && !this.#o.hasShards() && copy.hasHandedOn()) this.#toHandOver ??= copy.written();
    // What is written after that is handed over when it has left, and takes no more.
    if (!isSeen) this.why = "balancers are to see that it isn't ready";
    else if (this.#o.hasShards()) this.why = "other nodes have to take its shards: see `starling rebalance status`";
    else if (this.#toHandOver === undefined) this.why = "others take over what it holds of counters with bounds";
    else if (!copy.isHandedOver(this.#toHandOver)) this.why = "handing over what others lack";
    else if (this.#o.chunks?.isHandedOver(this.#toHandOver) === false) this.why = "handing over the files of objects";
    else if (role !== "none") this.why = "autopilot has to choose who takes its place in the Raft group";
    else if (!(await this.#isLetGo())) this.why = "the Raft group has to let go of it";
    else await this.#propose({ kind: "leave", member: self, cluster, by: self, reason: "it drained", ifVersion: null });
  }

  async #isLetGo(): Promise<boolean> {
    try {
      return await this.#o.isLetGo(PROPOSE_TIMEOUT_MS);
    } catch (error) {
      if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
      return false; // nobody can say: the next look asks again
    }
  }

  async #propose(wish: CommandRequest): Promise<void> {
    const { env, propose } = this.#o;
    const nowMs = env.clock.monotonicMs();
    if (nowMs < this.#notBeforeMs) return;
    this.#notBeforeMs = nowMs + RETRY_MS;
    try {
      const result = await propose(wish, PROPOSE_TIMEOUT_MS);
      this.why = result.ok ? null : result.message;
    } catch (error) {
      // RaftRefusal is one, too: nothing that was refused stops a node.
      if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
      this.why = error.message;
      this.#notBeforeMs = 0;
    }
  }
}

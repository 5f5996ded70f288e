import type { NodeId } from "../../kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Partition } from "../rows/partitions.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { LocalState } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { Ready } from "../types/status.ts";
import { CatchUpProgress } from "./catch-up-progress.ts";
import { CatchUpTarget } from "./catch-up-target.ts";
import { NewOwnerBarrier } from "./new-owner-barrier.ts";
import type { SnapshotBarrier } from "./snapshot-barrier.ts";

// The readiness check of a replica, which keeps a restarted node from serving stale reads. Its catch-up target is
// fixed, so that a node becomes ready although writes never stop.

/** Nodes that start together come up within this time, and such a peer may have more than this node. A peer that comes
 *  up later does so because a network partition heals, and both sides keep serving. */
const STARTING_MS = 60_000;
/** After this many failed dials, or after DOWN_MS, a peer counts as down, and this node stops waiting for it. */
const DIALS_UNTIL_DOWN = 3;
const DOWN_MS = 3_000;
/** The same for a peer that gossip reports as alive: on busy machines its link comes up late. */
const DOWN_THOUGH_ALIVE_MS = 15_000;
/** After this time without snapshot progress, stale data is better than none, provided that no other node is ready. */
const MAX_WAIT_MS = 10 * 60_000;
/** The local state has a flag of this name while a replica that started empty is incomplete. Stored names call a
 *  snapshot a "copy". */
const PARTIAL_NOTE = "copy.partial";

const READY: Ready = { ready: true };

/** What gossip and health reports say about other nodes. */
export interface PeerReports {
  /** Does gossip report this node as alive? */
  isAlive(node: NodeId): boolean;
  /** Has another node said lately that it is ready? */
  isOtherReady(): boolean;
  /** Has this node said that it is ready, since it was linked? */
  isReady(node: NodeId): boolean;
  /** Has this node reported that it refuses writes for lack of disk space? */
  isDiskFull?(node: NodeId): boolean;
}

export interface ReadinessOptions {
  readonly env: Env;
  /** The nearest first. */
  readonly peers: () => readonly OutboundPeer[];
  readonly partitions: readonly Partition[];
  readonly owners: ReplicaSet;
  readonly localState: LocalState;
  /** Has this peer opened a link on which it pushes? */
  readonly isPushedBy: (node: NodeId) => boolean;
  /** When snapshot data last arrived (monotonic ms); null if none did. */
  readonly snapshotAtMs: () => number | null;
  readonly snapshotBarrier: SnapshotBarrier;
}

/** Decides whether this replica is as current as its peers. After a start it may be days old. So it serves no reads,
 *  and reports that to load balancers, until it has caught up with every reachable peer. A node that started empty
 *  while others had data is not ready until it has been complete once, because it would report existing records as
 *  absent. */
export class Readiness {
  readonly peers: () => readonly OutboundPeer[];
  peerReports: PeerReports = { isAlive: () => false, isOtherReady: () => false, isReady: () => true };
  /** True until this node has compared its clock after its start: it might hide records that have not expired. */
  isClockUnchecked: () => boolean = () => false;
  /** True while a follower may be missing what a move has written. */
  isBehindMove: () => boolean = () => false;
  readonly #options: ReadinessOptions;
  readonly #env: Env;
  readonly #caughtUpWith = new Set<NodeId>();
  /** By peer: what this node must have to be caught up with that peer. */
  readonly #goals = new Map<NodeId, { readonly target: CatchUpTarget; readonly isLast: boolean }>();
  readonly newOwnerBarrier: NewOwnerBarrier;
  readonly progress: CatchUpProgress;
  readonly #downSinceMs = new Map<NodeId, number>();
  /** True if this node had nothing when it started. */
  readonly #wasEmpty: boolean;
  #isPartial: boolean;
  #startedMs: number;
  #isSettled = false;

  constructor(options: ReadinessOptions) {
    const { env, peers, partitions, localState, owners, isPushedBy } = options;
    this.#options = options;
    this.#env = env;
    this.peers = peers;
    this.#wasEmpty = partitions.every(({ state }) => state.vector.size === 0);
    // The cluster state doesn't say whether a follower is still joining.
    this.#isPartial = (localState.remembered.get(PARTIAL_NOTE) ?? (owners.isFollower ? "yes" : "no")) === "yes";
    this.#startedMs = env.clock.monotonicMs();
    this.progress = new CatchUpProgress(env, partitions);
    this.newOwnerBarrier = new NewOwnerBarrier({ env, owners, peers, isPushedBy, onArrival: () => this.#reset() });
  }

  start(): void {
    this.#startedMs = this.#env.clock.monotonicMs();
  }

  #reset(): void {
    this.noteIfComplete();
    this.#caughtUpWith.clear();
    this.#goals.clear();
    this.#isSettled = false;
  }

  /** Forgets that this node has caught up with a peer, so that it must catch up with what the peer has reported last. */
  forget(node: NodeId): void {
    this.#caughtUpWith.delete(node);
    this.#goals.delete(node);
  }

  /** To be called when a peer has reported its vectors, before anything is requested from it. */
  linked(node: NodeId): void {
    this.#goals.get(node)?.target.shownAnew();
    this.#options.snapshotBarrier.linked();
    if (!this.#wasEmpty || this.#isPartial || this.#isSettled) return;
    if (this.peers().some(({ shownAtStart }) => shownAtStart?.some(({ size }) => size > 0))) this.#notePartial(true);
  }

  /** To be called after a commit. Goals are checked then, and not only when somebody asks. */
  committed(): void {
    if (this.#goals.size > 0) for (const peer of this.peers()) this.#isCaughtUpWith(peer);
    this.#options.snapshotBarrier.isOpen();
    this.noteIfComplete();
  }

  /** Records for the next start that the replica is complete, as soon as it is. */
  noteIfComplete(): void {
    if (this.#isPartial && this.#isComplete()) this.#notePartial(false);
  }

  #notePartial(isPartial: boolean): void {
    this.#isPartial = isPartial;
    // A disk without space for this flag has no space for data either.
    void this.#options.localState.remember(PARTIAL_NOTE, isPartial ? "yes" : "no").catch(() => false);
  }

  /** @param together true if several records are to be read that belong together */
  check(together = false): Ready {
    const own = this.#check();
    if (own.ready && this.isClockUnchecked()) return { ready: false, warning: "comparing its clock with the others" };
    if (own.ready && this.isBehindMove()) return { ready: false, warning: "catching up with a change of homes" };
    const warning = own.ready && together ? this.#options.snapshotBarrier.whyClosed() : null;
    return warning === null ? own : { ready: false, warning };
  }

  #check(): Ready {
    const { notServing } = this.#options.owners;
    if (notServing !== null) return { ready: false, warning: notServing };
    this.noteIfComplete();
    if (this.#isPartial) return { ready: false, warning: this.#whyPartial() };
    if (this.#isSettled) return READY;
    const peers = this.peers();
    const names = peers.filter((peer) => this.#isWaitedFor(peer)).map(({ node }) => node);
    const nowMs = this.#env.clock.monotonicMs();
    const sinceMs = nowMs - this.#startedMs;
    if (names.length === 0) {
      this.#isSettled = sinceMs >= STARTING_MS || peers.every(({ node }) => this.#caughtUpWith.has(node));
      return READY;
    }
    const whom = names.sort().join(", ");
    const stuckMs = nowMs - Math.max(this.#startedMs, this.#options.snapshotAtMs() ?? 0);
    if (stuckMs > MAX_WAIT_MS && !this.peerReports.isOtherReady())
      return { ready: true, warning: `not caught up with ${whom} after 10 minutes, and no other node is ready` };
    return { ready: false, warning: `catching up with ${whom}` };
  }

  /** A node that is the only owner left has all that there is. */
  #isComplete(): boolean {
    return (this.peers().length === 0 && !this.#options.owners.isFollower) || this.isCaughtUp();
  }

  #whyPartial(): string {
    const pending = this.peers().filter(({ node }) => !this.#caughtUpWith.has(node));
    const whom = pending.map(({ node }) => node).sort();
    return pending.some(({ isUp }) => isUp)
      ? `catching up with ${whom.join(", ")}`
      : `this node never had all data, and can't reach ${whom.join(", ")}`;
  }

  /** For a node that doesn't own anything yet: has it caught up with every reachable owner, and with at least one? If
   *  some owners are unreachable, the reachable ones may still be fetching snapshots too, and have only part of the
   *  data. Then one of them must be ready. */
  isCaughtUp(): boolean {
    const peers = this.peers();
    if (peers.some((peer) => this.#isWaitedFor(peer))) return false;
    const caughtUp = peers.filter(({ node }) => this.#caughtUpWith.has(node));
    return caughtUp.length === peers.length
      ? caughtUp.length > 0
      : caughtUp.some(({ node }) => this.peerReports.isReady(node));
  }

  /** For a node that is to hold a shard: a write at `quorum` is on more than half of the holders, so this node needs
   *  what more than half of them have. */
  isCaughtUpWithMost(): boolean {
    const peers = this.peers();
    if (peers.length === 0) return true;
    return this.isCaughtUp() && 2 * peers.filter(({ node }) => this.#caughtUpWith.has(node)).length > peers.length;
  }

  reachablePeers(): number {
    return this.peers().filter((peer) => !this.#isDown(peer)).length;
  }

  #isWaitedFor(peer: OutboundPeer): boolean {
    return !this.#isCaughtUpWith(peer) && !this.#isDown(peer) && !this.#isNoSource(peer.node);
  }

  /** A follower that has never been complete learns nothing from an owner that isn't ready: that owner may have lost its store (I17). */
  #isNoSource(node: NodeId): boolean {
    return this.#isPartial && this.#options.owners.isFollower && !this.peerReports.isReady(node);
  }

  #isCaughtUpWith(peer: OutboundPeer): boolean {
    const { node, shownAtStart } = peer;
    if (this.#caughtUpWith.has(node)) return true;
    if (shownAtStart === null || this.#isNoSource(node) || !this.newOwnerBarrier.hasShownAll(peer)) return false;
    const goalNow = (): CatchUpTarget => new CatchUpTarget(node, this.#options.partitions);
    let next = this.#goals.get(node) ?? { target: goalNow(), isLast: false };
    while (next.target.isReached()) {
      if (next.isLast) {
        this.#caughtUpWith.add(node);
        this.#goals.delete(node);
        return true;
      }
      // The first target may be old by now: other nodes kept writing while snapshots arrived.
      next = { target: goalNow(), isLast: true };
    }
    this.#goals.set(node, next);
    return false;
  }

  #isDown({ node, isUp, shownAtStart, failedDials }: OutboundPeer): boolean {
    if (isUp) {
      this.#downSinceMs.delete(node);
      return false;
    }
    const nowMs = this.#env.clock.monotonicMs();
    const sinceMs = this.#downSinceMs.get(node) ?? (shownAtStart === null ? this.#startedMs : nowMs);
    this.#downSinceMs.set(node, sinceMs);
    if (this.peerReports.isAlive(node)) return nowMs - sinceMs >= DOWN_THOUGH_ALIVE_MS;
    return nowMs - sinceMs >= DOWN_MS || (shownAtStart === null && failedDials >= DIALS_UNTIL_DOWN);
  }
}

import type { NodeId, Region } from "../../kernel/ids.ts";
import type { Clock } from "../../runtime/env/env.ts";
import { isFullMesh } from "../relay/topology.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Chooses which peers get a round of anti-entropy. In a large cluster, watermarks prove that nothing is missing, so a
// node compares with only one peer in each interval, alternating between a node of its region and any node.

/** When the writes have ended, each node compares with all peers. The more peers there are, the longer a pause must be
 *  to count as that end. Otherwise each lull costs a round for each pair of nodes, and on busy machines these rounds
 *  cause the next lull. */
const PEERS_PER_QUIET_INTERVAL = 5;
const QUIET_INTERVALS_MAX = 5;

export interface RoundPeer {
  readonly node: NodeId;
  readonly region: Region;
  readonly isUp: boolean;
  /** When its last round began (monotonic ms); null if it had none. */
  readonly roundBeganMs: number | null;
  /** Did the last round on the current link find no difference? */
  readonly wasEven: boolean;
}

export interface RoundScheduleOptions {
  readonly clock: Clock;
  readonly syncIntervalMs: number;
  readonly owners: ReplicaSet;
  readonly region: Region;
  readonly peers: () => readonly RoundPeer[];
  readonly logPos: () => number;
}

export class RoundSchedule {
  readonly #options: RoundScheduleOptions;
  /** Is this node ready for all reads? */
  isReady: () => boolean = () => true;
  #turnMs = Number.NEGATIVE_INFINITY;
  #turns = 0;
  #allUntilMs = Number.NEGATIVE_INFINITY;
  #unreadySinceMs: number | null = null;
  #quiet = { logPos: -1, sinceMs: 0 };

  constructor(options: RoundScheduleOptions) {
    this.#options = options;
  }

  /** To be called by code that waits for the vectors of all peers. */
  wantAll(): void {
    this.#allUntilMs = this.#options.clock.monotonicMs() + 2 * this.#options.syncIntervalMs;
  }

  /** Called for each peer once in an interval. */
  isDue(peer: RoundPeer): boolean {
    const { owners, clock, syncIntervalMs } = this.#options;
    if (isFullMesh(owners) || !(owners.regions.has(owners.self) || owners.isFollower)) return true;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#allUntilMs || this.#staysUnready(nowMs)) return true;
    // Compare with every peer soon after the last write, so that operators see that the nodes have converged.
    if (this.#isQuiet(nowMs) && !peer.wasEven) return true;
    // On average, the next peer's call comes half an interval later.
    if (nowMs - this.#turnMs < syncIntervalMs / 2 || peer !== this.#next()) return false;
    this.#turnMs = nowMs;
    this.#turns += 1;
    return true;
  }

  /** After a start, streams deliver what was missed. A node that stays behind needs snapshots, and the vectors of all
   *  peers. */
  #staysUnready(nowMs: number): boolean {
    this.#unreadySinceMs = this.isReady() ? null : (this.#unreadySinceMs ?? nowMs);
    return this.#unreadySinceMs !== null && nowMs - this.#unreadySinceMs >= this.#options.syncIntervalMs;
  }

  #isQuiet(nowMs: number): boolean {
    const logPos = this.#options.logPos();
    if (logPos !== this.#quiet.logPos) this.#quiet = { logPos, sinceMs: nowMs };
    const intervals = Math.min(Math.ceil(this.#options.peers().length / PEERS_PER_QUIET_INTERVAL), QUIET_INTERVALS_MAX);
    return nowMs - this.#quiet.sinceMs >= intervals * this.#options.syncIntervalMs;
  }

  /** The peer whose last round is the oldest. Ties go to the next name after this node's, so that nodes begin with
   *  different peers. */
  #next(): RoundPeer | undefined {
    const { owners, region, peers } = this.#options;
    const up = peers().filter(({ isUp }) => isUp);
    const near = this.#turns % 2 === 0 ? up.filter((peer) => peer.region === region) : [];
    const candidates = near.length > 0 ? near : up;
    const beganMs = ({ roundBeganMs }: RoundPeer): number => roundBeganMs ?? Number.NEGATIVE_INFINITY;
    const oldestMs = Math.min(...candidates.map(beganMs));
    const oldest = candidates.filter((peer) => beganMs(peer) === oldestMs);
    return oldest.find(({ node }) => node > owners.self) ?? oldest[0];
  }
}

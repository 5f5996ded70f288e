import type { NodeId, Region } from "../../core/kernel/ids.ts";
import type { Clock } from "../../runtime/env/env.ts";
import { isFullMesh } from "../relay/topology.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Which peers get a round of anti-entropy. In a large cluster watermarks prove that nothing is missing, so a node compares with one peer
// in each interval: in turn with a node of its region, and with any node.

/** When the writes have ended, each node compares with all peers. The more peers there are, the longer a pause must be to count as that
 *  end. Otherwise each lull costs a round for each pair of nodes, and on busy machines these rounds cause the next lull. */
const PEERS_PER_QUIET_INTERVAL = 5;
const QUIET_INTERVALS_MAX = 5;

export interface RoundPeer {
  readonly node: NodeId;
  readonly region: Region;
  readonly isUp: boolean;
  /** When its last round began (monotonic ms); null if it had none. */
  readonly roundBeganMs: number | null;
  /** Did the last round on its present link find no difference? */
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
  readonly #o: RoundScheduleOptions;
  /** Is this node ready for all reads? */
  isReady: () => boolean = () => true;
  #turnMs = Number.NEGATIVE_INFINITY;
  #turns = 0;
  #allUntilMs = Number.NEGATIVE_INFINITY;
  #unreadySinceMs: number | null = null;
  #quiet = { logPos: -1, sinceMs: 0 };

  constructor(options: RoundScheduleOptions) {
    this.#o = options;
  }

  /** To be called by whoever waits for the vectors of all peers. */
  wantAll(): void {
    this.#allUntilMs = this.#o.clock.monotonicMs() + 2 * this.#o.syncIntervalMs;
  }

  /** Each peer asks this once in an interval. */
  isDue(peer: RoundPeer): boolean {
    const { owners, clock, syncIntervalMs } = this.#o;
    if (isFullMesh(owners) || !(owners.regions.has(owners.self) || owners.isFollower)) return true;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#allUntilMs || this.#staysUnready(nowMs)) return true;
    // So that operators see soon after the last write that all nodes have the same.
    if (this.#isQuiet(nowMs) && !peer.wasEven) return true;
    // The next peer asks after half an interval on average.
    if (nowMs - this.#turnMs < syncIntervalMs / 2 || peer !== this.#next()) return false;
    this.#turnMs = nowMs;
    this.#turns += 1;
    return true;
  }

  /** After a start, streams bring what was missed. A node that stays behind needs snapshots, and the vectors of all peers. */
  #staysUnready(nowMs: number): boolean {
    this.#unreadySinceMs = this.isReady() ? null : (this.#unreadySinceMs ?? nowMs);
    return this.#unreadySinceMs !== null && nowMs - this.#unreadySinceMs >= this.#o.syncIntervalMs;
  }

  #isQuiet(nowMs: number): boolean {
    const logPos = this.#o.logPos();
    if (logPos !== this.#quiet.logPos) this.#quiet = { logPos, sinceMs: nowMs };
    const intervals = Math.min(Math.ceil(this.#o.peers().length / PEERS_PER_QUIET_INTERVAL), QUIET_INTERVALS_MAX);
    return nowMs - this.#quiet.sinceMs >= intervals * this.#o.syncIntervalMs;
  }

  /** The peer whose last round is longest ago. Among equals it is the next by name, so that not all nodes begin with the same one. */
  #next(): RoundPeer | undefined {
    const { owners, region, peers } = this.#o;
    const up = peers().filter(({ isUp }) => isUp);
    const near = this.#turns % 2 === 0 ? up.filter((peer) => peer.region === region) : [];
    const among = near.length > 0 ? near : up;
    const beganMs = ({ roundBeganMs }: RoundPeer): number => roundBeganMs ?? Number.NEGATIVE_INFINITY;
    const oldestMs = Math.min(...among.map(beganMs));
    const oldest = among.filter((peer) => beganMs(peer) === oldestMs);
    return oldest.find(({ node }) => node > owners.self) ?? oldest[0];
  }
}

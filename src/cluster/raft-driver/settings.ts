import type { RaftConfig } from "../../core/raft/core.ts";

// The timeouts and limits of the Raft driver, and their translation into the core's ticks.

/** Settings of a member's driver. Times are in ms, sizes in bytes. */
export interface RaftSettings {
  /** Interval of heartbeats; an election's time is counted in these ticks. It must be at least the longest round trip between
   *  voters; better, `electionTicks` ticks last ten such round trips. Shorter: faster failover, but unnecessary elections on a
   *  slow network. */
  readonly tickMs: number;
  /** Shortest time that a follower waits for its leader, in ticks; the longest is twice that. */
  readonly electionTicks: number;
  /** Most proposals of this node that may wait for their outcome; more are refused. */
  readonly inFlightMax: number;
  /** Largest proposal. Larger ones are refused. */
  readonly proposalBytesMax: number;
  /** Number of applied entries after which a snapshot replaces them. Fewer: the whole state is written more often. More: starts
   *  take longer, and members that were away get more entries where the state would be enough. */
  readonly compactEntries: number;
  /** The same limit in bytes, for large entries. */
  readonly compactBytes: number;
  /** Largest state. A snapshot travels in one frame of the peer link (16 MiB), so the state machine must refuse commands that
   *  would make the state larger. If it gets larger all the same, the log isn't cut: it grows, and nothing is lost. */
  readonly snapshotBytesMax: number;
  /** Limit for entries that wait for a quorum on the leader. Further proposals are refused until there is one. */
  readonly uncommittedBytesMax: number;
}

export const RAFT_SETTINGS: RaftSettings = {
  tickMs: 100,
  electionTicks: 10,
  inFlightMax: 1_024,
  proposalBytesMax: 2 ** 20,
  compactEntries: 1_024,
  compactBytes: 4 * 2 ** 20,
  snapshotBytesMax: 12 * 2 ** 20,
  uncommittedBytesMax: 8 * 2 ** 20,
};

/** Limit for the entries in one message: a vote must not wait long behind it. */
export const MESSAGE_BYTES_MAX = 256 * 2 ** 10;
const INFLIGHT_MESSAGES_MAX = 64;
const INFLIGHT_BYTES_MAX = 2 * 2 ** 20;

export function coreConfig(id: string, { electionTicks, uncommittedBytesMax }: RaftSettings): RaftConfig {
  return {
    id,
    electionTicks,
    heartbeatTicks: 1,
    messageBytesMax: MESSAGE_BYTES_MAX,
    inflightMessagesMax: INFLIGHT_MESSAGES_MAX,
    inflightBytesMax: INFLIGHT_BYTES_MAX,
    uncommittedBytesMax,
  };
}

import { Histogram } from "../../kernel/histogram.ts";
import { Latencies } from "./latencies.ts";

// The counters and histograms of a Raft member.

/** Bounds for times in seconds, from the application of one entry to a commit across a bad network. */
export const RAFT_SECONDS: readonly number[] = [
  0.0001, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10,
];

/** The host owns these and passes them to each run, so they never decrease when a member leaves the group and returns. */
export class RaftStats {
  readonly counts = {
    terms: 0,
    leaders: 0,
    stalls: 0,
    messagesReceived: 0,
    messagesRefused: 0,
    proposalsApplied: 0,
    proposalsUnknown: 0,
    proposalsRefused: 0,
    snapshotsTaken: 0,
    snapshotsRestored: 0,
  };
  readonly proposalMs: Latencies = new Latencies();
  readonly saveMs: Latencies = new Latencies();
  readonly snapshotMs: Latencies = new Latencies();
  readonly seconds: Readonly<Record<"apply" | "commit" | "takeSnapshot" | "restoreSnapshot", Histogram>> = {
    apply: new Histogram(RAFT_SECONDS),
    commit: new Histogram(RAFT_SECONDS),
    takeSnapshot: new Histogram(RAFT_SECONDS),
    restoreSnapshot: new Histogram(RAFT_SECONDS),
  };
}

/** The same for a member's links, which come and go. */
export class LinkStats {
  /** Round trips of the links' own heartbeats. Raft's heartbeats have no id, so after a loss a response can't be matched to its request. */
  readonly heartbeatSeconds: Histogram = new Histogram(RAFT_SECONDS);
  readonly snapshotsSent = { arrived: 0, failed: 0 };
}

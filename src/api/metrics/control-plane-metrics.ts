import type { RaftStatus } from "../../cluster/control-plane/api.ts";
import { ANSWER_MS } from "../../core/metadata/raft-roles.ts";
import type { Value } from "./metric.ts";
import { counter, gauge, histogram, type Metrics, oldCounter, type Read, type Scrape, samples } from "./sources.ts";

// The metrics of Raft and the autopilot, read from their status at each scrape.

const ofRaft =
  (read: (raft: RaftStatus) => Value): Read =>
  ({ raft }) =>
    read(raft);

/** Null unless the node takes part in its Raft group: otherwise it uses no log. */
const ofRunning =
  (read: (raft: RaftStatus) => Value): Read =>
  ({ raft }) =>
    raft.state === "running" ? read(raft) : null;

const quantilesOf =
  (key: "proposalMs" | "saveMs" | "snapshotMs"): Read =>
  ({ raft }) =>
    samples("quantile", { p50: raft.figures[key].p50Ms, p99: raft.figures[key].p99Ms });

const ROLES: readonly RaftStatus["role"][] = ["follower", "pre-candidate", "candidate", "leader"];

/** How many more voters may fail before the quorum is lost. Only the leader knows which voters respond. During a membership change, both
 *  the old and the new voters need a quorum. */
function failuresTolerated({ raft: { role, node, voters, outgoingVoters }, measured }: Scrape): number | null {
  if (role !== "leader" || !measured.group) return null;
  const { followers, electionMs } = measured.group;
  // The Raft core's own activity flag is unsuitable: each quorum check clears it for a round trip.
  const isActive = (id: string): boolean =>
    id === node || (followers.get(id)?.silentMs ?? Number.POSITIVE_INFINITY) <= Math.max(ANSWER_MS, electionMs);
  const toleratedBy = (group: readonly string[]): number =>
    group.filter(isActive).length - (Math.floor(group.length / 2) + 1);
  return Math.max(0, Math.min(...[voters, outgoingVoters].filter(({ length }) => length > 0).map(toleratedBy)));
}

export const PLANE_METRICS: Metrics = {
  starling_raft_running: gauge(
    "1 while this node takes part in its group.",
    ofRaft(({ state }) => Number(state === "running")),
  ),
  starling_raft_term: gauge(
    "Raft's term, as this node knows it.",
    ofRunning(({ term }) => term),
  ),
  starling_raft_has_leader: gauge(
    "1 while this node knows of a leader.",
    ofRaft(({ leader }) => Number(leader !== null)),
  ),
  starling_raft_role: gauge("1 for the role that this node has.", ({ raft }) =>
    ROLES.map((role) => ({ labels: { role }, value: Number(raft.state === "running" && raft.role === role) })),
  ),
  starling_raft_voters: gauge(
    "Voters of the group.",
    ofRunning(({ voters }) => voters.length),
  ),
  starling_raft_failures_borne: gauge(
    "How many more voters may fail now before the configuration can't be changed; at the leader only.",
    failuresTolerated,
  ),
  starling_raft_last_index: gauge(
    "The last entry of this node's log.",
    ofRunning(({ indexes }) => indexes.last),
  ),
  starling_raft_commit_index: gauge(
    "The last entry known to be committed.",
    ofRunning(({ indexes }) => indexes.committed),
  ),
  starling_raft_applied_index: gauge(
    "The last entry applied here.",
    ofRunning(({ indexes }) => indexes.applied),
  ),
  starling_raft_snapshot_index: gauge(
    "The last entry that the snapshot includes.",
    ofRunning(({ indexes }) => indexes.first - 1),
  ),
  starling_raft_follower_lag_entries: gauge("Entries that a follower is missing; at the leader only.", ({ raft }) =>
    raft.followers.map(({ node, lagEntries }) => ({ labels: { follower: node }, value: lagEntries })),
  ),
  starling_raft_last_contact_seconds: gauge(
    "Time since this node's last message from a leader; 0 at the leader.",
    ({ measured: { group } }) => group && group.silentMs / 1_000,
  ),
  starling_raft_follower_last_contact_seconds: gauge(
    "Time since a follower last responded; at the leader only.",
    ({ measured: { group } }) =>
      [...(group?.followers ?? [])].map(([follower, { silentMs }]) => ({
        labels: { follower },
        value: silentMs / 1_000,
      })),
  ),
  starling_raft_log_bytes: gauge(
    "Size of the entries that no snapshot has replaced yet.",
    ({ measured: { group } }) => group?.logBytes ?? null,
  ),
  starling_raft_proposals_in_flight: gauge(
    "Pending proposals of this node.",
    ofRaft(({ figures }) => figures.proposalsInFlight),
  ),
  starling_raft_snapshot_bytes: gauge(
    "Size of the last snapshot taken or restored.",
    ofRaft(({ figures }) => figures.snapshotBytes),
  ),
  starling_raft_state_oversized_bytes: gauge(
    "Above 0 if the state is too large to be saved.",
    ofRaft(({ figures }) => figures.oversizedBytes ?? 0),
  ),
  starling_raft_elections_total: oldCounter(
    "Terms that began while this node ran.",
    ofRaft(({ figures }) => figures.terms),
  ),
  starling_raft_leaders_seen_total: oldCounter(
    "Leaders that this node saw since its start.",
    ofRaft(({ figures }) => figures.leaders),
  ),
  starling_raft_stalls_total: oldCounter(
    "Process stalls, detected by late timers, since the start.",
    ofRaft(({ figures }) => figures.stalls),
  ),
  starling_raft_proposals_applied_total: oldCounter(
    "Proposals applied, since the start.",
    ofRaft(({ figures }) => figures.proposalsApplied),
  ),
  starling_raft_proposals_unknown_total: oldCounter(
    "Proposals with unknown outcome, since start.",
    ofRaft(({ figures }) => figures.proposalsUnknown),
  ),
  starling_raft_proposals_refused_total: oldCounter(
    "Proposals refused, since the start.",
    ofRaft(({ figures }) => figures.proposalsRefused),
  ),
  starling_raft_snapshots_taken_total: oldCounter(
    "Snapshots taken here since the start.",
    ofRaft(({ figures }) => figures.snapshotsTaken),
  ),
  starling_raft_snapshots_restored_total: oldCounter(
    "Snapshots that came from a leader.",
    ofRaft(({ figures }) => figures.snapshotsRestored),
  ),
  starling_raft_proposal_ms: gauge(
    "Time from a proposal of this node until it is applied, over the last 512.",
    quantilesOf("proposalMs"),
  ),
  starling_raft_save_ms: gauge("Time of a durable log write, over the last 512.", quantilesOf("saveMs")),
  starling_raft_snapshot_ms: gauge("Time to take or restore a snapshot, over the last 512.", quantilesOf("snapshotMs")),
  starling_raft_commit_seconds: histogram(
    "Time from the append of an entry until a quorum had it on disk, while this node led.",
    ({ measured }) => measured.seconds.commit,
  ),
  starling_raft_apply_seconds: histogram(
    "Time that this node took to apply one committed entry.",
    ({ measured }) => measured.seconds.apply,
  ),
  starling_raft_heartbeat_seconds: histogram(
    "Round trips of the heartbeats on this node's links for Raft.",
    ({ measured }) => measured.links.heartbeatSeconds,
  ),
  starling_raft_snapshot_duration_seconds: histogram(
    "Time to take and save a snapshot, or to restore the state from a leader's.",
    ({ measured: { seconds } }) =>
      samples("operation", { take: seconds.takeSnapshot, restore: seconds.restoreSnapshot }),
  ),
  starling_raft_snapshots_sent_total: counter("Snapshots that this node sent to its followers.", ({ measured }) =>
    samples("result", measured.links.snapshotsSent),
  ),
  starling_member_joins_total: counter(
    "Joins of other members of which this node has learned since its start.",
    ({ measured }) => measured.joins,
  ),
  starling_config_version: gauge(
    "Version of the configuration that this node has; 0 before the first.",
    ({ state }) => state?.version ?? 0,
  ),
  starling_feature_level: gauge(
    "Feature level of the cluster, as this node knows it; 0 before the first configuration.",
    ({ state }) => state?.featureLevel ?? 0,
  ),
  starling_autopilot_on: gauge("1 when autopilot is switched on.", ({ state }) => Number(state?.autopilot.on ?? false)),
};

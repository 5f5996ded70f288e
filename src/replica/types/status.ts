import type { VersionVector } from "../../../crdt/index.ts";
import type { Histogram } from "../../kernel/histogram.ts";
import type { ActorId, NodeId, Region } from "../../kernel/ids.ts";
import type { BackoffState } from "../../runtime/async/backoff.ts";
import type { RowKey } from "../../storage/store.ts";

// The types of the reports that a replica gives about itself and its peers.

/** Why other peers are preferred to one that is alive. `silent`: its heartbeats are overdue; `slow`: it responds
 *  several times more slowly than it used to; `lossy`: gossip's packets to or from it are lost. */
export type GrayReason = "silent" | "slow" | "lossy";

export interface ReplicaStatus {
  readonly actor: ActorId;
  /** The number of live records, and the digest over all partitions (32 hex digits). The owners have converged if their
   *  digests are equal. */
  readonly records: number;
  readonly digest: string;
  readonly partitions: readonly PartitionStatus[];
  readonly peers: readonly PeerSync[];
  /** True once this node has caught up with what its peers reported when it started. */
  readonly ready: boolean;
  readonly readyWarning?: string;
  /** Set when storage failed and the node stopped writing. */
  readonly failed?: string;
  /** Entries that other nodes reported and this node is missing; null before the first report. */
  readonly behindEntries: number | null;
  /** Writes that were made here since the start, refused ones not included. */
  readonly writes: number;
  /** How long commits took, fsync included. */
  readonly commitSeconds: Histogram;
  /** Of all replicas of this node together. */
  readonly cacheReads: Readonly<CacheReads>;
  readonly queueDepth: number;
  readonly earlyEntries: number;
  readonly badEntries: readonly BadEntry[];
  /** At level `full` the node only serves reads. `freeBytes` is the last measurement, null before the first. */
  readonly disk: { readonly level: DiskSpaceLevel; readonly freeBytes: number | null; readonly isShortOfInodes?: true };
  /** Size of the old values that the journal keeps, as last measured. */
  readonly journalBytes: number;
  readonly clock: ClockStatus;
  /** Snapshots that peers are fetching from this node, and how many were refused because the limit was reached. The
   *  status calls snapshots `copies`. */
  readonly copies: { readonly served: number; readonly refused: number };
  /** Absent if no snapshot is being fetched from a peer. */
  readonly catchUp?: CatchUpStatus;
  /** How far catching up has come, in a few words. */
  readonly progress?: string;
}

/** What the data takes on the disk. */
export interface ReplicaSizes {
  /** The data's files, log included. */
  readonly dataBytes: number;
  readonly logBytes: number;
  /** When the log's oldest entry was applied here (wall ms); null if the log is empty. */
  readonly logOldestMs: number | null;
}

export interface PartitionStatus {
  readonly partition: number;
  readonly records: number;
  readonly digest: string;
  readonly vector: VersionVector;
  readonly floor: VersionVector;
  readonly damagedLeaves: number;
  /** True if no owner can heal these leaves, so that an operator must accept their loss. */
  readonly isBeyondHealing?: boolean;
}

/** Partitions that this node fetches as snapshots, because its peers' logs begin above its vectors. */
export interface CatchUpStatus {
  /** Partitions queued since the queue was last empty, and how many of them are still missing. */
  readonly partitions: number;
  readonly partitionsLeft: number;
  /** The same, counted in leaves. Each partition has equally many. */
  readonly leaves: number;
  readonly leavesLeft: number;
  readonly receivedBytes: number;
  readonly sinceMs: number;
  /** The estimated time left at the pace so far; null before there is a pace. */
  readonly leftMs: number | null;
  /** What is tried again later: a peer, a partition, or a partition of a peer. */
  readonly waiting: readonly (BackoffState & { readonly for: string })[];
}

/** This node's wall clock compared with those of its peers. */
export interface ClockStatus {
  /** True if the clock is certainly further than `clock.max_drift` from the median. What this node writes is marked
   *  then. */
  readonly suspect: boolean;
  /** Clocks that are known, this node's included. */
  readonly clocks: number;
  /** This node's clock minus the median; null while fewer than three clocks are known. */
  readonly offsetMs: number | null;
  readonly uncertaintyMs: number | null;
  /** Present if only one other clock is known, and the two certainly differ by more than `clock.max_drift`: ours minus
   *  the peer's. */
  readonly apart?: { readonly peer: NodeId; readonly offsetMs: number; readonly uncertaintyMs: number };
}

/** How much disk space is left. `low`: no imports. `scarce`: only writes that remove something or resolve a conflict.
 *  `full`: reads only. */
export type DiskSpaceLevel = "ample" | "low" | "scarce" | "full";

/** `warning` says why the node isn't ready, or what is wrong although it is ready. */
export interface Ready {
  readonly ready: boolean;
  readonly warning?: string;
}

/** How much a node has to do, and how it copes. Null: not known, or nothing happened. */
export interface Load {
  /** Requests on single records, reads and writes. */
  readonly requestsPerSecond: number | null;
  readonly writesPerSecond: number | null;
  /** 99 % of the requests on records were answered within this time. */
  readonly answeredMs: number | null;
  readonly conflicts: number | null;
  readonly diskFreeBytes: number | null;
}

/** What a node reports about itself. */
export interface HealthReport {
  /** True if the node's replica may be read. */
  readonly ready: boolean;
  /** The health checks that failed. */
  readonly checks: readonly { readonly name: string; readonly detail: string }[];
  readonly disk: DiskSpaceLevel;
  /** Entries that other nodes reported to this node and that it is missing. */
  readonly behindEntries: number | null;
  /** Absent if it can't be read. */
  readonly load?: Load | undefined;
  /** The digest of its data, equal on all nodes that have the same data. A release before 0.2.0, which this node
   *  meets while the cluster waits to open, may omit it. */
  readonly digest?: string | undefined;
  /** The last line of its audit log. */
  readonly audit?: { readonly line: number; readonly hash: string } | undefined;
  /** Sent only by a follower that has labels. */
  readonly labels?: string | undefined;
  /** Sent only while the node takes a detour. */
  readonly detours?: readonly Detour[] | undefined;
}

/** A node has no working link to the writer `from`, and takes its entries from the node `via`. */
export interface Detour {
  readonly from: string;
  readonly via: string;
}

export type LoadFigure = keyof Load | "behindEntries";

/** What nodes reported about their load during the last hour. */
export interface LoadHistoryView {
  /** The end of the last step (wall ms). */
  readonly untilMs: number;
  readonly stepMs: number;
  /** By node: for each figure its value in every step, the oldest first. Null: the node didn't report, or didn't
   *  know. */
  readonly nodes: ReadonlyMap<string, Readonly<Record<LoadFigure, readonly (number | null)[]>>>;
}

/** A node's report, with the time at which this node received it (wall ms). */
export interface ReceivedHealthReport extends HealthReport {
  readonly atMs: number;
}

export interface PeerSync {
  readonly node: NodeId;
  readonly region: Region;
  /** "refused": the peer, or this node, refused the link; `reason` says why. */
  readonly link: "up" | "connecting" | "refused" | "down";
  readonly reason?: string;
  /** Since when the link is up, or down (wall ms). */
  readonly sinceMs?: number;
  /** Set while this peer can't send anything large, with the reason. */
  readonly copies?: BackoffState;
  readonly address: string | null;
  /** When the last anti-entropy round with this peer was completed (wall ms). */
  readonly lastSyncMs: number | null;
  /** Found in that round: partitions with different vectors, and partitions with equal vectors but different sums. */
  readonly differences: number;
  readonly sumDifferences: number;
  /** Entries that the peer is missing, according to its reports; null before the first. While the link is up, this
   *  counts only entries written here: the peer gets the others from their writers. */
  readonly lagEntries: number | null;
  /** Entries that the peer reported and this node is missing; null before its first report. */
  readonly behindEntries: number | null;
  /** The node from which this node takes the peer's entries: a relay, or a detour round a broken link. Null if they
   *  come directly. */
  readonly via: NodeId | null;
  /** All that the peer wrote more than this time ago is provably here (replica/watermarks); null without a proof. */
  readonly stalenessMs: number | null;
  readonly sentBytes: number;
  readonly receivedBytes: number;
  readonly rttMs: number | null;
  /** `phi` says how overdue the peer's heartbeat is (φ accrual), null before the first one; `gray` says why other peers
   *  are preferred. */
  readonly phi: number | null;
  readonly gray: readonly GrayReason[];
  /** When the peer last responded (wall ms); null if it never did. */
  readonly heardMs: number | null;
  /** True if the peer was silent for several heartbeats, or if there is no link. The other fields are stale then. */
  readonly isSilent: boolean;
}

/** An entry of a peer that this node failed to apply. */
export interface BadEntry {
  readonly partition: number;
  readonly actor: ActorId;
  readonly seq: number;
  readonly bucket: string;
  readonly key: string;
  readonly reason: string;
}

export interface RepairProgress {
  readonly id: string;
  readonly state: "running" | "done" | "failed";
  readonly startedMs: number;
  readonly finishedMs: number | null;
  readonly partitionsDone: number;
  readonly partitionsTotal: number;
  readonly damagedLeaves: number;
  readonly healedLeaves: number;
  readonly repairedRows: number;
  readonly problems: readonly string[];
}

/** What it costs to accept the damaged leaves of a replica as they are. */
export interface Loss {
  /** The leaves that count as intact afterwards. */
  readonly leaves: number;
  /** Records that no owner can read, or of whose document a part is gone. Damage may have changed their names, too. */
  readonly lost: readonly RowKey[];
  /** Records that get values from other owners. They may be missing the newest writes, or have been deleted since. */
  readonly fromPeers: readonly RowKey[];
  /** The number of records that have vanished without a trace. */
  readonly unnamed: number;
  /** Why other leaves stay damaged. */
  readonly problems: readonly string[];
}

export function totalLoss(all: readonly Loss[]): Loss {
  return {
    leaves: all.reduce((sum, { leaves }) => sum + leaves, 0),
    lost: all.flatMap(({ lost }) => lost),
    fromPeers: all.flatMap(({ fromPeers }) => fromPeers),
    unnamed: all.reduce((sum, { unnamed }) => sum + unnamed, 0),
    problems: [...new Set(all.flatMap(({ problems }) => problems))],
  };
}

/** Reads of single records since the start, by whether the row cache served them. */
export interface CacheReads {
  hits: number;
  misses: number;
}

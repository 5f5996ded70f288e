import { toHex } from "../kernel/bytes.ts";
import type { Store } from "../storage/store.ts";
import type { LogRetention } from "./gc/log-retention.ts";
import type { DiskSpaceMonitor } from "./limits/disk-space.ts";
import { missingAtPeer, missingHere, missingInAll } from "./peers/lag.ts";
import type { Peers } from "./peers/peers.ts";
import type { Readiness } from "./peers/readiness.ts";
import { isBeyondHealing, type Partition } from "./rows/partitions.ts";
import type { CatchUp } from "./snapshot/catch-up.ts";
import type { SnapshotServer } from "./snapshot/server.ts";
import { digestOfAll } from "./sync/comparison.ts";
import type { OutboundPeer } from "./sync/outbound-peer.ts";
import type { CacheReads, PeerSync, ReplicaSizes, ReplicaStatus } from "./types/status.ts";
import type { Pipeline } from "./write/pipeline.ts";
import { badEntriesOf } from "./write/quarantine.ts";
import type { Timestamper } from "./write/timestamps.ts";

// Builds a replica's status report from its parts, for the API and the metrics.

export interface StatusSources {
  readonly partitions: readonly Partition[];
  readonly pipeline: Pipeline;
  readonly peers: Peers;
  readonly readiness: Readiness;
  readonly room: DiskSpaceMonitor;
  readonly timestamper: Timestamper;
  readonly catchUp: CatchUp;
  readonly snapshots: SnapshotServer;
  readonly retention: LogRetention;
  readonly ofNode: { readonly cacheReads: CacheReads };
}

/** Counts missing entries from the vectors that are known now: the counts of a sync round are as old as that round. */
export function peerViews(peers: Peers): PeerSync[] {
  return peers.outgoing.map((peer) => ({
    ...peer.view(),
    lagEntries: lagOf(peer, peers),
    behindEntries: missingHere(peer.node, peers.partitions),
  }));
}

/** A peer that gets this node's entries from a relay acknowledges none, but reports with each heartbeat how many it
 *  has. */
function lagOf({ node, isUp, receivedDots }: OutboundPeer, peers: Peers): number | null {
  // A follower sends no entries.
  if (peers.peerListener.follows) return 0;
  if (receivedDots !== null && peers.isRelayed(node)) return Math.max(0, peers.runs.dotsOf(peers.node) - receivedDots);
  return missingAtPeer(node, peers.partitions, isUp ? peers.node : null);
}

export async function sizesOf(store: Pick<Store, "usage" | "logSize">): Promise<ReplicaSizes> {
  const [{ dataBytes }, log] = await Promise.all([store.usage(), store.logSize()]);
  return { dataBytes, logBytes: log.bytes, logOldestMs: log.oldestAtMs };
}

/** What a replica reports about itself. */
export function statusOf(sources: StatusSources): ReplicaStatus {
  const { pipeline, peers, readiness, room, timestamper, catchUp } = sources;
  room.refresh();
  const partitions = sources.partitions.map((p) => ({
    partition: p.id,
    records: p.sums.records,
    digest: toHex(p.sums.total()),
    vector: p.state.vector,
    floor: p.state.floor,
    damagedLeaves: p.damaged.size,
    isBeyondHealing: isBeyondHealing(p),
  }));
  const { ready } = readiness.check();
  const { warning } = readiness.check(true);
  const { failed } = pipeline;
  const remaining = catchUp.status();
  const progress = ready && !remaining ? undefined : readiness.progress.text(remaining);
  return {
    actor: pipeline.actor,
    records: partitions.reduce((sum, { records }) => sum + records, 0),
    digest: toHex(digestOfAll(sources.partitions)),
    partitions,
    peers: peerViews(peers),
    behindEntries: missingInAll(sources.partitions),
    ready: ready && !failed,
    ...(warning !== undefined && { readyWarning: warning }),
    ...(failed !== null && { failed }),
    writes: pipeline.writes,
    commitSeconds: pipeline.commitSeconds,
    cacheReads: { ...sources.ofNode.cacheReads },
    queueDepth: pipeline.depth,
    earlyEntries: sources.partitions.reduce((sum, { state }) => sum + state.early.length, 0),
    badEntries: badEntriesOf(sources.partitions),
    disk: { level: room.level, freeBytes: room.freeBytes, ...(room.isShortOfInodes && { isShortOfInodes: true }) },
    journalBytes: sources.retention.journal.bytes,
    clock: timestamper.status(),
    copies: { served: sources.snapshots.served, refused: sources.snapshots.refused },
    ...(remaining && { catchUp: remaining }),
    ...(progress !== undefined && { progress }),
  };
}

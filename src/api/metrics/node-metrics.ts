import type { GrayReason, PeerSync } from "../../replica/api.ts";
import { backgroundWaits } from "../health/background-work.ts";
import type { Value } from "./metric.ts";
import {
  counter,
  gauge,
  histogram,
  type KeysOfIssuer,
  type Metrics,
  oldCounter,
  type Read,
  type Scrape,
  samples,
} from "./sources.ts";

// The metrics of one node, read at each scrape: its health checks, requests, storage, clock, replication with each peer, shards and
// sign-in.

export const HEALTH_METRICS: Metrics = {
  starling_health_check_status: gauge(
    "For each check of GET /cluster/health: 0 it passes, 1 it warns, 2 it fails.",
    ({ checks }) =>
      checks.map(({ name, ok, warning }) => ({ labels: { check: name }, value: ok ? Number(warning === true) : 2 })),
  ),
  starling_background_wait_seconds: gauge(
    "For how long a kind of background work has waited for an unreachable member. Absent for waits under 30 s.",
    ({ status, nowMs }) =>
      backgroundWaits(status.peers, nowMs).map(({ work, member, forMs }) => ({
        labels: { work, member },
        value: forMs / 1_000,
      })),
  ),
};

/** Peers are nodes of the configuration, so there are as many samples as there are other owners. */
const byPeer =
  (read: (peer: PeerSync) => Value): Read =>
  ({ status }) =>
    status.peers.map((peer) => ({ labels: { peer: peer.node }, value: read(peer) }));

/** Clocks may go back. */
const age = ({ nowMs }: Scrape, sinceMs: number | null): number | null =>
  sinceMs === null ? null : Math.max(0, nowMs - sinceMs) / 1_000;

const GRAY_REASONS: readonly GrayReason[] = ["silent", "slow", "lossy"];

export const NODE_METRICS: Metrics = {
  starling_build_info: gauge("1, labelled with this node's id, region and version.", ({ node, region, version }) => [
    { labels: { node, region, version }, value: 1 },
  ]),

  // ---- requests
  starling_http_requests_total: counter("Requests served. Redis commands have the route redis.", ({ requests }) =>
    requests.counts(),
  ),
  starling_http_request_seconds: histogram("Time from a request's arrival to its response headers.", ({ requests }) =>
    requests.times(),
  ),
  starling_level_not_met_total: counter(
    "Requests that too few other nodes confirmed in time for the requested level.",
    ({ requests }) => requests.notMet(),
  ),
  starling_pubsub_published_total: counter(
    "Messages that Redis clients have published at this node.",
    ({ requests }) => requests.messages.published,
  ),
  starling_pubsub_delivered_total: counter(
    "Messages sent to this node's subscribers, once for each subscription.",
    ({ requests }) => requests.messages.delivered,
  ),
  starling_pubsub_dropped_total: counter(
    "Messages that this node gave up sending, once for each node that did not confirm them.",
    ({ requests }) => requests.messages.dropped,
  ),
  starling_open_connections: gauge("Connections that others have open to each port of this node.", ({ connections }) =>
    samples("port", connections),
  ),
  starling_client_bytes_total: counter(
    "Bytes that each port for clients has received and sent, without the overhead of TLS.",
    ({ traffic }) =>
      Object.entries(traffic)
        .filter(([port]) => port !== "peer")
        .flatMap(([port, { receivedBytes, sentBytes }]) => [
          { labels: { port, direction: "received" }, value: receivedBytes },
          { labels: { port, direction: "sent" }, value: sentBytes },
        ]),
  ),

  // ---- data
  starling_records: gauge("Live records on this node.", ({ status }) => status.records),
  starling_ready: gauge("1 when caught up and writing.", ({ status }) =>
    status.ready && status.failed === undefined ? 1 : 0,
  ),
  starling_maintenance: gauge("1 while this node is in maintenance.", ({ state, node }) => {
    const member = state?.members.get(node);
    return member ? Number(member.state === "maintenance") : null;
  }),
  starling_followers: gauge("Followers that have joined the cluster.", ({ state }) => state?.followers.size ?? null),
  starling_writes_total: counter(
    "Writes made at this node, those of batches and imports included.",
    ({ status }) => status.writes,
  ),
  starling_commit_seconds: histogram(
    "Time that one transaction took to be on disk. Writes that wait at the same time share one.",
    ({ status }) => status.commitSeconds,
  ),
  starling_cache_hits_total: counter(
    "Reads of one record that the row cache served, including those of shards.",
    ({ status }) => status.cacheReads.hits,
  ),
  starling_cache_misses_total: counter(
    "Reads of one record that went to the store, also for a record that doesn't exist.",
    ({ status }) => status.cacheReads.misses,
  ),
  starling_queued_writes: gauge("Writes that wait for a commit.", ({ status }) => status.queueDepth),
  starling_early_entries: gauge("Entries that wait for a missing earlier entry.", ({ status }) => status.earlyEntries),
  starling_damaged_leaves: gauge("Leaves whose rows don't match their digest.", ({ status }) =>
    status.partitions.reduce((sum, { damagedLeaves }) => sum + damagedLeaves, 0),
  ),
  starling_conflicts_open: gauge("Records with unresolved concurrent values.", ({ conflicts }) =>
    conflicts.reduce((sum, { open }) => sum + open, 0),
  ),
  starling_conflict_oldest_age_seconds: gauge("For how long the oldest of these conflicts has been open.", (scrape) =>
    age(scrape, scrape.conflicts.length === 0 ? null : Math.min(...scrape.conflicts.map(({ oldestMs }) => oldestMs))),
  ),
  starling_vector_runs: gauge(
    "Runs of nodes in the longest version vector. Each run that writes adds one permanently.",
    ({ vectors }) => vectors.runs,
  ),
  starling_vector_bytes: gauge("Size of the version vectors in their long form.", ({ vectors }) => vectors.bytes),

  // ---- disk
  starling_data_bytes: gauge("Size of the data's file, log included.", ({ sizes }) => sizes.dataBytes),
  starling_log_bytes: gauge("Size of the log from which peers catch up.", ({ sizes }) => sizes.logBytes),
  starling_log_oldest_age_seconds: gauge(
    "Age of the log's oldest entry. A peer that was unreachable for longer gets snapshots.",
    (scrape) => age(scrape, scrape.sizes.logOldestMs),
  ),
  starling_journal_bytes: gauge(
    "Size of the retained values that lost in conflicts, as last measured.",
    ({ status }) => status.journalBytes,
  ),
  starling_disk_free_bytes: gauge(
    "Free bytes on the data's disk, as last measured.",
    ({ status }) => status.disk.freeBytes,
  ),
  starling_disk_room: gauge("3 ample, 2 low, 1 scarce, 0 full.", ({ status }) =>
    ["full", "scarce", "low", "ample"].indexOf(status.disk.level),
  ),

  // ---- objects
  starling_objects_incomplete: gauge(
    "Objects whose files this node has not fetched yet.",
    ({ chunks }) => chunks?.incomplete ?? null,
  ),
  starling_chunks: gauge(
    "Files of objects on this node, at the last sweep.",
    ({ chunks }) => chunks?.swept?.chunks ?? null,
  ),
  starling_chunks_unnamed: gauge(
    "Files that no object needed at the last sweep, and that are kept for undo.",
    ({ chunks }) => chunks?.swept?.unnamed ?? null,
  ),

  // ---- backups
  starling_backup_last_seconds: gauge(
    "When the cluster's newest backup was made, in seconds since 1970; with homes, that of the shard that has waited longest. Each node checks once a minute.",
    ({ backups }) => {
      const ofShards = backups?.shards ? backups.shards.oldest.atMs : Number.POSITIVE_INFINITY;
      return backups?.newest && ofShards !== null ? Math.min(backups.newest.atMs, ofShards) / 1_000 : null;
    },
  ),
  starling_backup_late: gauge(
    "1 while the newest backup is older than `backup.every` allows.",
    ({ backups }) => backups && Number(backups.isLate),
  ),
  starling_backup_failures_total: counter(
    "Backups that this node could not make.",
    ({ backups }) => backups?.failures ?? null,
  ),

  // ---- clock
  starling_clock_offset_ms: gauge(
    "This node's clock minus the median of all known clocks; absent with fewer than three.",
    ({ status }) => status.clock.offsetMs,
  ),
  starling_clock_suspect: gauge("1 while this node's writes are marked clock-suspect.", ({ status }) =>
    Number(status.clock.suspect),
  ),
  starling_clock_known: gauge(
    "Clocks from which the median is computed, including this node's.",
    ({ status }) => status.clock.clocks,
  ),

  // ---- peers
  starling_peer_link_up: gauge(
    "1 when the link to this peer is up.",
    byPeer(({ link }) => Number(link === "up")),
  ),
  starling_peer_lag_entries: gauge(
    "Entries that this peer has not acknowledged.",
    byPeer(({ lagEntries }) => lagEntries),
  ),
  starling_peer_behind_entries: gauge(
    "Entries that this peer has reported and this node is missing.",
    byPeer(({ behindEntries }) => behindEntries),
  ),
  starling_region_staleness_seconds: gauge(
    "Outside homes, this node provably has every older write of this region's other nodes; Inf without a proof.",
    ({ status }) =>
      [...Map.groupBy(status.peers, ({ region }) => region)].map(([region, peers]) => ({
        labels: { writer_region: region },
        value: Math.max(...peers.map(({ stalenessMs }) => stalenessMs ?? Number.POSITIVE_INFINITY)) / 1_000,
      })),
  ),
  starling_peer_differences: gauge(
    "Partitions that differed at the last comparison.",
    byPeer(({ differences, sumDifferences }) => differences + sumDifferences),
  ),
  starling_peer_sent_bytes_total: oldCounter(
    "Bytes sent to this peer since the start.",
    byPeer(({ sentBytes }) => sentBytes),
  ),
  starling_peer_received_bytes_total: oldCounter(
    "Bytes received from this peer since the start.",
    byPeer(({ receivedBytes }) => receivedBytes),
  ),
  starling_peer_phi: gauge(
    "How overdue this peer's heartbeat is (phi accrual).",
    byPeer(({ phi }) => phi),
  ),
  starling_peer_gray: gauge("1 when other peers are preferred over this peer.", ({ status }) =>
    status.peers.flatMap(({ node, gray }) =>
      GRAY_REASONS.map((reason) => ({ labels: { peer: node, reason }, value: Number(gray.includes(reason)) })),
    ),
  ),
  starling_catch_up_leaves_left: gauge(
    "Leaves still to be received as snapshots, from peers whose logs were truncated.",
    ({ status }) => status.catchUp?.leavesLeft ?? 0,
  ),
  starling_catch_up_received_bytes: gauge(
    "Bytes of snapshots received since this node was last caught up.",
    ({ status }) => status.catchUp?.receivedBytes ?? 0,
  ),
  starling_copies_served: gauge(
    "Partition snapshots that peers are fetching from this node now, at most 4.",
    ({ status }) => status.copies.served,
  ),
  starling_copies_refused_total: counter(
    "Snapshot requests refused because this node was at its limit. The peers retry.",
    ({ status }) => status.copies.refused,
  ),
};

// Absent in a cluster without homes. No metric has a label for each shard: a cluster may have a thousand.
export const SHARD_METRICS: Metrics = {
  starling_shards_held: gauge("Shards of which this node has a folder.", ({ homes }) => homes?.held ?? null),
  starling_shards_not_ready: gauge(
    "Shards that this node holds and can't serve yet.",
    ({ homes }) => homes?.notReady ?? null,
  ),
  starling_shards_short_of_copies: gauge(
    "Shards of all homes with fewer ready holders than their home requires, as far as this node knows.",
    ({ homes }) => homes?.shortOfCopies ?? null,
  ),
  starling_shards_changing: gauge(
    "Shards of all homes for which a holder is being added or removed.",
    ({ homes }) => homes?.changing ?? null,
  ),
  starling_homes_needing_nodes: gauge(
    "Homes that need another node now or soon. GET /cluster/homes says where.",
    ({ homes }) => homes?.needingNodes ?? null,
  ),
};

const ofIssuers =
  (read: (keys: KeysOfIssuer) => number): Read =>
  ({ issuers }) =>
    [...(issuers?.keys ?? [])].map(([issuer, keys]) => ({ labels: { issuer }, value: read(keys) }));

/** Sign-in with OpenID Connect: the issuers' keys, and the checks of JWTs. */
export const USER_METRICS: Metrics = {
  starling_issuer_keys: gauge(
    "Keys of an issuer that this node has. With none, the issuer's users can't sign in here.",
    ofIssuers(({ keys }) => keys.length),
  ),
  starling_issuer_reachable: gauge(
    "0 if this node's last fetch of an issuer's keys has failed.",
    ofIssuers(({ problem }) => Number(problem === null)),
  ),
  starling_jwt_checks_total: counter("Checks of JWTs by outcome. An accepted token is checked once.", ({ issuers }) =>
    issuers && issuers.keys.size > 0 ? samples("outcome", issuers.checks) : [],
  ),
};

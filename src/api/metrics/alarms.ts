// Prometheus alerting rules as data, each with the reason for its threshold.

/** One rule for Prometheus. Its entry in docs/operate/alarms.md has the same name, and says what to do. */
export interface Alarm {
  /** The alarm fires while this expression has a result. */
  readonly when: string;
  /** How long the expression must have a result before the alarm fires. */
  readonly for: string;
  /** `page` wakes somebody; `ticket` can wait until the morning. */
  readonly severity: "page" | "ticket";
  /** The symptom, as a Prometheus template. */
  readonly summary: string;
  /** What the alarm means, and why it fires at this threshold. */
  readonly why: string;
}

// A cluster is what Prometheus scrapes under one name (`job`).
const REQUESTS = "starling_http_requests_total";
/** Health probes get 503 while a node isn't ready, which NotReady covers. A 501 is for a request that no node supports. */
const ERRORS = `${REQUESTS}{status=~"5..", status!="501", route!~"/health/ready|/readyz|/cluster/health"}`;
/** Probes and scrapes arrive whether or not clients do. */
const OF_CLIENTS = `${REQUESTS}{route!~"/health/.*|/livez|/readyz|/cluster/health|/metrics"}`;
/** A restarted node has no series for a route until it gets a request, so a missing rate counts as 0. */
const RATE_NOW = `(sum by (job) (rate(${OF_CLIENTS}[30m])) or 0 * count by (job) (starling_ready))`;
const RATE_LAST_WEEK = `sum by (job) (rate(${OF_CLIENTS}[30m] offset 1w))`;
const CERTIFICATE_LEFT = "(starling_certificate_expires_seconds - time())";

export const ALARMS: Readonly<Record<string, Alarm>> = {
  StarlingNodeDown: {
    when: `up{job=~"starling.*"} == 0 unless on (job, instance) last_over_time(starling_maintenance[1h]) == 1`,
    for: "2m",
    severity: "page",
    summary: "{{ $labels.instance }} returns no metrics",
    why: "The process has exited, hangs, or is unreachable. The other nodes serve all data of which they have a replica. A restart takes seconds, not two minutes. A node in maintenance may be down for an hour.",
  },
  StarlingNotReady: {
    when: "starling_ready == 0 unless on (job, instance) starling_maintenance == 1",
    for: "10m",
    severity: "page",
    summary: "{{ $labels.instance }} is running but not ready",
    why: "Load balancers send the node no requests. It is still copying data, is waiting for its cluster, or its storage has failed. Only a new node with much data may need more than ten minutes.",
  },
  StarlingNoLeader: {
    when: "max by (job) (starling_raft_has_leader) == 0",
    for: "1m",
    severity: "page",
    summary: "No node knows a leader",
    why: "Most voters are down or can't reach each other. The configuration can't be changed, and no node can join. Reads and writes of data continue. An election takes two seconds.",
  },
  StarlingElectionStorm: {
    when: "max by (job) (increase(starling_raft_elections_total[15m])) > 5",
    for: "1m",
    severity: "ticket",
    summary: "{{ $value | humanize }} elections within 15 minutes",
    why: "The voters lose their leader again and again: a slow disk, a busy machine, or a bad network between them. Changes of the configuration take long or fail.",
  },
  StarlingQuorumAtRisk: {
    // During a rolling restart some voter is always down, but none for long.
    when: "starling_raft_failures_borne == 0 and starling_raft_voters > 2 and on (job, instance) starling_raft_follower_last_contact_seconds > 300",
    for: "5m",
    severity: "ticket",
    summary: "The leader {{ $labels.instance }} has no voter to spare",
    why: "The configuration can still be changed, but not if one more voter fails. A member has been silent for ten minutes, and autopilot has not replaced it. Clusters of one or two nodes have one voter, so this never fires for them.",
  },
  StarlingRaftCommitsSlow: {
    // Commits are rare, and one or two slow ones say little.
    when: "histogram_quantile(0.5, sum by (job, le) (rate(starling_raft_commit_seconds_bucket[15m]))) > 0.5 and sum by (job) (increase(starling_raft_commit_seconds_count[15m])) >= 5",
    for: "10m",
    severity: "ticket",
    summary: "Half of Raft's commits take more than {{ $value | humanizeDuration }}",
    why: "A change of the configuration needs one round trip and one durable write at most voters, which takes less than half a second even around the world. Writes of data don't wait for Raft.",
  },
  StarlingRaftLogLarge: {
    // Another 8 MiB may wait for a quorum.
    when: "starling_raft_log_bytes > 16 * 2^20 or (starling_raft_log_bytes and starling_raft_last_index - starling_raft_snapshot_index > 10000)",
    for: "10m",
    severity: "ticket",
    summary: "The Raft log of {{ $labels.instance }} has grown to {{ $value | humanize1024 }}B",
    why: "A snapshot replaces the log after 1,024 entries or 4 MiB, so this node takes none. The whole log stays in memory, and each start applies it again.",
  },
  StarlingPeerUnreachable: {
    when: "starling_peer_link_up == 0",
    for: "10m",
    severity: "ticket",
    summary: "{{ $labels.instance }} has no link to {{ $labels.peer }}",
    why: "Both sides continue to accept writes, and merge them later. The longer the network partition lasts, the more conflicts arise. If the other node is down, StarlingNodeDown fires too.",
  },
  StarlingIssuerUnreachable: {
    when: "starling_issuer_reachable == 0",
    for: "15m",
    severity: "ticket",
    summary: "{{ $labels.instance }} can't fetch the keys of issuer {{ $labels.issuer }}",
    why: "The node continues with the keys that it has. Users whose tokens have a newer key can't use this node, and a key that the issuer withdraws stays valid here.",
  },
  StarlingReplicationLag: {
    when: "starling_peer_lag_entries > 1000 and on (job, instance, peer) starling_peer_link_up == 1",
    for: "10m",
    severity: "page",
    summary:
      "{{ $labels.peer }} is missing {{ $value | humanize }} writes of {{ $labels.instance }}, though the link is up",
    why: "Writes normally arrive within milliseconds. If the first node's disk is lost now, these writes are lost too.",
  },
  StarlingDiskRoom: {
    when: "starling_disk_room < 3",
    for: "1m",
    severity: "page",
    summary: "The disk of {{ $labels.instance }} is nearly full",
    why: "The node refuses imports first, then writes, and finally what other nodes send. It recovers by itself when disk space is freed.",
  },
  StarlingDiskFullSoon: {
    // With less than an hour of samples, the regression line can have any slope.
    when: "predict_linear(starling_disk_free_bytes[6h], 3 * 86400) < 0 and starling_disk_free_bytes offset 1h > 0 and starling_disk_room == 3",
    for: "1h",
    severity: "ticket",
    summary: "The disk of {{ $labels.instance }} will be full within three days",
    why: "Nothing is refused yet. There is time to free disk space, or to get a larger disk.",
  },
  StarlingDamagedRows: {
    when: "starling_damaged_leaves > 0",
    for: "15m",
    severity: "page",
    summary: "{{ $labels.instance }} has damaged records that no other node has healed",
    why: "The disk returned other bytes than were written. Other nodes heal this within seconds if they can be reached and have the data. Until then, the node refuses to read or write these records.",
  },
  StarlingClockWrong: {
    // In a cluster of two nodes, neither clock is marked suspect, and the health check fails at both.
    when: 'starling_clock_suspect == 1 or ignoring (check) starling_health_check_status{check="clock"} == 2',
    for: "5m",
    severity: "ticket",
    summary: "The clock of {{ $labels.instance }} differs from the others",
    why: "Where the last writer wins, this node wins or loses wrongly, and its records expire at the wrong time. Time synchronisation corrects a clock within minutes.",
  },
  StarlingConflictsPileUp: {
    when: "max by (job) (starling_conflicts_open) > 100 and max by (job) (delta(starling_conflicts_open[1h])) > 50",
    for: "15m",
    severity: "ticket",
    summary: "{{ $value | humanize }} open conflicts, and their number rises",
    why: "An application writes without reading first, or a long network partition has just ended. Readers see one of the values.",
  },
  StarlingCertificateEnds: {
    when: `${CERTIFICATE_LEFT} < 14 * 86400 and ${CERTIFICATE_LEFT} < (starling_certificate_expires_seconds - starling_certificate_begins_seconds) / 4`,
    for: "10m",
    severity: "ticket",
    summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}",
    why: "After that, no client and no other node accepts this node. Nodes renew their own certificates at half of their lifetime, so the renewal has failed.",
  },
  StarlingSlow: {
    when: 'starling_event_loop_delay_ms{quantile="p99"} > 250',
    for: "10m",
    severity: "ticket",
    summary: "{{ $labels.instance }} responds up to {{ $value | humanize }} ms late",
    why: "The process has more to do than one processor can, or the machine is busy with something else. All clients of this node wait.",
  },
  StarlingErrors: {
    when: `sum by (job, instance) (increase(${ERRORS}[5m])) > 10 and sum by (job, instance) (rate(${ERRORS}[5m])) > 0.01 * sum by (job, instance) (rate(${REQUESTS}[5m]))`,
    for: "5m",
    severity: "page",
    summary: "{{ $labels.instance }} failed {{ $value | humanize }} requests within 5 minutes",
    why: "That is more than 1 % of its requests, so users notice.",
  },
  StarlingRequestRateUnusual: {
    when: `(${RATE_NOW} > 3 * ${RATE_LAST_WEEK} and ${RATE_NOW} > 1) or ${RATE_NOW} < (${RATE_LAST_WEEK} > 1) / 3`,
    for: "1h",
    severity: "ticket",
    summary: "{{ $value | humanize }} requests a second, far from the rate of a week ago",
    why: "For an hour, the cluster has served more than three times, or less than a third of, the requests of the same time last week. Clients may be stuck in a loop, or unable to reach the cluster. Smaller changes are normal, and so is any change below one request a second.",
  },
  StarlingShardsShort: {
    // A partitioned node can reach no holder, so only a shortage that all nodes report counts.
    when: "min by (job) (starling_shards_short_of_copies) > 0",
    for: "45m",
    severity: "page",
    summary: "{{ $value }} shards have too few copies",
    why: "A holder that is silent for 30 minutes is normally replaced. So either no other node of its region can take these shards, copying is slow, or rebalancing is paused. Another lost disk may lose data.",
  },
  StarlingHomeNeedsNode: {
    when: "max by (job) (starling_homes_needing_nodes) > 0",
    for: "30m",
    severity: "ticket",
    summary: "{{ $value }} homes need another node",
    why: "A region or zone has too few nodes for a home's copies, its disks have less than a quarter free, or its holders are busy for three quarters of the time. There is still time to let a node join.",
  },
  StarlingBackupOld: {
    // A node that can't read the archive may not know the newest backup. `absent` would consider all clusters together.
    when: "min by (job) (starling_backup_late) == 1 or (count by (job) (starling_ready) unless on (job) starling_backup_last_seconds)",
    for: "10m",
    severity: "ticket",
    summary: "The newest backup is too old, or there is none",
    why: "Data that is deleted or overwritten by mistake now can't be restored. Nodes make backups automatically once `backup.to` is set.",
  },
  StarlingCheckFails: {
    // One fault often fails a check at all nodes.
    when: "count by (job, check) (starling_health_check_status == 2)",
    for: "15m",
    severity: "ticket",
    summary: "The health check {{ $labels.check }} fails at {{ $value }} of the nodes",
    why: "A health check of these nodes fails. Most checks have an alarm of their own, which may fire as well. This alarm covers all checks, including those without their own alarm.",
  },
  StarlingMaintenanceLasts: {
    // For each node, because some node is in maintenance during all of a rolling upgrade.
    when: "starling_maintenance == 1",
    for: "1h",
    severity: "ticket",
    summary: "{{ $labels.instance }} has been in maintenance for an hour",
    why: "Load balancers send the node no requests, and StarlingNotReady doesn't watch it. An interrupted upgrade leaves a node in this state.",
  },
  StarlingCheckWarns: {
    when: 'count by (job, check) (starling_health_check_status{check!="maintenance"} == 1)',
    for: "2h",
    severity: "ticket",
    summary: "The health check {{ $labels.check }} has warned for two hours",
    why: "A move is paused or waiting, or rebalancing is paused. Clients notice nothing. But a bucket stays where it shouldn't be, or lost replicas of shards are not rebuilt.",
  },
};

/** The default location of the runbook, if the operator gives no address for it. */
export const RUNBOOK = "docs/operate/alarms.md";

interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly for: string;
  readonly labels: { readonly severity: string };
  readonly annotations: { readonly summary: string; readonly description: string; readonly runbook_url: string };
}

/** The rules as Prometheus reads them. @param runbook the address of docs/operate/alarms.md */
export function rules(runbook: string = RUNBOOK): { readonly groups: readonly { name: string; rules: Rule[] }[] } {
  const all = Object.entries(ALARMS).map(([alert, alarm]) => ({
    alert,
    expr: alarm.when,
    for: alarm.for,
    labels: { severity: alarm.severity },
    annotations: {
      summary: alarm.summary,
      description: alarm.why,
      runbook_url: `${runbook}#${alert.toLowerCase()}`,
    },
  }));
  return { groups: [{ name: "starling", rules: all }] };
}

/** Serializes strings, lists and objects as YAML. */
export function yamlOf(value: unknown): string {
  return `${linesOf(value).join("\n")}\n`;
}

function linesOf(value: unknown): string[] {
  // In single quotes, a backslash and a double quote stand for themselves.
  if (typeof value !== "object" || value === null) return [`'${String(value).replaceAll("'", "''")}'`];
  if (Array.isArray(value))
    return value.flatMap((item) => linesOf(item).map((line, i) => `${i === 0 ? "- " : "  "}${line}`));
  return Object.entries(value).flatMap(([name, inner]) => {
    const lines = linesOf(inner);
    return typeof inner === "object" ? [`${name}:`, ...lines.map((line) => `  ${line}`)] : [`${name}: ${lines[0]}`];
  });
}

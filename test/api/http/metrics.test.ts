import { describe, expect, test } from "vitest";
import { type Metric, textOf } from "../../../src/api/metrics/metric.ts";
import { METRICS } from "../../../src/api/metrics/metrics.ts";
import { RequestStats } from "../../../src/api/metrics/request-stats.ts";
import { LEVEL_KNOWN } from "../../../src/kernel/features.ts";
import { exchange, makeNode } from "./harness.ts";

/** Metrics of released versions, without `starling_`. Those that only rise have two names. */
const STEADY = `
  autopilot_on build_info catch_up_leaves_left catch_up_received_bytes certificate_expires_seconds clock_known
  clock_offset_ms clock_suspect config_version conflicts_open damaged_leaves disk_free_bytes disk_room
  early_entries event_loop_delay_ms gossip_awareness gossip_queued_news gossip_receive_buffer_bytes
  http_request_seconds journal_bytes members peer_behind_entries peer_differences peer_gray peer_lag_entries
  peer_link_up peer_phi queued_writes raft_applied_index raft_commit_index raft_follower_lag_entries
  raft_has_leader raft_last_index raft_proposal_ms raft_proposals_in_flight raft_role raft_running raft_save_ms
  raft_snapshot_bytes raft_snapshot_index raft_snapshot_ms raft_state_oversized_bytes raft_term raft_voters ready
  records http_requests_total
`
  .trim()
  .split(/\s+/);
const RISING = `
  gossip_deaths gossip_probe_failures gossip_probe_timeouts gossip_probes gossip_received_bytes
  gossip_received_packets gossip_refutations gossip_rejected_packets gossip_sent_bytes gossip_sent_packets
  gossip_stalled_ms gossip_stalls gossip_suspicions gossip_table_comparisons gossip_table_differences
  peer_received_bytes peer_sent_bytes raft_elections raft_leaders_seen raft_proposals_applied
  raft_proposals_refused raft_proposals_unknown raft_snapshots_restored raft_snapshots_taken raft_stalls
`
  .trim()
  .split(/\s+/);

const SAID = { by: "test", reason: null, ifVersion: null };

describe("metrics", () => {
  test("requests are counted by route, never by path", async () => {
    const node = makeNode();
    for (const key of ["a", "b/c", "d"]) await node.call("PUT", `/v1/kv/b/${key}`, { body: "x" });
    await node.call("GET", "/v1/kv/b");
    await node.call("GET", "/some/scan?x=1");
    await node.call("BREW", "/v1/kv/b/a");
    await node.call("GET", "/cluster/nodes/us-1");
    const text = await (await node.call("GET", "/metrics")).text();
    expect(text).toContain('starling_http_requests_total{route="/v1/kv/{bucket}/{key}",method="PUT",status="204"} 3');
    expect(text).toContain('route="/v1/kv/{bucket}",method="GET",status="200"} 1');
    expect(text).toContain('route="other",method="GET",status="404"} 1');
    expect(text).toContain('route="/v1/kv/{bucket}/{key}",method="other",status="405"} 1');
    expect(text).toContain('route="/cluster/nodes/{id}",method="GET"');
    expect(text).not.toContain("scan");
  });

  test("of gossip tell every figure and every reason of a reject, of peers phi and why they are gray", async () => {
    const text = await (await makeNode().call("GET", "/metrics")).text();
    for (const line of [
      "gossip_awareness 2",
      "gossip_queued_news 1",
      "gossip_probes 10",
      "gossip_probe_timeouts 4",
      "gossip_probe_failures 3",
      "gossip_suspicions 5",
      "gossip_deaths 1",
      "gossip_refutations 6",
      "gossip_sent_packets 20",
      "gossip_received_packets 21",
      "gossip_sent_bytes 2000",
      "gossip_received_bytes 2100",
      "gossip_stalls 7",
      "gossip_stalled_ms 8000",
      "gossip_stalled_seconds_total 8",
      "gossip_receive_buffer_bytes 212992",
      'gossip_rejected_packets{reason="bad-label"} 3',
      'peer_phi{peer="us-1"} 0.3',
      'peer_gray{peer="us-1",reason="slow"} 0',
    ])
      expect(text.split("\n")).toContain(`starling_${line}`);
  });

  test("what only rises is a counter that ends in _total, and is still there under its first name", async () => {
    const lines = (await (await makeNode().call("GET", "/metrics")).text()).split("\n");
    for (const [name, labels, value] of [
      ["gossip_probes", "", 10],
      ["gossip_rejected_packets", '{reason="bad-label"}', 3],
      ["raft_elections", "", 4],
      ["peer_sent_bytes", '{peer="us-1"}', 10],
    ]) {
      expect(lines).toContain(`# TYPE starling_${name}_total counter`);
      expect(lines).toContain(`starling_${name}_total${labels} ${value}`);
      expect(lines).toContain(`starling_${name}${labels} ${value}`);
    }
  });

  test("what isn't known has no line, also when it was known before", async () => {
    const node = makeNode();
    const shown = async (): Promise<string> => (await node.call("GET", "/metrics")).text();
    const known = node.replica.status();
    node.replica.status = () => ({ ...known, disk: { level: "ample", freeBytes: 5 } });
    expect(await shown()).toMatch(/^starling_disk_free_bytes 5$/m);
    expect(await shown()).toMatch(/^starling_peer_phi\{peer="us-1"\} 0\.3$/m);
    node.replica.status = () => ({ ...known, disk: { level: "ample", freeBytes: null }, peers: [] });
    expect(await shown()).not.toMatch(/^starling_(disk_free_bytes|peer_phi)/m);
  });

  test("of the control plane tell term, role, indexes, lag, elections, times, and whether autopilot is on", async () => {
    const node = makeNode();
    const lines = async (): Promise<string[]> => (await (await node.call("GET", "/metrics")).text()).split("\n");
    for (const line of [
      "raft_running 1",
      "raft_term 3",
      "raft_has_leader 1",
      'raft_role{role="leader"} 1',
      'raft_role{role="follower"} 0',
      "raft_commit_index 2",
      "raft_applied_index 1",
      "raft_snapshot_index 0",
      'raft_follower_lag_entries{follower="us-1"} 7',
      "raft_elections 4",
      "raft_leaders_seen 2",
      'raft_proposal_ms{quantile="p50"} 3',
      'raft_proposal_ms{quantile="p99"} 5',
      "raft_snapshots_taken 0",
      "raft_snapshot_bytes 0",
      "config_version 1",
      `feature_level ${LEVEL_KNOWN}`,
      "autopilot_on 1",
    ])
      expect(await lines()).toContain(`starling_${line}`);
    node.plane.lead("us-1");
    const after = await lines();
    expect(after).toContain('starling_raft_role{role="follower"} 1');
    expect(after.filter((line) => line.startsWith("starling_raft_follower_lag_entries{"))).toEqual([]);
  });

  test("times are cumulative counts below each bound", () => {
    const figures = new RequestStats();
    for (const seconds of [0.0005, 0.0006, 0.004, 9]) figures.note("/r", "GET", 200, seconds);
    figures.note("/r", "GET", 404, 0.2);
    const metrics: Readonly<Record<string, Metric<RequestStats>>> = {
      seconds: { type: "histogram", help: "", read: (requests) => requests.times() },
      count: { type: "counter", help: "", read: (requests) => requests.counts() },
    };
    const lines = textOf(metrics, figures).split("\n");
    const bucket = (le: string): string => `seconds_bucket{route="/r",method="GET",le="${le}"}`;
    for (const [le, count] of Object.entries({ "0.0005": 1, "0.001": 2, "0.0025": 2, "0.005": 3, "5": 4, "+Inf": 5 }))
      expect(lines).toContain(`${bucket(le)} ${count}`);
    expect(lines).toContain('seconds_count{route="/r",method="GET"} 5');
    expect(lines).toContain('count{route="/r",method="GET",status="404"} 1');
    expect(lines.find((line) => line.startsWith("seconds_sum"))).toMatch(/ 9\.2051$/);
  });

  test("figures of replica, gossip and loop are there", async () => {
    const node = makeNode();
    await node.call("PUT", "/v1/kv/b/k", { body: "x" });
    const text = await (await node.call("GET", "/metrics")).text();
    for (const line of [
      'starling_build_info{node="eu-1",region="eu",version="0.1.0"} 1',
      "starling_records 1",
      "starling_ready 1",
      "starling_conflicts_open 0",
      'starling_members{state="alive"} 2',
      'starling_gossip_rejected_packets{reason="bad-label"} 3',
      "starling_gossip_receive_buffer_bytes 212992",
      'starling_peer_link_up{peer="us-1"} 1',
      'starling_event_loop_delay_ms{quantile="p99"} 2',
      'starling_event_loop_delay_seconds{stat="p99"} 0.002',
    ])
      expect(text).toContain(line);
  });

  test("of disk, log, process and maintenance are there, in seconds and bytes", async () => {
    const node = makeNode();
    await node.call("PUT", "/v1/kv/b/k?w=quorum&timeoutMs=0", { body: "x" });
    await node.plane.propose({ kind: "maintenance", member: "eu-1", on: true, ...SAID });
    const lines = (await (await node.call("GET", "/metrics")).text()).split("\n");
    for (const line of [
      "starling_writes_total 1",
      "starling_data_bytes 4096",
      "starling_log_bytes 512",
      "starling_log_oldest_age_seconds 60",
      "starling_copies_served 0",
      "starling_maintenance 1",
      "starling_raft_failures_borne 0",
      'starling_level_not_met_total{request="write",level="quorum"} 1',
      "process_resident_memory_bytes 134217728",
      'starling_memory_limit_bytes{source="cgroup"} 2147483648',
      "process_cpu_seconds_total 12.5",
      "process_open_fds 40",
      'starling_disk_io_bytes_total{direction="read"} 512',
      'starling_disk_io_bytes_total{direction="written"} 8192',
    ])
      expect(lines).toContain(line);
    expect(lines).toContain("# TYPE starling_commit_seconds histogram");
    expect(lines).toContain("# TYPE starling_disk_sync_seconds histogram");
    expect(lines).toContain("starling_log_lines_dropped_total 3");
    expect(lines.filter((line) => line.startsWith("starling_backup"))).toEqual([]);
  });

  test("the age of the oldest conflict is told while there is one", async () => {
    const [node, other] = [makeNode(0), makeNode(1)];
    const ages = async (): Promise<string[]> =>
      (await (await node.call("GET", "/metrics")).text())
        .split("\n")
        .filter((line) => line.startsWith("starling_conflict_oldest_age_seconds"));
    expect(await ages()).toEqual([]);
    for (const one of [node, other]) await one.call("PUT", "/v1/kv/b/k", { body: one.replica.node });
    exchange(node, other);
    node.advance(90_000);
    expect(await ages()).toEqual(["starling_conflict_oldest_age_seconds 90"]);
  });

  test("that released versions had are still there", () => {
    const names = Object.entries(METRICS).flatMap(([name, { isGaugeToo }]) =>
      isGaugeToo ? [name, name.replace(/_total$/, "")] : [name],
    );
    const both = RISING.flatMap((name) => [name, `${name}_total`]);
    expect([...STEADY, ...both].filter((name) => !names.includes(`starling_${name}`))).toEqual([]);
  });

  test("of a peer end when it left", async () => {
    const node = makeNode();
    const ofPeers = async (): Promise<string[]> =>
      (await (await node.call("GET", "/metrics")).text()).split("\n").filter((line) => line.includes('{peer="'));
    expect(await ofPeers()).not.toEqual([]);
    const { owners } = node.replica;
    owners.set(owners.all.filter(({ id }) => id === node.replica.node));
    expect(await ofPeers()).toEqual([]);
  });

  test("two nodes in one process don't mix their figures", async () => {
    const [eu, us] = [makeNode(0), makeNode(1)];
    await eu.call("PUT", "/v1/kv/b/k", { body: "x" });
    expect(await (await us.call("GET", "/metrics")).text()).not.toContain('method="PUT"');
  });
});

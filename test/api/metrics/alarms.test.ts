import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { ALARMS, rules, yamlOf } from "../../../src/api/metrics/alarms.ts";
import { dashboard, PANELS } from "../../../src/api/metrics/dashboard.ts";
import { METRICS } from "../../../src/api/metrics/metrics.ts";
import { makeProgram } from "../../../src/cli/program.ts";

const PAGE = readFileSync(new URL("../../../docs/operate/alarms.md", import.meta.url), "utf8");
const ROUTE = 'route="/v1/kv/{bucket}/{key}"';
const EU = 'job="starling", instance="eu:7001"';
const US = 'job="starling", instance="us:7001"';
const TO_US = `${EU}, peer="us"`;

interface Case {
  /** By series: values in Prometheus' notation, one a minute. */
  readonly series: Readonly<Record<string, string>>;
  /** Minutes after which the alarm isn't on yet, and after which it is. */
  readonly silent: number;
  readonly rings: number;
  readonly summary: string;
  /** Besides `severity`; the node's by default. */
  readonly labels?: Readonly<Record<string, string>>;
}

const OF_NODE = { job: "starling", instance: "eu:7001" };
const OF_CLUSTER = { job: "starling" };
const OF_LINK = { ...OF_NODE, peer: "us" };

/** The histogram of Raft's commits, from the counts of those within half a second and within one. */
const commits = (quick: string, all: string): Record<string, string> => ({
  [`starling_raft_commit_seconds_bucket{${EU}, le="0.5"}`]: quick,
  [`starling_raft_commit_seconds_bucket{${EU}, le="1"}`]: all,
  [`starling_raft_commit_seconds_bucket{${EU}, le="+Inf"}`]: all,
  [`starling_raft_commit_seconds_count{${EU}}`]: all,
});

/** This alarm has a test of its own, because evaluating all rules for a week would take long. */
const WEEKLY = "StarlingRequestRateUnusual";

const CASES: Readonly<Record<string, Case>> = {
  StarlingNodeDown: {
    series: { [`up{${EU}}`]: "1+0x9 0+0x20" },
    silent: 11,
    rings: 12,
    summary: "eu:7001 returns no metrics",
  },
  StarlingNotReady: {
    series: { [`starling_ready{${EU}}`]: "1+0x9 0+0x20", [`starling_maintenance{${EU}}`]: "0+0x30" },
    silent: 19,
    rings: 20,
    summary: "eu:7001 is running but not ready",
  },
  StarlingNoLeader: {
    series: {
      [`starling_raft_has_leader{${EU}}`]: "1+0x4 0+0x30",
      'starling_raft_has_leader{job="starling", instance="us:7001"}': "1+0x9 0+0x20",
    },
    silent: 10,
    rings: 11,
    summary: "No node knows a leader",
    labels: OF_CLUSTER,
  },
  StarlingElectionStorm: {
    series: { [`starling_raft_elections_total{${EU}}`]: "3+0x20 4+1x30" },
    silent: 22,
    rings: 40,
    summary: "15 elections within 15 minutes",
    labels: OF_CLUSTER,
  },
  StarlingQuorumAtRisk: {
    series: {
      [`starling_raft_voters{${EU}}`]: "3+0x30",
      [`starling_raft_failures_borne{${EU}}`]: "1+0x9 0+0x20",
      [`starling_raft_follower_last_contact_seconds{${EU}, follower="us"}`]: "0+0x9 30+60x20",
    },
    silent: 19,
    rings: 20,
    summary: "The leader eu:7001 has no voter to spare",
  },
  StarlingRaftCommitsSlow: {
    series: commits("0+0x40", "0+0x9 1+1x30"),
    silent: 22,
    rings: 30,
    summary: "Half of Raft's commits take more than 750ms",
    labels: OF_CLUSTER,
  },
  StarlingRaftLogLarge: {
    series: { [`starling_raft_log_bytes{${EU}}`]: "4194304+0x9 20971520+0x20" },
    silent: 19,
    rings: 20,
    summary: "The Raft log of eu:7001 has grown to 20MiB",
  },
  StarlingPeerUnreachable: {
    series: { [`starling_peer_link_up{${TO_US}}`]: "1+0x9 0+0x20" },
    silent: 19,
    rings: 20,
    summary: "eu:7001 has no link to us",
    labels: OF_LINK,
  },
  StarlingIssuerUnreachable: {
    series: { [`starling_issuer_reachable{${EU}, issuer="shop"}`]: "1+0x9 0+0x20" },
    silent: 24,
    rings: 25,
    summary: "eu:7001 can't fetch the keys of issuer shop",
    labels: { ...OF_NODE, issuer: "shop" },
  },
  StarlingReplicationLag: {
    series: {
      [`starling_peer_link_up{${TO_US}}`]: "0+0x9 1+0x20",
      [`starling_peer_lag_entries{${TO_US}}`]: "2500+0x30",
    },
    silent: 19,
    rings: 20,
    summary: "us is missing 2.5k writes of eu:7001, though the link is up",
    labels: OF_LINK,
  },
  StarlingDiskRoom: {
    series: { [`starling_disk_room{${EU}}`]: "3+0x9 2+0x20" },
    silent: 10,
    rings: 11,
    summary: "The disk of eu:7001 is nearly full",
  },
  StarlingDiskFullSoon: {
    series: {
      [`starling_disk_room{${EU}}`]: "3+0x200",
      [`starling_disk_free_bytes{${EU}}`]: "100000000000-100000000x200",
    },
    silent: 119,
    rings: 120,
    summary: "The disk of eu:7001 will be full within three days",
  },
  StarlingDamagedRows: {
    series: { [`starling_damaged_leaves{${EU}}`]: "0+0x9 4+0x20" },
    silent: 24,
    rings: 25,
    summary: "eu:7001 has damaged records that no other node has healed",
  },
  StarlingClockWrong: {
    series: {
      [`starling_clock_suspect{${EU}}`]: "0+0x9 1+0x20",
      [`starling_health_check_status{${EU}, check="clock"}`]: "0+0x9 2+0x20",
    },
    silent: 14,
    rings: 15,
    summary: "The clock of eu:7001 differs from the others",
  },
  StarlingConflictsPileUp: {
    series: { [`starling_conflicts_open{${EU}}`]: "100+2x200" },
    silent: 15,
    rings: 100,
    summary: "300 open conflicts, and their number rises",
    labels: OF_CLUSTER,
  },
  StarlingCertificateEnds: {
    series: {
      [`starling_certificate_begins_seconds{${EU}}`]: "-7000000+0x30",
      [`starling_certificate_expires_seconds{${EU}}`]: "776000+0x30",
    },
    silent: 9,
    rings: 20,
    summary: "The certificate of eu:7001 expires in 8d 23h 13m 20s",
  },
  StarlingSlow: {
    series: { [`starling_event_loop_delay_ms{${EU}, quantile="p99"}`]: "3+0x9 400+0x20" },
    silent: 19,
    rings: 20,
    summary: "eu:7001 responds up to 400 ms late",
    labels: { ...OF_NODE, quantile: "p99" },
  },
  StarlingErrors: {
    series: {
      [`starling_http_requests_total{${EU}, ${ROUTE}, status="200"}`]: "0+1000x40",
      [`starling_http_requests_total{${EU}, ${ROUTE}, status="503"}`]: "0+0x9 20+20x30",
    },
    silent: 14,
    rings: 30,
    summary: "eu:7001 failed 100 requests within 5 minutes",
  },
  StarlingShardsShort: {
    series: { [`starling_shards_short_of_copies{${EU}}`]: "0+0x9 3+0x60" },
    silent: 54,
    rings: 55,
    summary: "3 shards have too few copies",
    labels: OF_CLUSTER,
  },
  StarlingHomeNeedsNode: {
    series: { [`starling_homes_needing_nodes{${EU}}`]: "0+0x9 2+0x60" },
    silent: 39,
    rings: 40,
    summary: "2 homes need another node",
    labels: OF_CLUSTER,
  },
  StarlingBackupOld: {
    series: { [`starling_backup_last_seconds{${EU}}`]: "0+0x30", [`starling_backup_late{${EU}}`]: "0+0x9 1+0x20" },
    silent: 19,
    rings: 20,
    summary: "The newest backup is too old, or there is none",
    labels: OF_CLUSTER,
  },
  StarlingCheckFails: {
    series: {
      [`starling_health_check_status{${EU}, check="audit"}`]: "0+0x9 2+0x20",
      [`starling_health_check_status{${US}, check="audit"}`]: "0+0x12 2+0x20",
      [`starling_health_check_status{${EU}, check="moves"}`]: "1+0x30",
    },
    silent: 24,
    rings: 25,
    summary: "The health check audit fails at 2 of the nodes",
    labels: { ...OF_CLUSTER, check: "audit" },
  },
  StarlingMaintenanceLasts: {
    series: { [`starling_maintenance{${EU}}`]: "0+0x9 1+0x70", [`starling_maintenance{${US}}`]: "1+0x9 0+0x70" },
    silent: 69,
    rings: 70,
    summary: "eu:7001 has been in maintenance for an hour",
  },
  StarlingCheckWarns: {
    series: { [`starling_health_check_status{${EU}, check="rebalance"}`]: "0+0x9 1+0x130" },
    silent: 129,
    rings: 130,
    summary: "The health check rebalance has warned for two hours",
    labels: { ...OF_CLUSTER, check: "rebalance" },
  },
};

/** Other causes of the same alarms. */
const MORE_CASES: Readonly<Record<string, Case>> = {
  // Many small entries.
  StarlingRaftLogLarge: {
    series: {
      [`starling_raft_log_bytes{${EU}}`]: "2097152+0x30",
      [`starling_raft_last_index{${EU}}`]: "51000+0x9 61000+0x20",
      [`starling_raft_snapshot_index{${EU}}`]: "50000+0x30",
    },
    silent: 19,
    rings: 20,
    summary: "The Raft log of eu:7001 has grown to 2MiB",
  },
  // Without `backup.to`.
  StarlingBackupOld: {
    series: { [`starling_ready{${EU}}`]: "1+0x30" },
    silent: 9,
    rings: 10,
    summary: "The newest backup is too old, or there is none",
    labels: OF_CLUSTER,
  },
  // In a cluster of two nodes.
  StarlingClockWrong: {
    series: {
      [`starling_clock_suspect{${EU}}`]: "0+0x30",
      [`starling_health_check_status{${EU}, check="clock"}`]: "0+0x9 2+0x20",
    },
    silent: 14,
    rings: 15,
    summary: "The clock of eu:7001 differs from the others",
    labels: { ...OF_NODE, check: "clock" },
  },
};

/** A cluster in which all is well, though it may look bad at first sight. */
const CALM: Readonly<Record<string, string>> = {
  [`up{${EU}}`]: "1+0x200",
  [`starling_ready{${EU}}`]: "1+0x200",
  [`starling_maintenance{${EU}}`]: "0+0x200",
  // It is being upgraded: first not ready, then away for half an hour.
  'starling_maintenance{job="starling", instance="us:7001"}': "0+0x120 1+0x49 stale",
  'starling_ready{job="starling", instance="us:7001"}': "1+0x120 0+0x49 stale",
  // One node after the other is in maintenance, for hours. A move is paused for an hour, and a link is down for nine minutes.
  [`starling_health_check_status{${EU}, check="maintenance"}`]: "1+0x200",
  [`starling_health_check_status{${EU}, check="moves"}`]: "0+0x110 1+0x59 0+0x30",
  [`starling_health_check_status{${EU}, check="links"}`]: "0+0x190 2+0x8",
  'up{job="starling", instance="us:7001"}': "1+0x170 0+0x30",
  'up{job="another", instance="x"}': "0+0x200",
  [`starling_raft_has_leader{${EU}}`]: "1+0x200",
  [`starling_raft_elections_total{${EU}}`]: "40+0x100 42+0x100",
  // Two voters restart right after each other, for four minutes each.
  [`starling_raft_voters{${EU}}`]: "3+0x200",
  [`starling_raft_failures_borne{${EU}}`]: "1+0x52 0+0x7 1+0x140",
  [`starling_raft_follower_last_contact_seconds{${EU}, follower="us"}`]: "0+0x52 60+60x3 0+0x143",
  [`starling_raft_follower_last_contact_seconds{${EU}, follower="ap"}`]: "0+0x56 60+60x3 0+0x139",
  // Of two nodes, the one that doesn't vote is away.
  'starling_raft_voters{job="starling-pair", instance="a"}': "1+0x200",
  'starling_raft_failures_borne{job="starling-pair", instance="a"}': "0+0x200",
  'starling_raft_follower_last_contact_seconds{job="starling-pair", instance="a", follower="b"}': "0+60x200",
  // The only two commits of an hour are slow. Later there are many, and a tenth of them is slow.
  ...commits("0+0x100 9+9x100", "0+0x47 2+0x52 12+10x100"),
  [`starling_raft_log_bytes{${EU}}`]: "4194304+0x200",
  [`starling_raft_last_index{${EU}}`]: "51000+0x200",
  [`starling_raft_snapshot_index{${EU}}`]: "50000+0x200",
  // The link is down for nine minutes, and writes wait.
  [`starling_peer_link_up{${TO_US}}`]: "1+0x190 0+0x8",
  [`starling_peer_lag_entries{${TO_US}}`]: "0+0x190 9000+0x8",
  [`starling_disk_room{${EU}}`]: "3+0x200",
  [`starling_disk_free_bytes{${EU}}`]: "100000000000-1000000x200",
  [`starling_damaged_leaves{${EU}}`]: "0+0x200",
  [`starling_clock_suspect{${EU}}`]: "0+0x200",
  [`starling_conflicts_open{${EU}}`]: "5000+0x200",
  // It lives for a day, and is renewed after half of it.
  [`starling_certificate_begins_seconds{${EU}}`]: "0+0x200",
  [`starling_certificate_expires_seconds{${EU}}`]: "86400+0x200",
  [`starling_event_loop_delay_ms{${EU}, quantile="p99"}`]: "20+0x200",
  [`starling_http_requests_total{${EU}, ${ROUTE}, status="200"}`]: "0+1000x200",
  [`starling_http_requests_total{${EU}, ${ROUTE}, status="503"}`]: "0+5x200",
  [`starling_http_requests_total{${EU}, route="/health/ready", status="503"}`]: "0+500x200",
  [`starling_http_requests_total{${EU}, route="consul", status="501"}`]: "0+500x200",
  [`starling_backup_last_seconds{${EU}}`]: "0+60x200",
  [`starling_backup_late{${EU}}`]: "0+0x200",
  'starling_backup_late{job="starling", instance="us:7001"}': "1+0x200",
};

const namesIn = (expression: string): string[] =>
  [...expression.matchAll(/\b(?:starling|process)_\w+/g)].map(([name]) =>
    name in METRICS ? name : name.replace(/_(?:bucket|sum|count)$/, ""),
  );

test("rules and panels name only metrics that there are", () => {
  const expressions = [
    ...Object.values(ALARMS).map(({ when }) => when),
    ...Object.values(PANELS).map(({ expr }) => expr),
  ];
  const names = expressions.flatMap(namesIn);
  expect(names.length).toBeGreaterThan(40);
  expect(names.filter((name) => !(name in METRICS))).toEqual([]);
});

test("the manual has an entry for each alarm, which says what it means and what to do", () => {
  const entries = PAGE.split(/\n### /).slice(1);
  expect(entries.map((entry) => entry.split("\n")[0])).toEqual(Object.keys(ALARMS));
  for (const [i, { why }] of Object.values(ALARMS).entries()) {
    expect(entries[i]?.replaceAll("\n", " ")).toContain(why);
    expect(entries[i]).toMatch(/\n- /);
  }
});

test("each command that the manual names there exists", () => {
  const never = (): never => {
    throw new Error("no command is run here");
  };
  const program = makeProgram({
    version: "0",
    main: "",
    runNode: never,
    waitFor: never,
    recover: never,
    openRestoring: never,
  });
  const typed = [...PAGE.matchAll(/(?:`|\n)starling ([a-z][a-z ]*)/g)].map(([, words = ""]) =>
    words.trim().split(/ +/),
  );
  expect(typed.length).toBeGreaterThan(10);
  for (const words of typed) {
    let command: ReturnType<typeof makeProgram> | undefined = program;
    for (const word of words) {
      if (command?.commands.length === 0) break;
      command = command?.commands.find((one) => one.name() === word);
    }
    expect(command, words.join(" ")).toBeDefined();
  }
});

test("the dashboard has all panels side by side", () => {
  const { panels } = dashboard() as { panels: { title: string; gridPos: { x: number; y: number } }[] };
  expect(panels.map(({ title }) => title)).toEqual(Object.keys(PANELS));
  expect(new Set(panels.map(({ gridPos }) => `${gridPos.x} ${gridPos.y}`)).size).toBe(panels.length);
});

const hasPromtool = spawnSync("promtool", ["--version"]).status === 0;
if (!hasPromtool) console.warn("the rules are not run: promtool (Debian's package prometheus) is missing");

describe.skipIf(!hasPromtool)("Prometheus (skipped without promtool)", () => {
  function promtool(command: readonly string[], files: Readonly<Record<string, string>>): string {
    const folder = mkdtempSync(join(tmpdir(), "starling-rules-"));
    try {
      for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
      const { status, stdout, stderr } = spawnSync("promtool", command, { cwd: folder, encoding: "utf8" });
      return status === 0 ? "" : `${stdout}${stderr}`;
    } finally {
      rmSync(folder, { recursive: true });
    }
  }
  const RULES = { "rules.yml": yamlOf(rules("https://wiki.example.com/alarms")) };

  test("takes the rules, and the expressions of all panels", () => {
    expect(promtool(["check", "rules", "rules.yml"], RULES)).toBe("");
    const panels = Object.values(PANELS).map(({ expr }, i) => ({
      record: `panel:${i}`,
      expr: expr.replaceAll("$__rate_interval", "1m"),
    }));
    const groups = [{ name: "panels", rules: panels }];
    expect(promtool(["check", "rules", "panels.yml"], { "panels.yml": JSON.stringify({ groups }) })).toBe("");
  });

  test("rings for each alarm when its time has come, also beside a healthy cluster, and never in that one", () => {
    expect(Object.keys(CASES)).toEqual(Object.keys(ALARMS).filter((name) => name !== WEEKLY));
    const inputOf = (series: Readonly<Record<string, string>>): unknown =>
      Object.entries(series).map(([name, values]) => ({ series: name, values }));
    /** The series of another cluster that a rule reads. */
    const otherFor = (when: string): Record<string, string> =>
      Object.fromEntries(
        Object.entries(CALM)
          .filter(([name]) => when.includes(name.replace(/\{.*/, "")))
          .map(([name, values]) => [name.replace('"starling"', '"starling-2"'), values]),
      );
    const cases = [...Object.entries(CASES), ...Object.entries(MORE_CASES)];
    const tests = cases.map(([alertname, { series, silent, rings, summary, labels = OF_NODE }]) => {
      const { severity, why, when } = ALARMS[alertname] as (typeof ALARMS)[string];
      const page = `https://wiki.example.com/alarms#${alertname.toLowerCase()}`;
      const annotations = { summary, description: why, runbook_url: page };
      const alert = { exp_labels: { ...labels, severity }, exp_annotations: annotations };
      return {
        name: alertname,
        interval: "1m",
        input_series: inputOf({ ...otherFor(when), ...series }),
        alert_rule_test: [
          { eval_time: `${silent}m`, alertname, exp_alerts: [] },
          { eval_time: `${rings}m`, alertname, exp_alerts: [alert] },
        ],
      };
    });
    const calm = {
      name: "a healthy cluster",
      interval: "1m",
      input_series: inputOf(CALM),
      alert_rule_test: Object.keys(ALARMS).flatMap((alertname) =>
        [60, 165, 199].map((minute) => ({ eval_time: `${minute}m`, alertname, exp_alerts: [] })),
      ),
    };
    const all = { rule_files: ["rules.yml"], evaluation_interval: "1m", tests: [...tests, calm] };
    expect(promtool(["test", "rules", "tests.yml"], { ...RULES, "tests.yml": JSON.stringify(all) })).toBe("");
  });

  test("rings if the request rate stays far from that of the week before, and only then", () => {
    const STEP_S = 600;
    const WEEK = (7 * 86_400) / STEP_S;
    /** A counter that rises at one rate a second for a week and an hour, and then at each later rate for an hour. */
    const counterOf = (usual: number, ...later: number[]): string => {
      const rates = [...Array(WEEK + 6).fill(usual), ...later.flatMap((rate) => Array(6).fill(rate))];
      const totals = [0];
      for (const rate of rates) totals.push((totals.at(-1) ?? 0) + rate * STEP_S);
      return totals.join(" ");
    };
    const requests = (job: string, values: string, labels = ROUTE): object => ({
      series: `starling_http_requests_total{job="${job}", ${labels}}`,
      values,
    });
    const input_series = [
      requests("rise", counterOf(10, 40, 40)),
      requests("fall", counterOf(10, 2, 2)),
      requests("fall", counterOf(50, 50, 50), 'route="/health/ready"'),
      // After a restart, no client has come back.
      requests("gone", counterOf(10)),
      { series: 'starling_ready{job="gone"}', values: `1+0x${WEEK + 18}` },
      requests("doubled", counterOf(10, 20, 20)),
      requests("halved", counterOf(10, 5, 5)),
      requests("burst", counterOf(10, 35, 10)),
      requests("quiet-rise", counterOf(0.1, 0.9, 0.9)),
      requests("quiet-fall", counterOf(0.9, 0, 0)),
      requests("new", `_x${WEEK} 0+60000x18`),
    ];
    const all = rules().groups.flatMap((group) => group.rules);
    const rule = all.find(({ alert }) => alert === WEEKLY) as (typeof all)[number];
    const exp_alerts = Object.entries({ rise: 40, fall: 2, gone: 0 }).map(([job, rate]) => ({
      exp_labels: { job, severity: "ticket" },
      exp_annotations: { ...rule.annotations, summary: `${rate} requests a second, far from the rate of a week ago` },
    }));
    const alert_rule_test = [
      { eval_time: "1w2h", alertname: WEEKLY, exp_alerts: [] },
      { eval_time: "1w2h50m", alertname: WEEKLY, exp_alerts },
    ];
    const tests = [{ interval: "10m", input_series, alert_rule_test }];
    const files = {
      // Prometheus forgets a sample after five minutes, so the rule is evaluated at the times of the samples.
      "rules.yml": yamlOf({ groups: [{ name: "weekly", rules: [rule] }] }),
      "tests.yml": JSON.stringify({ rule_files: ["rules.yml"], evaluation_interval: "10m", tests }),
    };
    expect(promtool(["test", "rules", "tests.yml"], files)).toBe("");
  });
});

import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import {
  agreed,
  alike,
  another,
  elected,
  inCluster,
  POLICY,
  startOne,
  voters,
} from "../../cluster/control-plane/clusters.ts";
import { joinWish, tokenWish } from "../../cluster/control-plane/joining.ts";
import { clientAt, withHome } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { beginMove, movesEnded } from "../../sim/moves.ts";
import { put } from "../../sim/scenarios/kit.ts";
import type { Json } from "../http/harness.ts";

// Metrics, health checks and audit lines of simulated nodes, as an operator reads them.

/** NaN if the series has no line. */
async function metric(c: SimCluster, node: string, series: string): Promise<number> {
  const lines = (await clientAt(c, node)("GET /metrics")).text.split("\n");
  return Number(lines.find((line) => line.startsWith(`starling_${series} `))?.split(" ")[1]);
}

/** What the checks `lag` and `elections` find wrong at the nodes that run. */
async function faults(c: SimCluster): Promise<string[]> {
  const found: string[] = [];
  for (const node of c.names.filter((name) => c.member(name).running))
    for (const { name, ok, detail } of (await clientAt(c, node)("GET /cluster/health")).json.checks)
      if (!ok && ["lag", "elections"].includes(name)) found.push(`${node} ${name}: ${detail}`);
  return found;
}

function withThree(run: (c: SimCluster, leader: string, other: string) => Promise<void>): Promise<void> {
  return inCluster(1, async (c) => {
    await c.startAll();
    await voters(c, 3);
    await c.kernel.sleep(3_000);
    const leader = await elected(c);
    await run(c, leader, another(c, leader));
  });
}

it("a change, a snapshot and a join each move their metrics", () =>
  withThree(async (c, leader, other) => {
    const counts = (): Promise<number[]> =>
      Promise.all([metric(c, leader, "raft_commit_seconds_count"), metric(c, other, "raft_apply_seconds_count")]);
    const [before, seconds] = [await counts(), await metric(c, leader, "raft_commit_seconds_sum")];
    await agreed(c, other, POLICY);
    expect(await counts()).toEqual(before.map((n) => n + 1));
    const took = (await metric(c, leader, "raft_commit_seconds_sum")) - seconds;
    expect(took > 0 && took < 0.5).toBe(true);
    expect(await metric(c, leader, 'raft_heartbeat_seconds_bucket{le="0.5"}')).toBeGreaterThan(0);

    expect(await metric(c, other, "raft_log_bytes")).toBeGreaterThan(100);
    await clientAt(c, other)("POST /cluster/snapshot");
    expect(await metric(c, other, "raft_log_bytes")).toBe(0);
    expect(await metric(c, other, 'raft_snapshot_duration_seconds_count{operation="take"}')).toBe(1);
    expect(await metric(c, leader, 'raft_snapshots_sent_total{result="failed"}')).toBe(0);

    const wallMs = Math.floor(present(c.member(leader).node, "it runs").env.clock.wallMs());
    await agreed(c, leader, tokenWish(c, 1, wallMs));
    await agreed(c, leader, joinWish(c, { name: "sa", region: "sa", replace: null }));
    await alike(c);
    for (const node of c.names) expect(await metric(c, node, "member_joins_total")).toBe(1);
    await c.stop(other);
    await startOne(c, other);
    await c.kernel.sleep(3_000);
    expect(await metric(c, other, "member_joins_total")).toBe(0);
  }));

it("a voter may fail at each scrape until one is cut off, and then both sides count the silence", () =>
  withThree(async (c, leader, other) => {
    const contacts = (): Promise<number[]> =>
      Promise.all([
        metric(c, leader, `raft_follower_last_contact_seconds{follower="${other}"}`),
        metric(c, other, "raft_last_contact_seconds"),
      ]);
    for (let i = 0; i < 60; i++, await c.kernel.sleep(17))
      expect(await metric(c, leader, "raft_failures_borne")).toBe(1);
    for (const seconds of await contacts()) expect(seconds).toBeLessThan(1);
    for (const node of c.names) if (node !== other) c.kernel.cut(node, other);
    await c.kernel.sleep(10_000);
    for (const seconds of await contacts()) expect(Math.round(seconds)).toBe(10);
    expect(await metric(c, leader, "raft_failures_borne")).toBe(0);
    expect(await metric(c, leader, "raft_last_contact_seconds")).toBe(0);
  }));

it("`lag` fails at a member whose disk takes no entries and at its leader, until there is room", () =>
  withThree(async (c, leader, other) => {
    const { disk } = present(c.member(other).node, "it runs");
    disk.isFull = true;
    await agreed(c, leader, POLICY);
    await c.kernel.sleep(25_000);
    expect(await faults(c)).toEqual([]);
    await c.kernel.sleep(10_000);
    const found = (await faults(c)).join("\n");
    expect(found).toContain(`${leader} lag: members are missing committed Raft entries: ${other} (for 35 s)`);
    expect(found).toContain(`${other} lag: committed Raft entries have waited 35 s`);
    disk.isFull = false;
    await c.kernel.sleep(3_000);
    expect(await faults(c)).toEqual([]);
  }));

it("`elections` fails when the sixth leader is lost", () =>
  withThree(async (c) => {
    for (let lost = 0; lost < 6; lost++) {
      expect(await faults(c)).toEqual([]);
      c.stall(await elected(c), 8_000);
      await c.kernel.sleep(12_000);
    }
    expect(await faults(c)).toEqual(c.names.map((node) => expect.stringContaining(`${node} elections: 6 unplanned`)));
  }));

it.each([1, 2, 3])("neither check fails in a fresh cluster of %i, or in its slow rolling restart", (size) =>
  inCluster(
    size,
    async (c) => {
      const staysCalm = async (): Promise<void> => {
        for (let i = 0; i < 20; i++, await c.kernel.sleep(250)) expect(await faults(c)).toEqual([]);
      };
      await c.startAll();
      await staysCalm();
      await voters(c, size === 3 ? 3 : 1);
      for (const node of c.names) {
        await c.stop(node);
        if (size === 3) await agreed(c, await elected(c), { ...POLICY, bucket: node });
        await c.kernel.sleep(35_000);
        expect(await faults(c)).toEqual([]);
        await startOne(c, node);
        await staysCalm();
      }
    },
    { nodes: ["eu", "us", "ap"].slice(0, size).map((name) => ({ name, region: name })) },
  ),
);

it("a read counts once as a hit or a miss, without a home and in a shard", () =>
  withHome(1, {}, async (c) => {
    const total = async (series: string): Promise<number> =>
      (await Promise.all(c.names.map((node) => metric(c, node, series)))).reduce((a, b) => a + b);
    const readsCount = async (): Promise<void> => {
      await put(c, "eu1", "k", 1);
      const [hits, misses] = [await total("cache_hits_total"), await total("cache_misses_total")];
      for (const key of ["k", "k", "absent"]) await clientAt(c, "eu1")(`GET /v1/kv/b/${key}`);
      expect([await total("cache_hits_total"), await total("cache_misses_total")]).toEqual([hits + 2, misses + 1]);
    };
    await readsCount();
    await beginMove(c, "eu1", "eu");
    await movesEnded(c);
    await readsCount();
  }));

it("sync, repair and snapshot each leave one line in the audit log, and none if the request is wrong", () =>
  withThree(async (c, _, other) => {
    const ask = clientAt(c, other);
    for (const what of ["sync", "repair", "snapshot"]) {
      expect((await ask(`POST /cluster/${what}?wrong=1`)).status).toBe(400);
      await ask(`POST /cluster/${what}`);
      const answer = await c.request(other, { method: "GET", path: `/v1/audit?what=${what}` });
      const line: Json = JSON.parse(await answer.text());
      expect(line).toMatchObject({ what, node: other, by: "anonymous", request: expect.any(String) });
    }
  }));

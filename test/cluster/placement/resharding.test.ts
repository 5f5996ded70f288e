import { describe, expect, it } from "vitest";
import { spansOf } from "../../../src/cli/backup/home-spans.ts";
import { mergeTargets } from "../../../src/cluster/backup/archive/merged-targets.ts";
import { verifyCluster } from "../../../src/cluster/backup/archive/verify-all.ts";
import { startPrivately } from "../../../src/cluster/backup/restore/private-node.ts";
import { configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import { parseRegion } from "../../../src/kernel/ids.ts";
import { startNode } from "../../../src/node/node.ts";
import type { Target } from "../../../src/runtime/env/backup-target.ts";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { foldersAt, founded, newestState, nodesIn, runningAt, sendJson, setHome, settled } from "../../sim/homes.ts";
import { changeMove, moved, phaseOf, setApart } from "../../sim/moves.ts";
import { del, get, json, ops, put, said } from "../../sim/scenarios/kit.ts";
import { inCluster, startOne } from "../control-plane/clusters.ts";
import { archiveIn, backUpNow, digestsOf, placesOf, Restorer, withBackups } from "./backups-kit.ts";

/** RESHARD_BUCKETS=1000 is the large run. */
const BUCKETS = Number(process.env.RESHARD_BUCKETS ?? 10);
const EU = { buckets: ["b"], regions: { eu: "all" }, shards: 1, together: "/" };
const increment = (by: number) => [{ op: "increment", by }];

function inHome(nodes: number, run: (c: SimCluster) => Promise<void>, more: Partial<SimClusterOptions> = {}) {
  const whole = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", EU);
    await run(c);
    expect(c.names.map((node) => c.member(node).failure)).toEqual(c.names.map(() => null));
  };
  const tuning = () => ({ layout: { partitionBits: 2, leafBits: 3 } });
  return inCluster(1, whole, { nodes: nodesIn({ eu: nodes }), tuning, ...more });
}

const send = async (c: SimCluster, method: string, path: string, body: unknown = {}, node = "eu1"): Promise<string> =>
  said(await sendJson(c, node, method, path, body));
const set = (c: SimCluster, body: object, query = ""): Promise<string> =>
  send(c, "PUT", `/cluster/homes/eu${query}`, body);
const auditOf = async (c: SimCluster) => (await c.request("eu1", { method: "GET", path: "/v1/audit" })).text();
const reshardingIn = (c: SimCluster) => newestState(c).sharding?.resharding;
const leaderOf = (c: SimCluster): string => runningAt(c, "eu1").plane.status().leader ?? "";

async function ended(c: SimCluster): Promise<void> {
  await c.until(() => !reshardingIn(c), 120_000 + 1_000 * BUCKETS, "the resharding ends");
  await settled(c);
}

async function resharded(c: SimCluster, shards: number): Promise<void> {
  expect(await set(c, { shards })).toMatch(/^200/);
  await ended(c);
}

/** Begins a resharding, and pauses it at the move of this bucket. */
async function pausedAt(c: SimCluster, bucket: string): Promise<void> {
  const begun = set(c, { shards: 2 });
  while (!phaseOf(c, bucket)) await c.kernel.sleep(1);
  await changeMove(c, "eu1", "pause", bucket);
  expect(await begun).toMatch(/^200/);
}

/** More than one group: b0 to b7 move first. */
async function counters(c: SimCluster, count = 9): Promise<string[]> {
  const buckets = Array.from({ length: count }, (_, i) => `b${i}`);
  for (const bucket of buckets) await send(c, "POST", `/v1/ops/${bucket}/n`, { ops: increment(7) });
  return buckets;
}

async function expectCounters(c: SimCluster, buckets: readonly string[]): Promise<void> {
  for (const bucket of buckets) expect([bucket, await c.getJson("eu1", `/v1/kv/${bucket}/n`)]).toEqual([bucket, 7]);
}

it("the audit log names shard, source and target of a transfer", () =>
  inHome(2, async (c) => {
    await setHome(c, "one", { buckets: ["c"], regions: { eu: 1 }, shards: 1 });
    const from = newestState(c).homes.get("one")?.holders[0]?.holds[0];
    const transfer = { shard: "one.0", from, to: from === "eu1" ? "eu2" : "eu1" };
    expect(await send(c, "POST", "/cluster/rebalance/move", transfer)).toMatch(/^20/);
    await settled(c);
    expect(await auditOf(c)).toContain(JSON.stringify(transfer));
  }));

describe("a resharding", () => {
  it("keeps the home's name, its buckets and its pins, up and down", { timeout: 60_000 + 1_000 * BUCKETS }, () =>
    inHome(1, async (c) => {
      const buckets = await counters(c, BUCKETS);
      await send(c, "POST", "/v1/ops/orders/n", { ops: increment(7) });
      await moved(c, "eu1", "eu", "orders");
      expect(await set(c, { shards: 2 }, "?dryRun")).toMatch(/^200.*"fromShards":1.*groups of 8/);
      expect(reshardingIn(c)).toBeUndefined();
      for (const [shards, folders] of [
        [2, ["eu_1.0", "eu_1.1"]],
        [1, ["eu_2.0"]],
      ] as const) {
        await resharded(c, shards);
        expect([foldersAt(c, "eu1"), [...newestState(c).pins.keys()]]).toEqual([folders, ["orders"]]);
        const homes = [{ home: "eu", shards, buckets: ["b"], moved: ["orders"] }];
        expect(await c.getJson("eu1", "/cluster/homes")).toMatchObject({ homes });
        await expectCounters(c, [...buckets, "orders"]);
      }
      expect(JSON.stringify(await c.getJson("eu1", "/v1/buckets"))).not.toContain("eu_");
      await c.getJson("eu1", "/v1/partitions?shard=eu.0");
      expect(await send(c, "POST", "/v1/buckets/b0/move", { to: "eu" })).toMatch(/^409.*same-home/);
    }),
  );

  it("shows its progress, refuses what would disturb it, and turns back", () =>
    inHome(1, async (c) => {
      const buckets = await counters(c);
      expect(await set(c, { shards: 2, outside: "refuse" })).toMatch(/^400.*two changes/);
      expect(await set(c, { shards: 128 })).toMatch(/^409.*its old and its new shards count/);
      await pausedAt(c, "b8");
      const resharding = { fromShards: 1, progress: { done: 8, total: 9 }, waitsFor: "the move of b8 is paused" };
      const homes = [{ home: "eu", shards: 2, buckets: ["b"], moved: [], resharding }];
      expect(await c.getJson("eu1", "/cluster/homes")).toMatchObject({ homes });
      expect(await auditOf(c)).toMatch(/config.reshard".*"home":"eu","fromShards":1,"shards":2/);
      for (const again of [{ shards: 2 }, { outside: "refuse" }]) expect(await set(c, again)).toMatch(/^200/);
      for (const refusal of [
        await set(c, { shards: 4 }),
        await set(c, { buckets: ["b", "c"] }),
        await send(c, "DELETE", "/cluster/homes/eu"),
        await send(c, "POST", "/v1/buckets/b8/move/cancel"),
      ])
        expect(refusal).toMatch(/^409.*home-reshards/);
      const across = { op: "take", counter: { bucket: "b8", key: "x/stock" } };
      expect(await send(c, "POST", "/v1/holds/b0/x/ann?ttl=1h", across)).toMatch(/^503.*is being resharded/);
      await send(c, "POST", "/v1/ops/born-later/n", { ops: increment(7) });
      await resharded(c, 1);
      expect([foldersAt(c, "eu1"), newestState(c).pins.size]).toEqual([["eu.0"], 0]);
      expect(await c.getJson("eu1", "/cluster/homes/eu")).toMatchObject({ outside: "refuse", buckets: ["b"] });
      await expectCounters(c, [...buckets, "born-later"]);
    }));

  it("keeps holds across buckets, receipts of an empty bucket, sessions, quotas and encrypted buckets", () =>
    inHome(
      2,
      async (c) => {
        await send(c, "POST", "/v1/ops/b-stock/x/seats", { ops: [{ op: "bound", value: 5, min: 0 }] });
        const take = { op: "take", counter: { bucket: "b-stock", key: "x/seats" } };
        for (const answer of [
          await send(c, "POST", "/v1/holds/b-carts/x/ann?ttl=1h", take),
          await said(await c.request("eu1", { method: "PUT", path: "/v1/buckets/b-secret/key" })),
          await said(await c.request("eu1", { method: "PUT", path: "/v1/buckets/b-empty/key" })),
          await send(c, "PUT", "/v1/buckets/b-rows", { quota: "4KiB" }),
          await send(c, "PUT", "/v1/kv/b-rows/k", { n: 3 }),
        ])
          expect(answer).toMatch(/^20/);
        const written = await c.request("eu1", { method: "PUT", path: "/v1/kv/b-secret/k", headers: json, body: "1" });
        const once = () => put(c, "eu1", "job", 1, "", { "idempotency-key": "once" });
        await once();
        await del(c, "eu1", "job");
        await resharded(c, 2);
        await once();
        expect(await get(c, "eu1", "job")).toBe(404);
        expect(await send(c, "POST", "/v1/holds/b-carts/x/ann?w=all", { op: "giveBack" })).toMatch(/^20/);
        expect(await c.getJson("eu1", "/v1/kv/b-stock/x/seats")).toBe(5);
        const headers = { "starling-session": written.headers.get("starling-session") ?? "" };
        const read = await c.request("eu2", { method: "GET", path: "/v1/kv/b-secret/k?r=session", headers });
        expect(await said(read)).toBe("200 1");
        expect([...newestState(c).bucketKeys.values()].map(({ homes }) => homes)).toEqual([["eu_1"], ["eu_1"]]);
        await send(c, "PUT", "/v1/kv/b-rows/k/large", "x".repeat(5_000));
        await c.kernel.sleep(3_000);
        expect(await send(c, "PUT", "/v1/kv/b-rows/k/more", "x".repeat(5_000))).toContain("quota");
      },
      { wrappingKeys: () => ({ find: async () => [new Uint8Array(32).fill(7)], destroy: async () => null }) },
    ));

  it("waits for a member that is cut off with a bucket's first write, and outlasts its leader", () =>
    inHome(3, async (c) => {
      await put(c, "eu1", "k", 1);
      await pausedAt(c, "b");
      const apart = leaderOf(c) === "eu3" ? "eu2" : "eu3";
      setApart(c, apart);
      expect(await send(c, "POST", "/v1/ops/b-first/n?w=node", { ops: increment(7) }, apart)).toMatch(/^20/);
      await changeMove(c, "eu1", "resume");
      await c.kernel.sleep(15_000);
      const waitsFor = expect.stringContaining(`${apart} can't be reached`);
      expect(await c.getJson("eu1", "/cluster/homes/eu")).toMatchObject({ resharding: { waitsFor } });
      c.heal();
      while (!reshardingIn(c)?.isClosed) await c.kernel.sleep(1);
      const leader = leaderOf(c);
      c.crash(leader);
      await c.kernel.sleep(5_000);
      await startOne(c, leader);
      await ended(c);
      await expectCounters(c, ["b-first"]);
    }));

  it("refuses a first write at a member that has missed the switch of the prefixes", () =>
    inHome(3, async (c) => {
      const apart = leaderOf(c) === "eu3" ? "eu2" : "eu3";
      const { plane } = runningAt(c, leaderOf(c));
      const propose = plane.propose.bind(plane);
      plane.propose = (wish, timeoutMs) => {
        if (wish.kind === "reshard-report" && wish.step === "switch") setApart(c, apart);
        return propose(wish, timeoutMs);
      };
      await set(c, { shards: 2 });
      await c.until(() => newestState(c).homes.get("eu")?.buckets.length === 0, 30_000, "the prefixes switch");
      expect(await said(await put(c, apart, "k", 1, "?w=node"))).toMatch(/^503.*bucket-closed/);
      c.heal();
      await ended(c);
      c.crash(apart);
      expect(await set(c, { shards: 1 })).toMatch(/^503.*member-away/);
    }));

  it("carries what a disk that went back takes in a retired shard, and none of its old records", () =>
    inHome(3, async (c) => {
      await put(c, "eu3", "deleted", 1, "?w=all");
      await ops(c, "eu3", "count", increment(5), "?w=all");
      const image = c.wholeImage("eu3");
      await resharded(c, 2);
      await del(c, "eu1", "deleted");
      await ops(c, "eu1", "count", increment(10));
      c.crash("eu3");
      c.restoreWhole("eu3", image);
      setApart(c, "eu3");
      await startOne(c, "eu3");
      await c.kernel.sleep(20_000);
      expect((await put(c, "eu3", "late", 3, "?w=node")).status).toBe(204);
      await c.stop("eu3");
      await startOne(c, "eu3");
      await c.kernel.sleep(20_000);
      await ops(c, "eu3", "count", increment(100), "?w=node");
      c.heal();
      await settled(c);
      expect(await Promise.all(["deleted", "late", "count"].map((key) => get(c, "eu1", key)))).toEqual([404, 3, 115]);
    }));

  it("needs no backup of new shards until a bucket lives there, and then names a time that works", () =>
    withBackups(
      1,
      { eu: 1 },
      async (c) => {
        const restorer = new Restorer(c);
        await setHome(c, "eu", EU);
        await counters(c, 1);
        await backUpNow(c, "eu1");
        const beforeMs = restorer.nowMs;
        await pausedAt(c, "b0");
        await backUpNow(c, "eu1");
        const whole = mergeTargets([...placesOf(c, "eu").values()]);
        const pausedMs = restorer.nowMs;
        const lostAfter = (atMs: number): Target => ({
          ...whole,
          async *list(folder) {
            for await (const file of whole.list(folder))
              if (!file.name.includes("eu_1.1") || file.changedMs <= atMs) yield file;
          },
        });
        const [lacking, stale] = [lostAfter(-1), lostAfter(pausedMs)];
        const planAt = (place: Target, atMs: number) =>
          restorer.restoring.plan(archiveIn(c, "eu").in(place), atMs, { region: "eu" });
        const verified = await verifyCluster(archiveIn(c, "eu"), new Map([["/eu", lacking]]), "sizes");
        expect(verified).toMatchObject({ findings: [], shards: [{ shard: "eu.0" }, { shard: "eu_1.0" }] });
        await planAt(lacking, beforeMs);
        const plan = await planAt(lacking, Infinity);
        const given = configFor(restorer.freshFolder(), plan);
        const config = { ...given, node: { ...given.node, region: parseRegion("eu") } };
        await restorer.restoring.directory(plan, config, {});
        const node = await startPrivately(config, restorer.env, startNode);
        await c.kernel.sleep(30_000);
        const holders = [{ shard: "eu_1.0" }, { shard: "eu_1.1" }];
        expect(await (await node.send("/cluster/homes/eu")).json()).toMatchObject({ holders });
        expect(await (await node.send("/v1/kv/b0/n")).json()).toBe(7);
        await node.stop();
        await changeMove(c, "eu1", "resume", "b0");
        await ended(c);
        for (const place of [lacking, stale]) {
          const [, time = ""] = /--at (\S+Z)/.exec(await planAt(place, Infinity).then(() => "", String)) ?? [];
          expect(time).not.toBe("");
          expect((await planAt(place, Date.parse(time))).shards.map(({ shard }) => shard.name)).toEqual(["eu.0"]);
        }
      },
      { everyMs: 3_600_000, tuning: () => ({}) },
    ));

  it("ends the warning that the last backup of the old shards couldn't reach a holder", () =>
    withBackups(
      1,
      { eu: 2 },
      async (c) => {
        const unheard = async (): Promise<unknown> =>
          (await verifyCluster(archiveIn(c, "eu"), placesOf(c, "eu"), "sizes")).unheard;
        await setHome(c, "eu", EU);
        await counters(c, 1);
        await c.stop("eu2");
        await c.kernel.sleep(30_000);
        await backUpNow(c, "eu1");
        expect(await unheard()).toContainEqual(expect.objectContaining({ node: "eu2" }));
        await startOne(c, "eu2");
        await settled(c);
        await pausedAt(c, "b0");
        await changeMove(c, "eu1", "resume", "b0");
        await ended(c);
        await backUpNow(c, "eu1");
        expect(await unheard()).toBeUndefined();
      },
      { everyMs: 3_600_000, tuning: () => ({}) },
    ));

  it("can be restored as of before, during and after, and goes on in the restored cluster", () =>
    withBackups(
      1,
      { eu: 1 },
      async (c) => {
        const restorer = new Restorer(c);
        const moment = async (): Promise<{ atMs: number; digests: string[] }> => {
          await backUpNow(c, "eu1");
          const then = { atMs: restorer.nowMs, digests: digestsOf(c) };
          await backUpNow(c, "eu1");
          return then;
        };
        await setHome(c, "eu", EU);
        const buckets = await counters(c);
        const before = await moment();
        await pausedAt(c, "b8");
        const during = await moment();
        await changeMove(c, "eu1", "resume", "b8");
        await ended(c);
        const after = await moment();
        const archive = archiveIn(c, "eu");
        const { shards = [] } = await verifyCluster(archive, placesOf(c, "eu"), "sizes");
        expect(spansOf(shards).map(({ fromMs, toMs }) => [fromMs < before.atMs, toMs >= after.atMs])).toEqual([
          [true, true],
        ]);
        for (const { atMs, digests } of [before, after]) {
          const plans = await restorer.restoring.planBucket(archive, atMs, "b0");
          expect(await Promise.all(plans.map((plan) => restorer.digestOf(plan)))).toEqual(digests);
        }
        const plan = await restorer.restoring.plan(archive, during.atMs, { region: "eu" });
        const given = configFor(restorer.freshFolder(), plan);
        const config = { ...given, node: { ...given.node, region: parseRegion("eu") } };
        await restorer.restoring.directory(plan, config, {});
        const node = await startPrivately(config, restorer.env, startNode);
        await c.kernel.sleep(20_000);
        const holders = [{ shard: "eu_1.0" }, { shard: "eu_1.1" }];
        expect(await (await node.send("/cluster/homes/eu")).json()).toMatchObject({ holders, moved: [] });
        for (const bucket of buckets) expect(await (await node.send(`/v1/kv/${bucket}/n`)).json()).toBe(7);
        await node.stop();
      },
      { everyMs: 3_600_000, tuning: () => ({}) },
    ));
});

import { expect, it } from "vitest";
import { CliError, EXIT } from "../../../src/cli/framework/exit.ts";
import { coverMoment, type FreshBackupOptions } from "../../../src/cli/restore/fresh-backup.ts";
import { verifyArchive } from "../../../src/cluster/backup/archive/verify.ts";
import { withHomesOf } from "../../../src/cluster/backup/restore/homes.ts";
import { whyNotNextStep } from "../../../src/cluster/backup/restore/next-step.ts";
import { configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { setHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { put } from "../../sim/scenarios/kit.ts";
import { archiveIn, backUpNow, Restorer, withBackups } from "./backups-kit.ts";

const SELDOM = { everyMs: 3_600_000 };

/** Does what `restore --bucket b` does at a node, with the archive of one region. */
function covering(c: SimCluster, restorer: Restorer, node: string, region: string) {
  return (atMs: number, more: Partial<FreshBackupOptions> = {}): Promise<string | null> =>
    coverMoment({
      atMs,
      shortfalls: () => restorer.restoring.shortfalls(archiveIn(c, region), atMs, "b"),
      backUp: async () => {
        await (await c.request(node, { method: "GET", path: "/v1/kv/b?limit=1&r=all&timeoutMs=10000" })).text();
        return { to: `/${node.slice(0, 2)}`, ...(await backUpNow(c, node)) };
      },
      pause: (ms) => c.kernel.sleep(ms),
      ...more,
    });
}

const refused = (): Promise<never> => Promise.reject(new CliError(EXIT.refused, "this needs the right admin"));

it("a restore gets the backup that it lacks, or says why it can't: no right, another place, a cut", () =>
  withBackups(
    11,
    { eu: 2, us: 1 },
    async (c) => {
      const restorer = new Restorer(c);
      const cover = covering(c, restorer, "eu1", "eu");
      await backUpNow(c, "eu1");
      await put(c, "us1", "k", 1);
      const atMs = restorer.nowMs;
      expect(await cover(atMs, { backUp: refused })).toMatch(/newest backup is from .* needs the right admin/);
      expect(await covering(c, restorer, "us1", "eu")(atMs)).toContain("went to another archive (/us)");
      expect(await cover(atMs)).toBeNull();
      expect(await cover(atMs, { backUp: refused })).toBeNull();

      for (const node of ["eu1", "eu2"]) c.kernel.cut(node, "us1");
      await put(c, "us1", "behind the cut", 1);
      await c.kernel.sleep(30_000);
      const cutMs = restorer.nowMs;
      expect(await cover(cutMs)).toMatch(/may be missing writes of us1 since .* couldn't reach us1/);
      expect(await cover(Number.POSITIVE_INFINITY)).toMatch(/may be missing writes of us1 .* Name a time with --at/);
      expect(await cover(atMs, { backUp: refused })).toBeNull();
      const archive = archiveIn(c, "eu");
      expect((await restorer.restoring.plan(archive, cutMs)).unheard).toMatchObject([{ node: "us1" }]);
      expect((await restorer.restoring.plan(archive, atMs)).unheard).toEqual([]);
      expect((await verifyArchive(archive, "sizes")).unheard).toMatchObject([{ node: "us1" }]);
      // The newest backup is late enough now, and lacks that write all the same.
      c.heal();
      await c.converged();
      // The data may have come over other links.
      const isLinked = (): boolean =>
        c
          .replica("eu1")
          .readiness.peers()
          .every(({ isUp }) => isUp);
      await c.until(isLinked, 20_000, "eu1 has its link to us1 again");
      expect(await cover(cutMs, { backUp: refused })).toContain("may be missing writes of us1");
      expect(await cover(cutMs)).toBeNull();
    },
    SELDOM,
  ));

it("a restore needs a fresh backup of each shard of its bucket", () =>
  withBackups(
    12,
    { eu: 2, us: 1 },
    async (c) => {
      const restorer = new Restorer(c);
      await setHome(c, "eu", { buckets: ["b"], regions: { eu: 2 }, shards: 2 });
      await put(c, "eu1", "k", 1);
      await backUpNow(c, "us1");
      await c.kernel.sleep(60_000);
      const atMs = restorer.nowMs;
      expect(await covering(c, restorer, "us1", "eu")(atMs)).toBeNull();
      expect(await covering(c, restorer, "us1", "us")(atMs)).toMatch(/no backup of shard eu\.0.*the shard's holders/);
    },
    SELDOM,
  ));

it("a later move costs a restore no change, and a move between other homes doesn't hold up a shard", () =>
  withBackups(
    13,
    { eu: 1 },
    async (c) => {
      const restorer = new Restorer(c);
      const archive = archiveIn(c, "eu");
      await setHome(c, "new", { buckets: ["c"], regions: { eu: 1 }, shards: 1 });
      await setHome(c, "solo", { buckets: ["solo"], regions: { eu: 1 }, shards: 1 });
      for (let i = 0; i < 40; i++) await put(c, "eu1", `k${i}`, i);
      await backUpNow(c, "eu1");
      const beforeMs = restorer.nowMs;
      await c.kernel.sleep(10);
      // The entries of the move follow these in their partitions.
      for (let i = 0; i < 40; i++)
        await (await c.request("eu1", { method: "PUT", path: `/v1/kv/c/k${i}`, body: "1" })).text();
      await backUpNow(c, "eu1");
      const lastMs = restorer.nowMs;
      await moved(c, "eu1", "new");
      await backUpNow(c, "eu1");

      const plan = present((await restorer.restoring.planShards(archive, beforeMs, "new", "eu"))[0], "it has one");
      const made = await restorer.restoring.shard(plan, configFor(restorer.freshFolder(), plan), false);
      expect(made).toMatchObject({ records: 0, waiting: 0 });

      expect(await restorer.restoring.whyNotRestorable(archive)).toBeNull();

      // Without the backups during the move, nobody knows where the bucket lived then.
      const files = present(c.kernel.places.get("/eu"), "there are backups");
      for (const one of [archive, ...(await archive.shards()).map((shard) => archive.ofShard(shard))])
        for (const { name, atMs } of (await one.manifests()).slice(0, -1))
          if (atMs > lastMs && one.replica !== "solo.0") files.delete(one.pathOfManifest(name));
      const shards = (names: string) => restorer.restoring.planShards(archive, lastMs, names, "eu");
      await expect(shards("new")).rejects.toThrow("bucket b got another home");
      expect(await shards("solo")).toHaveLength(1);

      for (const one of (await archive.shards()).map((shard) => archive.ofShard(shard)))
        for (const { name, atMs } of await one.manifests())
          if (atMs > lastMs && one.replica === "new.0") files.delete(one.pathOfManifest(name));
      expect(await restorer.restoring.whyNotRestorable(archive)).toContain("after the last backup of new.0");

      await expect(shards("slo")).rejects.toThrow("the cluster had no slo");
      for (const choice of [{ later: "slo" }, { without: "solo.1" }])
        await expect(restorer.restoring.plan(archive, beforeMs, { region: "eu", ...choice })).rejects.toThrow("had no");
    },
    { ...SELDOM, tuning: () => ({}) },
  ));

it("a node says so when its archive is gone, also after a restart, until the archive is back", () =>
  withBackups(14, { eu: 1 }, async (c) => {
    const check = async (): Promise<unknown> => {
      const response = await c.request("eu1", { method: "GET", path: "/cluster/health" });
      const { checks } = JSON.parse(await response.text()) as { checks: { name: string }[] };
      return checks.find(({ name }) => name === "backup");
    };
    await backUpNow(c, "eu1");
    expect(await check()).toMatchObject({ ok: true });
    const mounted = present(c.kernel.places.get("/eu"), "there are backups");
    c.crash("eu1");
    c.kernel.places.set("/eu", new Map());
    await c.start("eu1");
    await c.kernel.sleep(60_000);
    expect((await archiveIn(c, "eu").names()).length).toBeGreaterThan(1);
    expect(await check()).toMatchObject({ ok: false, detail: expect.stringContaining("backups in /eu are gone") });
    expect(await backUpNow(c, "eu1")).toMatchObject({ state: "failed", reason: expect.stringContaining("are gone") });
    c.kernel.places.set("/eu", mounted);
    await c.kernel.sleep(60_000);
    expect(await check()).toMatchObject({ ok: true });
  }));

it("a backup has the writes of a node that it reaches only by a detour, and says so", () =>
  withBackups(
    15,
    { eu: 1, us: 1, ap: 1 },
    async (c) => {
      await backUpNow(c, "eu1");
      c.kernel.cut("eu1", "ap1");
      await c.kernel.sleep(30_000);
      await put(c, "ap1", "k", 1);
      const [restorer, archive] = [new Restorer(c), archiveIn(c, "eu")];
      const atMs = restorer.nowMs;
      expect(await backUpNow(c, "eu1")).toMatchObject({ state: "done", without: [] });
      expect(await restorer.restoring.shortfalls(archive, atMs, "b")).toEqual([]);
      expect(await restorer.digestOf(await restorer.restoring.plan(archive, Number.POSITIVE_INFINITY))).toBe(
        c.replica("ap1").status().digest,
      );
    },
    SELDOM,
  ));

it("a backup at a node with a full disk says since when the writes of others are missing", () =>
  withBackups(
    15,
    { eu: 1, us: 1 },
    async (c) => {
      await backUpNow(c, "eu1");
      Object.assign(c.member("eu1").node?.disk ?? {}, { isFull: true });
      const restorer = new Restorer(c);
      await put(c, "us1", "k", 1);
      const writtenMs = restorer.nowMs;
      await c.kernel.sleep(10_000);
      await backUpNow(c, "eu1");
      const [shortfall] = await restorer.restoring.shortfalls(archiveIn(c, "eu"), Number.POSITIVE_INFINITY, "b");
      expect(shortfall?.without).toMatchObject([{ node: "us1", heardMs: expect.toSatisfy((ms) => ms <= writtenMs) }]);
    },
    SELDOM,
  ));

it("`restore --shards` must match the restore that it continues", () =>
  withBackups(
    16,
    { eu: 1 },
    async (c) => {
      const restorer = new Restorer(c);
      const [{ restoring }, archive, newest] = [restorer, archiveIn(c, "eu"), Number.POSITIVE_INFINITY];
      await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 2 });
      await backUpNow(c, "eu1");
      const goodMs = restorer.nowMs;
      await backUpNow(c, "eu1");
      const restored = async (atMs: number): Promise<ControlState> => {
        const plan = await restoring.plan(archive, atMs, { region: "eu", later: "eu.1" });
        return withHomesOf(plan.state, plan, "first");
      };
      const why = async (
        state: ControlState | null,
        atMs: number,
        { names = "eu.1", isForced = false, isThere = false } = {},
      ) => {
        const plans = await restoring.planShards(archive, atMs, names, "eu");
        return whyNotNextStep(state, { plans, wanted: isThere ? [] : plans, isForced });
      };
      const [good, latest] = [await restored(goodMs), await restored(newest)];
      expect([await why(good, goodMs), await why(good, goodMs, { isThere: true }), await why(latest, newest)]).toEqual([
        null,
        null,
        null,
      ]);
      for (const atMs of [newest, goodMs + 1])
        expect(await why(good, atMs)).toContain(`use --at ${new Date(goodMs).toISOString()}`);
      expect(await why(latest, goodMs)).toContain("leave --at out");
      expect(await why({ ...good, restoredFrom: { cluster: "other", atMs: goodMs } }, goodMs)).toContain(
        "backups of cluster other",
      );
      expect(await why(good, goodMs, { names: "eu" })).toContain("doesn't wait for a restore of eu.0,");
      expect(await why(null, goodMs)).toContain("start the node");
      expect(await why(good, newest, { isForced: true })).toBeNull();
      expect(await why(good, newest, { isForced: true, isThere: true })).toContain("--force replaces no shard");
    },
    SELDOM,
  ));

import { describe, expect, it } from "vitest";
import { verifyCluster } from "../../../src/cluster/backup/archive/verify-all.ts";
import { startPrivately } from "../../../src/cluster/backup/restore/private-node.ts";
import { configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import { present } from "../../../src/kernel/assert.ts";
import { parseRegion } from "../../../src/kernel/ids.ts";
import { startNode } from "../../../src/node/node.ts";
import { runningAt, setHome, settled } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { del, get, ops, put } from "../../sim/scenarios/kit.ts";
import { archiveIn, backUpNow, digestsOf, placesOf, Restorer, withBackups } from "./backups-kit.ts";

const EU = { buckets: ["b"], regions: { eu: 2 }, shards: 2 };
const NEWEST = Number.POSITIVE_INFINITY;

describe("a restore with homes", () => {
  it("tells a home from an earlier one with the same name, and refuses moments at which it can't tell", () =>
    withBackups(6, { eu: 1 }, async (c) => {
      const restorer = new Restorer(c);
      const home = { ...EU, regions: { eu: 1 }, shards: 1 };
      await setHome(c, "eu", home);
      await put(c, "eu1", "k", "first");
      await backUpNow(c, "eu1");
      const first = { atMs: restorer.nowMs, digests: digestsOf(c) };
      await backUpNow(c, "eu1");
      await del(c, "eu1", "k");
      const betweenMs = restorer.nowMs;
      const said = { by: "tester", reason: null, ifVersion: null };
      await runningAt(c, "eu1").plane.propose(
        { kind: "set-home", home: "eu", settings: null, holders: [], ...said },
        9_000,
      );
      await settled(c);
      await setHome(c, "eu", home);
      await put(c, "eu1", "k", "second");
      await backUpNow(c, "eu1");

      const archive = archiveIn(c, "eu");
      const restored = async (atMs: number): Promise<string[]> =>
        Promise.all((await restorer.restoring.planBucket(archive, atMs, "b")).map((plan) => restorer.digestOf(plan)));
      expect([await restored(first.atMs), await restored(NEWEST)]).toEqual([first.digests, digestsOf(c)]);
      await expect(restored(betweenMs)).rejects.toThrow("bucket b got another home between the backups of");
      // What the last backup of the removed shard lacks doesn't count against the newest backups.
      for (const number of [1, 2]) {
        const shard = archive.in(present(placesOf(c, "eu").get("/eu"), "it is open")).ofShard({ name: "eu.0", number });
        const { name: before, ...newest } = present(await shard.newest(), "it has backups");
        await shard.putManifest({
          ...newest,
          before,
          atMs: newest.atMs + 1,
          chunks: { files: [], sizeBytes: 0, lacking: number === 1 ? 170 : 2 },
          missingObjects: number === 1 ? 170 : 0,
        });
      }
      expect(await verifyCluster(archive, placesOf(c, "eu"), "sizes")).toMatchObject({
        findings: [],
        lackingObjects: 2,
        shards: [
          { shard: "eu.0", number: 1, isRemoved: true, lackingObjects: 170 },
          { shard: "eu.0", number: 2, isRemoved: false, lackingObjects: 2 },
        ],
      });
    }));

  it("offers each shard the last writes of a lost holder, through a node outside", () =>
    withBackups(7, { eu: 2, us: 1 }, async (c) => {
      await setHome(c, "eu", EU);
      await put(c, "eu1", "deleted", 1, "?w=all");
      await backUpNow(c, "eu1");
      for (const other of ["eu2", "us1"]) c.kernel.cut("eu1", other);
      for (let i = 0; i < 6; i++) await put(c, "eu1", `k${i}`, i);
      await del(c, "eu2", "deleted");
      expect((await backUpNow(c, "eu1")).state).toBe("done");
      c.crash("eu1");
      expect(await get(c, "eu2", "k5")).toBe(404);
      const offered = await new Restorer(c).restoring.offer(archiveIn(c, "eu"), async (method, path, body) => {
        const headers = { "content-type": "application/octet-stream" };
        const answer = await c.request("us1", { method, path, headers, ...(body && { body: new Uint8Array(body) }) });
        const text = await answer.text();
        if (answer.status !== 200) throw new Error(text);
        return new Response(text);
      });
      expect(offered).toEqual({ taken: 6, waiting: 0, leftOut: [] });
      expect([await get(c, "us1", "k0"), await get(c, "us1", "k5"), await get(c, "us1", "deleted")]).toEqual([
        0, 5, 404,
      ]);
    }));

  it("finds a bucket where it lived then, and keeps no copy that its move has left behind", () =>
    withBackups(
      8,
      { eu: 1 },
      async (c) => {
        const restorer = new Restorer(c);
        const { restoring } = restorer;
        const archive = archiveIn(c, "eu");
        await setHome(c, "old", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
        await setHome(c, "new", { buckets: [], regions: { eu: 1 }, shards: 1 });
        await ops(c, "eu1", "visits", [{ op: "increment", by: 3 }]);
        await backUpNow(c, "eu1");
        const before = { atMs: restorer.nowMs, digest: digestsOf(c)[1] };
        await backUpNow(c, "eu1");
        await moved(c, "eu1", "new");
        await c.kernel.sleep(3_000);

        const [then] = await restoring.planBucket(archive, before.atMs, "b");
        expect([then?.shard.name, then && (await restorer.digestOf(then))]).toEqual(["old.0", before.digest]);
        // The new home was backed up at once. The last backup of the old one still has the bucket.
        const plan = await restoring.plan(archive, NEWEST, { region: "eu" });
        const given = configFor(restorer.freshFolder(), plan);
        const config = { ...given, node: { ...given.node, region: parseRegion("eu") } };
        const made = await restoring.directory(plan, config, {});
        expect(made.shards.map(({ shard, records }) => [shard, records])).toEqual([
          ["new.0", 1],
          ["old.0", 0],
        ]);
        const node = await startPrivately(config, restorer.env, startNode);
        await c.kernel.sleep(30_000);
        expect(await (await node.send("/v1/kv/b/visits")).json()).toBe(3);
        await node.stop();

        const files = present(c.kernel.places.get("/eu"), "there are backups");
        const newest = (await archive.shards()).find(({ name }) => name === "new.0")?.names.at(-1) ?? "";
        for (const name of files.keys()) if (name.includes(newest)) files.delete(name);
        await expect(restoring.planBucket(archive, NEWEST, "b")).rejects.toThrow("after the last backup of new.0");
      },
      { everyMs: 3_600_000, tuning: () => ({}) },
    ));
});

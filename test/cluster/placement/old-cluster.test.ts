import { describe, expect, it } from "vitest";
import { removeOld } from "../../../src/cluster/backup/archive/retention.ts";
import { vectorIn } from "../../../src/cluster/backup/archive/runs.ts";
import { verifyArchive } from "../../../src/cluster/backup/archive/verify.ts";
import { startPrivately } from "../../../src/cluster/backup/restore/private-node.ts";
import { configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import { present } from "../../../src/kernel/assert.ts";
import { parseRegion, startOfActor } from "../../../src/kernel/ids.ts";
import { startNode } from "../../../src/node/node.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { holdersNow, newestState, sendJson, setHome, settled } from "../../sim/homes.ts";
import { moved, storedIn } from "../../sim/moves.ts";
import { recorded, recordedEntries } from "../../sim/old-formats/recorded.ts";
import { get, put, said } from "../../sim/scenarios/kit.ts";
import { TrafficCounter } from "../../sim/traffic.ts";
import { age } from "./aged-kit.ts";
import { archiveIn, backUpNow, digestsOf, Restorer, shardsOf, withBackups } from "./backups-kit.ts";

// Moves and backups in a cluster with many past runs. PAST_RUNS=26000 PARTITION_BITS=6 is a large cluster after five years.

const RUNS = Number(process.env.PAST_RUNS ?? 2_000);
const PARTITION_BITS = Number(process.env.PARTITION_BITS ?? 3);
/** One table of runs. The long form of the same vectors takes five to ten times as much. */
const TABLE_BYTES = RUNS * (25 + 2 * 2 ** PARTITION_BITS);
/** What the nodes send each other during one of these operations, however old they are. */
const FLAT_BYTES = 150_000;
const WEEK_MS = 7 * 86_400_000;
const NEWEST = Number.POSITIVE_INFINITY;

function inOldCluster(nodes: Readonly<Record<string, number>>, run: (c: SimCluster) => Promise<void>): Promise<void> {
  const tuning = () => ({ layout: { partitionBits: PARTITION_BITS, leafBits: 3 } });
  const whole = async (c: SimCluster): Promise<void> => {
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: Math.min(2, nodes.eu ?? 0) }, shards: 1 });
    if (nodes.us) await setHome(c, "us", { buckets: [], regions: { us: 1 }, shards: 1 });
    await age(c, RUNS);
    for (let i = 0; i < 10; i++) await put(c, "eu1", `k${i}`, i, "?w=all");
    await run(c);
    expect(c.names.map((node) => c.member(node).failure)).toEqual(c.names.map(() => null));
  };
  return withBackups(1, nodes, whole, { everyMs: 3_600_000, tuning });
}

async function bytesOf(c: SimCluster, work: () => Promise<void>): Promise<number> {
  const traffic = new TrafficCounter(c.kernel.links);
  await work();
  return traffic.take().all.bytes;
}

async function requested(c: SimCluster, method: string, path: string, body: object): Promise<void> {
  expect(await said(await sendJson(c, "eu1", method, path, body))).toMatch(/^20/);
}

describe("in an old cluster", () => {
  it("a move sends the runs once, to a coordinator that doesn't hold the shard", () =>
    inOldCluster({ eu: 2, us: 1 }, async (c) => {
      expect(await bytesOf(c, () => moved(c, "eu1", "us"))).toBeLessThan(TABLE_BYTES + FLAT_BYTES);
      expect([await get(c, "eu1", "k7"), await storedIn(c)]).toEqual([7, ["us1:us"]]);
    }));

  it("the old home saves the runs once, and deletes them some time after the move", () =>
    inOldCluster({ eu: 1 }, async (c) => {
      await moved(c, "eu1", "everywhere");
      const note = (name: string) => c.image("eu1", "/data/shards/eu.0")?.settings.get(name);
      expect(note("moves.stopped")?.length).toBeLessThan(100 * 2 ** PARTITION_BITS);
      await c.kernel.sleep(610_000);
      expect(note("moves.runs")).toBe("");
    }));

  it("a resharding and a drop send no runs", () =>
    inOldCluster({ eu: 2 }, async (c) => {
      const reshard = async (): Promise<void> => {
        await requested(c, "PUT", "/cluster/homes/eu", { shards: 2 });
        await c.until(() => !newestState(c).sharding?.resharding, 120_000, "the resharding ends");
        await settled(c);
      };
      await moved(c, "eu1", "everywhere");
      const drop = async (): Promise<void> => {
        await requested(c, "POST", "/v1/buckets/b/drop", {});
        await c.until(() => !newestState(c).drops, 90_000, "the drop ends");
      };
      await requested(c, "PUT", "/v1/kv/b2/k", { kept: true });
      expect(await bytesOf(c, reshard)).toBeLessThan(FLAT_BYTES);
      expect([await get(c, "eu2", "k7"), await c.getJson("eu2", "/v1/kv/b2/k")]).toEqual([7, { kept: true }]);
      expect(await bytesOf(c, drop)).toBeLessThan(FLAT_BYTES);
      expect(await storedIn(c)).toEqual([]);
    }));

  it("a shard is handed to a new holder", () =>
    inOldCluster({ eu: 3 }, async (c) => {
      const shard = present(shardsOf(c)[0], "the home has one");
      const { holds } = holdersNow(c, shard);
      const to = present(
        c.names.find((node) => !holds.includes(node)),
        "one of three holds nothing",
      );
      // The leader needs a load report from each node.
      await c.kernel.sleep(15_000);
      const transfer = async (): Promise<void> => {
        await requested(c, "POST", "/cluster/rebalance/move", { shard: "eu.0", from: holds[0], to });
        await c.until(() => holdersNow(c, shard).holds.includes(to), 120_000, "it holds the shard");
        await settled(c);
      };
      expect(await bytesOf(c, transfer)).toBeLessThan(1.2 * TABLE_BYTES + FLAT_BYTES);
      expect([await get(c, to, "k7"), await storedIn(c)]).toEqual([7, [`${holds[1]}:eu`, `${to}:eu`].sort()]);
    }));

  it("only a full backup stores the runs, and a restore keeps them packed and begins after them", () =>
    inOldCluster({ eu: 1 }, async (c) => {
      const restorer = new Restorer(c, {}, "restorer", -WEEK_MS);
      const { restoring } = restorer;
      const files = (): Map<string, { readonly bytes: Uint8Array }> =>
        present(c.kernel.places.get("/eu"), "there are backups");
      const storedBytes = (): number => [...files().values()].reduce((sum, { bytes }) => sum + bytes.length, 0);
      await backUpNow(c, "eu1");
      const [fullBytes, then] = [storedBytes(), { atMs: restorer.nowMs, digests: digestsOf(c) }];
      expect(fullBytes).toBeLessThan(2 * TABLE_BYTES + 20_000);
      await c.stop("eu1");
      await c.startAll(60_000);
      await settled(c);
      await put(c, "eu1", "k7", "later");
      expect((await backUpNow(c, "eu1")).state).toBe("done");
      expect(storedBytes() - fullBytes).toBeLessThan(5_000);

      const archive = archiveIn(c, "eu");
      const digestsAt = async (atMs: number): Promise<string[]> =>
        Promise.all((await restoring.planBucket(archive, atMs, "b")).map((plan) => restorer.digestOf(plan)));
      expect(await digestsAt(then.atMs)).toEqual(then.digests);
      const ofShard = archive.ofShard(present(shardsOf(c)[0], "the home has one"));
      const verified = await verifyArchive(ofShard, (of, chain) =>
        restoring.digests(of, chain, restorer.freshFolder()),
      );
      expect(verified.findings).toEqual([]);

      const plan = await restoring.plan(archive, NEWEST, { region: "eu" });
      const given = configFor(restorer.freshFolder(), plan);
      const config = { ...given, node: { ...given.node, region: parseRegion("eu") } };
      expect((await restoring.directory(plan, config, {})).shards.map(({ digest }) => digest)).toEqual(digestsOf(c));
      const store = await restorer.env.disk.openStore(`${config.node.dataDir}/shards/eu.0`, "shard");
      const { vectors, packed, settings } = await store.load().finally(() => store.close());
      expect([vectors.length < 20, packed?.partitions.length]).toEqual([true, 2 ** PARTITION_BITS]);
      const lastStartMs = Math.max(...vectors.map(({ actor }) => startOfActor(actor)));
      expect(lastStartMs).toBeGreaterThan(then.atMs);
      expect(Number(settings.get("countsSince"))).toBeGreaterThan(lastStartMs);
      const node = await startPrivately(config, restorer.env, startNode);
      await c.kernel.sleep(5_000);
      expect(await (await node.send("/v1/kv/b/k7")).json()).toBe("later");
      await node.stop();

      const table = present((await ofShard.newest())?.runs?.files[0], "it refers to the table of the full backup");
      await removeOld(ofShard, 0, restorer.nowMs + WEEK_MS);
      expect(files().delete(ofShard.pathOf(table))).toBe(true);
      const damaged = archiveIn(c, "eu");
      await expect(restoring.planBucket(damaged, NEWEST, "b")).rejects.toThrow(
        /runs.* is missing, and the backups from/,
      );
      expect((await verifyArchive(ofShard, "sizes")).findings).toMatchObject([
        { kind: "missing", file: ofShard.pathOf(table) },
      ]);
    }));

  it("an offer asks only about the runs in the backed-up log", () =>
    inOldCluster({ eu: 2 }, async (c) => {
      await backUpNow(c, "eu1");
      c.kernel.cut("eu1", "eu2");
      await put(c, "eu1", "last", 1);
      await backUpNow(c, "eu1");
      c.crash("eu1");
      let bytes = 0;
      const offered = await new Restorer(c).restoring.offer(archiveIn(c, "eu"), async (method, path, body) => {
        const headers = { "content-type": "application/octet-stream" };
        const text = await (
          await c.request("eu2", { method, path, headers, ...(body && { body: new Uint8Array(body) }) })
        ).text();
        bytes += text.length;
        return new Response(text);
      });
      expect([offered, await get(c, "eu2", "last")]).toEqual([{ taken: 1, waiting: 0, leftOut: [] }, 1]);
      expect(bytes).toBeLessThan(200 * 2 ** PARTITION_BITS);
    }));
});

it("a chain of backups continues from format 1 in format 2", () =>
  withBackups(1, { eu: 1 }, async (c) => {
    const restorer = new Restorer(c);
    await c.replica("eu1").receive(recordedEntries("backed-up-write.txt"));
    await c.stop("eu1");
    const files = recorded("backup-format-1.txt").map(({ name, bytes }) => [name, { bytes, changedMs: 0 }] as const);
    c.kernel.places.set("/eu", new Map(files));
    const before = present(await archiveIn(c, "eu").newest(), "it is recorded");
    await c.startAll(60_000);
    await put(c, "eu1", "k", 2);
    await backUpNow(c, "eu1");
    const archive = archiveIn(c, "eu");
    const next = present(
      (await archive.manifests()).find((manifest) => manifest.before === before.name),
      "it is continued",
    );
    expect([before.format, before.runs, next.format, next.partitions[0]?.rowsAt]).toEqual([1, undefined, 2, null]);
    expect(next.partitions.map((_, at) => Buffer.from(vectorIn(next, at, "from").encode()).toString("base64"))).toEqual(
      before.partitions.map(({ to }) => to),
    );
    const plan = await restorer.restoring.plan(archive, NEWEST, { region: "eu" });
    expect(await restorer.digestOf(plan)).toBe(c.replica("eu1").status().digest);
  }));

import { describe, expect, it } from "vitest";
import { verifyCluster } from "../../../src/cluster/backup/archive/verify-all.ts";
import { SHARDS_AT_ONCE } from "../../../src/cluster/backup/create/shard-backups.ts";
import { makeData } from "../../../src/cluster/backup/restore/data.ts";
import type { Plan } from "../../../src/cluster/backup/restore/plan.ts";
import { configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import type { Shard } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import { parseNodeId } from "../../../src/kernel/ids.ts";
import { TargetError } from "../../../src/runtime/env/backup-target.ts";
import type { Env } from "../../../src/runtime/env/env.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { heldAt, holdersNow, sendJson, setHome, settled, takeSteps } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { recordedEntries } from "../../sim/old-formats/recorded.ts";
import { del, everywhere, ops, put } from "../../sim/scenarios/kit.ts";
import {
  all,
  archiveIn,
  backUpNow,
  digestsOf,
  EVERY_MS,
  placesOf,
  Restorer,
  shardsOf,
  withBackups,
} from "./backups-kit.ts";

const EU = { buckets: ["b"], regions: { eu: 2 }, shards: 2 };
const HOUR_MS = 3_600_000;
const NEWEST = Number.POSITIVE_INFINITY;

/** Lets a test watch or fail each request of a node to a place for backups. */
function watching(onRequest: (verb: string, name: string) => (() => void) | undefined) {
  return (env: Env): object => {
    const archives = present(env.archives, "simulated nodes have them");
    const open = archives.open.bind(archives);
    archives.open = (place) => {
      const target = open(place);
      const seen = <T>(verb: string, name: string, run: () => Promise<T>): Promise<T> => {
        const end = onRequest(verb, name);
        return run().finally(end);
      };
      return {
        ...target,
        put: (name, bytes) => seen("put", name, () => target.put(name, bytes)),
        get: (name) => seen("get", name, () => target.get(name)),
        async *list(folder) {
          yield* await seen("list", folder, () => all(target.list(folder)));
        },
      };
    };
    return {};
  };
}

describe("the backups of a shard", () => {
  it("form one chain while holders change and die, and give its data of any moment", () =>
    withBackups(1, { eu: 3, us: 1 }, async (c) => {
      await setHome(c, "eu", EU);
      const restorer = new Restorer(c);
      const { rng } = restorer.env;
      const [shard] = shardsOf(c) as [Shard];
      const [first = "", second = ""] = holdersNow(c, shard).holds;
      const spare = c.names.find((name) => name.startsWith("eu") && ![first, second].includes(name)) ?? "";
      const moments: { readonly atMs: number; readonly digests: string[] }[] = [];
      await c.kernel.sleep(3_000);
      for (let round = 0; round < 9; round++) {
        if (round === 3) await takeSteps(c, { step: "come", shard: shard.number, node: spare, instead: first });
        if (round === 6) c.crash(second);
        for (let i = 0; i < 6; i++) await put(c, "us1", `k${rng.below(20)}`, [round, i]);
        await del(c, "us1", `k${rng.below(20)}`);
        await ops(c, "us1", "visits", [{ op: "increment", by: 1 }]);
        await settled(c);
        await c.kernel.sleep(1 + rng.below(EVERY_MS / 2));
        moments.push({ atMs: restorer.nowMs, digests: digestsOf(c) });
        await c.kernel.sleep(EVERY_MS / 4);
      }
      await c.kernel.sleep(1.5 * EVERY_MS);

      const archive = archiveIn(c, "eu");
      const manifests = await archive.ofShard(shard).manifests();
      expect(manifests.slice(1).map(({ before }) => before)).toEqual(manifests.slice(0, -1).map(({ name }) => name));
      expect(new Set(manifests.map(({ node }) => node))).toContain(spare);
      expect(new Set(manifests.map(({ node }) => node)).size).toBeGreaterThan(1);
      for (const { atMs, digests } of moments) {
        const plan = await restorer.restoring.plan(archive, atMs, { region: "eu" });
        expect(await Promise.all(plan.shards.map((one) => restorer.digestOf(one)))).toEqual(digests);
      }
      expect(new Set(moments.map(({ digests }) => String(digests))).size).toBe(moments.length);
    }));

  it("go only to the place of its holders, also if a node outside is asked, and other places are said to lack them", () =>
    withBackups(
      2,
      { eu: 2, us: 1 },
      async (c) => {
        await setHome(c, "eu", { ...EU, outside: "refuse" });
        await c.kernel.sleep(3_000);
        for (let i = 0; i < 8; i++) await put(c, "eu1", `k${i}`, i, "?w=all");
        const run = await backUpNow(c, "us1");
        expect([run.state, run.shards.made.map(({ to }) => to)]).toEqual(["done", ["/eu", "/eu"]]);
        expect([...(c.kernel.places.get("/us")?.keys() ?? [])].filter((name) => name.includes("shards"))).toEqual([]);

        const restorer = new Restorer(c);
        const { restoring } = restorer;
        const lacks = /no backup of eu\.0-1 is in the given places/;
        await expect(restoring.plan(archiveIn(c, "us"), NEWEST, { region: "eu" })).rejects.toThrow(lacks);
        await expect(restoring.planBucket(archiveIn(c, "us"), NEWEST, "b")).rejects.toThrow(lacks);
        const { findings } = await verifyCluster(archiveIn(c, "us"), placesOf(c, "us"), "sizes");
        expect(findings).toMatchObject([{ kind: "missing", detail: expect.stringMatching(lacks) }]);

        const both = archiveIn(c, "us", "eu");
        const verified = await verifyCluster(both, placesOf(c, "us", "eu"), (archive, chain) =>
          restoring.digests(archive, chain, restorer.freshFolder()),
        );
        expect(verified).toMatchObject({ findings: [], shards: [{ shard: "eu.0" }, { shard: "eu.1" }] });
        const plan = await restoring.plan(both, NEWEST, { region: "eu" });
        expect(await Promise.all(plan.shards.map((one) => restorer.digestOf(one)))).toEqual(digestsOf(c));
        await expect(restoring.plan(both, NEWEST, { region: "us" })).rejects.toThrow(/stays in eu.*--later eu/);
        await expect(restoring.plan(both, NEWEST, { region: "us", later: "eu.2" })).rejects.toThrow("had no eu.2");

        for (const node of ["eu1", "eu2"]) c.crash(node);
        const failed = await backUpNow(c, "us1");
        expect([failed.state, failed.reason]).toEqual(["failed", expect.stringMatching(/backed up eu\.\d, eu\.\d/)]);
      },
      { everyMs: HOUR_MS },
    ));

  it("are made few at a time, and cost a quiet shard seven requests in an interval, and the checks of hashes", () => {
    const requests: string[] = [];
    let [open, most] = [0, 0];
    const extras = watching((verb, name) => {
      if (!name.includes("+shards")) return undefined;
      requests.push(verb);
      most = Math.max(most, ++open);
      return () => void open--;
    });
    const [shards, everyMs] = [8, 150_000];
    return withBackups(
      3,
      { eu: 2 },
      async (c) => {
        await setHome(c, "eu", { ...EU, shards });
        // The first increment also reads the table of runs.
        await c.kernel.sleep(1.5 * everyMs);
        requests.length = 0;
        await c.kernel.sleep(everyMs);
        const count = (verb: string): number => requests.filter((one) => one === verb).length / shards;
        // The chain has five files, whose hashes are checked: two manifests, rows, a table of runs and the configuration.
        expect([count("list"), count("get"), count("put")]).toEqual([3, 3 + 5, 1]);
        expect(most).toBeLessThanOrEqual(2 * SHARDS_AT_ONCE);
        const found = await archiveIn(c, "eu").shards();
        expect(new Set(found.map(({ names }) => names.at(-1)?.split("-")[1]))).toEqual(new Set(c.names));
      },
      { everyMs, extras },
    );
  });

  it("begin before the shard's part of the room for logs is full", () =>
    withBackups(
      4,
      { eu: 1 },
      async (c) => {
        await setHome(c, "eu", { ...EU, regions: { eu: 1 } });
        await c.kernel.sleep(3_000);
        for (let i = 0; i < 120; i++) {
          await put(c, "eu1", `k${i}`, "x".repeat(1_000));
          await c.kernel.sleep(500);
        }
        await backUpNow(c, "eu1");
        const floors = shardsOf(c).flatMap((shard) => heldAt(c, "eu1", shard)?.replica.status().partitions ?? []);
        expect(floors.some(({ floor }) => floor.size > 0)).toBe(true);
        const { shards } = await verifyCluster(archiveIn(c, "eu"), placesOf(c, "eu"), "sizes");
        expect(shards).toMatchObject([{ lost: [] }, { lost: [] }]);
      },
      {
        everyMs: HOUR_MS,
        config: (config) => ({ ...config, replication: { ...config.replication, logMaxBytes: 160_000 } }),
      },
    ));

  it("count for health and metrics at a node outside, by the oldest one", () => {
    let isBroken = false;
    const extras = watching((verb, name) => {
      if (isBroken && verb === "put" && name.includes("eu.1")) throw new TargetError("no room");
      return undefined;
    });
    return withBackups(
      5,
      { eu: 1, us: 1 },
      async (c) => {
        await setHome(c, "eu", { ...EU, regions: { eu: 1 } });
        await c.kernel.sleep(10_000);
        const seen = async (): Promise<unknown[]> => {
          const health = await (await c.request("us1", { method: "GET", path: "/cluster/health" })).text();
          const { checks } = JSON.parse(health) as { checks: { name: string; ok: boolean; detail: string }[] };
          const { ok, detail } = present(
            checks.find(({ name }) => name === "backup"),
            "backups are on",
          );
          const metrics = await (await c.request("us1", { method: "GET", path: "/metrics" })).text();
          const value = (name: string): number => Number(new RegExp(`^${name}\\S* (.*)$`, "m").exec(metrics)?.[1]);
          const nowMs = present(c.member("us1").node, "it runs").env.clock.wallMs();
          const isOld = nowMs - 1_000 * value("starling_backup_last_seconds") > 2 * HOUR_MS;
          return [ok, value("starling_backup_late"), isOld, detail];
        };
        expect(await seen()).toEqual([true, 0, false, expect.stringContaining("shard eu.")]);
        isBroken = true;
        for (const node of c.names) c.stall(node, 2 * HOUR_MS);
        await c.kernel.sleep(2 * HOUR_MS + 2 * EVERY_MS);
        expect(await seen()).toEqual([false, 1, true, expect.stringContaining("shard eu.1 has waited longest")]);
      },
      { extras },
    );
  });
});

describe("the data that backups make", () => {
  /** The digest after the restored replica had time for writes of its own. */
  async function digestAt(node: string, plan: Plan, restorer: Restorer): Promise<string> {
    const { env } = restorer;
    const given = configFor(restorer.freshFolder(), plan);
    const config = { ...given, node: { ...given.node, id: parseNodeId(node) } };
    const wait = (): Promise<void> => new Promise((resolve) => env.timers.after(1_000, resolve));
    return (await makeData(plan, { config, env }, { finally: wait })).digest;
  }

  it("is what the nodes had, after moves in both directions, a delete and a drop, whatever the restored node is called", () =>
    withBackups(
      6,
      { eu: 1, us: 1 },
      async (c) => {
        await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 1 }, shards: 1 });
        const restorer = new Restorer(c);
        const { restoring } = restorer;
        const check = async (): Promise<void> => {
          await c.kernel.sleep(3_000);
          await backUpNow(c, "eu1");
          const archive = archiveIn(c, "eu");
          const { findings } = await verifyCluster(archive, placesOf(c, "eu"), (one, chain) =>
            restoring.digests(one, chain, restorer.freshFolder()),
          );
          expect(findings).toEqual([]);
          const plan = await restoring.plan(archive, NEWEST, { region: "eu" });
          for (const node of ["other", ...c.names]) {
            const made: string[] = [];
            for (const one of [plan, ...plan.shards]) made.push(await digestAt(node, one, restorer));
            expect(made, node).toEqual([c.replica("eu1").status().digest, ...digestsOf(c)]);
          }
        };
        await check();
        const written = [
          await ops(c, "eu1", "stock", [{ op: "bound", value: 50, min: 0 }]),
          await ops(c, "eu1", "seats", [{ op: "bound", value: 5, min: 0, max: 9 }]),
          await ops(c, "us1", "visits", [{ op: "increment", by: 1 }]),
          await ops(c, "us1", "tags", [{ op: "add", elements: ["new"] }]),
          await put(c, "us1", "note", "text", "?ttl=5h"),
        ];
        expect(written.map(({ ok }) => ok)).not.toContain(false);
        await check();
        for (const to of ["eu", "everywhere"]) {
          expect((await ops(c, "us1", "stock", [{ op: "increment", by: -5 }])).ok).toBe(true);
          await moved(c, "eu1", to);
          await check();
        }
        expect((await del(c, "eu1", "seats")).ok).toBe(true);
        await check();
        expect((await sendJson(c, "eu1", "POST", "/v1/buckets/b/drop", {})).ok).toBe(true);
        await c.until(() => c.replica("eu1").status().records === 0, 60_000, "an empty bucket");
        await check();
      },
      { everyMs: HOUR_MS },
    ));

  it("has a repeated request of feature level 2 taken back only once", () =>
    withBackups(
      7,
      { eu: 1, us: 1 },
      async (c) => {
        await backUpNow(c, "eu1");
        await c.replica("eu1").receive(recordedEntries("repeated-increment.txt"));
        await c.converged();
        expect(await everywhere(c, "visits")).toEqual([1, 1]);
        await backUpNow(c, "eu1");
        const restorer = new Restorer(c);
        const plan = await restorer.restoring.plan(archiveIn(c, "eu"), NEWEST);
        for (const node of c.names)
          expect(await digestAt(node, plan, restorer), node).toBe(c.replica("eu1").status().digest);
      },
      { everyMs: HOUR_MS },
    ));
});

it("a backup whose shards a holder has sealed with another key counts as failed, and health says so, too", () => {
  const keys = new Map<string, number>();
  const extras = (env: Env): object => {
    env.disk.readText = async (path) =>
      Buffer.alloc(Number.isNaN(keys.get(path)) ? 0 : 32, keys.get(path) ?? 0).toString("base64");
    return {};
  };
  const run = async (c: SimCluster): Promise<void> => {
    await setHome(c, "eu", { ...EU, regions: { eu: 1 } });
    expect(await backUpNow(c, "us1")).toMatchObject({ state: "done" });
    keys.set("/eu1", 1);
    expect(await backUpNow(c, "us1")).toMatchObject({
      state: "failed",
      reason: expect.stringContaining("backup.key_file has a different key at eu1"),
    });
    const check = async (): Promise<unknown> => {
      await c.kernel.sleep(120_000);
      const { checks } = (await c.getJson("us1", "/cluster/status")) as { checks: { name: string }[] };
      return checks.find(({ name }) => name === "backup");
    };
    expect(await check()).toMatchObject({ ok: false, detail: expect.stringContaining("at eu1 with another key") });
    keys.set("/us1", 1);
    expect(await check()).toMatchObject({ ok: true });
    for (const path of ["/eu1", "/us1"]) keys.set(path, 2);
    expect(await backUpNow(c, "us1")).toMatchObject({ state: "done" });
    expect(await c.getJson("us1", "/v1/backup")).toMatchObject({ trouble: null });
    keys.set("/us1", Number.NaN);
    expect(await check()).toMatchObject({ ok: true, warning: true });
  };
  return withBackups(1, { eu: 1, us: 1 }, run, {
    everyMs: HOUR_MS,
    extras,
    config: (given, name) => ({ ...given, settings: { ...given.settings, "backup.key_file": `/${name}` } }),
  });
});

import { expect, test, vi } from "vitest";
import type { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { chainFor } from "../../../src/cluster/backup/archive/chain.ts";
import type { StoredManifest } from "../../../src/cluster/backup/archive/manifest.ts";
import { vectorIn, type WithTable } from "../../../src/cluster/backup/archive/runs.ts";
import { archiveOf, BACKUPS } from "../backups.ts";
import { SimCluster, type SimClusterOptions } from "../cluster.ts";
import { allReady, json, ops, put } from "./kit.ts";

const EVERY_MS = 60_000;
const LAYOUT = { partitionBits: 2, leafBits: 3 };

interface Scene {
  readonly cluster: SimCluster;
  readonly archive: Archive;
  /** Changes where all nodes make backups, as a reload does. */
  readonly setPlace: (to: string) => void;
}

/** Three regions that back up to one place each minute. */
function scene(
  more: { readonly everyMs?: number; readonly historyMs?: number; readonly logMaxBytes?: number } = {},
  options: Partial<SimClusterOptions> = {},
): Scene {
  const { everyMs = EVERY_MS, ...replication } = more;
  const ofNodes: object[] = [];
  const cluster = new SimCluster({
    seed: 37,
    tuning: () => ({ layout: LAYOUT }),
    config: (config) => {
      const settings = { ...config.settings, "backup.to": BACKUPS, "backup.every": everyMs };
      ofNodes.push(settings);
      return { ...config, settings, replication: { ...config.replication, ...replication } };
    },
    ...options,
  });
  const setPlace = (to: string): void => {
    for (const settings of ofNodes) Object.assign(settings, { "backup.to": to });
  };
  return { cluster, archive: archiveOf(cluster), setPlace };
}

const nodesOf = (manifests: readonly StoredManifest[]): string[] => manifests.map(({ node }) => node);
const isWhole = ({ partitions }: StoredManifest): boolean => partitions.every(({ rowsAt }) => rowsAt !== null);

/** Waits for a number of backups. */
async function backups({ cluster, archive }: Scene, count: number): Promise<WithTable<StoredManifest>[]> {
  for (let left = 600; left > 0; left--) {
    const manifests = await archive.manifests();
    if (manifests.length >= count) return manifests;
    await cluster.kernel.sleep(1_000);
  }
  throw new Error(`there are no ${count} backups`);
}

const askFor = (cluster: SimCluster, body: unknown, headers = {}) =>
  cluster.request("us", {
    method: "POST",
    path: "/v1/backup",
    headers: { ...json, ...headers },
    body: JSON.stringify(body),
  });

test("one node makes each backup; when it is killed in the middle of one, another node goes on from the last whole one", async () => {
  const here = scene();
  const { cluster, archive } = here;
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    // Everybody in the network may ask these nodes.
    expect((await askFor(cluster, { to: "/elsewhere" })).status).toBe(403);
    await put(cluster, "us", "a", 1);
    const [first] = await backups(here, 1);
    await put(cluster, "us", "b", 2);
    const [, second] = await backups(here, 2);
    expect([first?.node, second?.node]).toEqual(["ap", "ap"]);
    expect(second).toMatchObject({ before: first?.name, configuration: { version: expect.any(Number) } });
    expect(first && isWhole(first)).toBe(true);
    // Only what is new.
    expect(second?.partitions.map(({ rowsAt }) => rowsAt)).toEqual([null, null, null, null]);

    await put(cluster, "us", "c", 3);
    const files = (): number => cluster.kernel.places.get(BACKUPS)?.size ?? 0;
    const before = files();
    await cluster.kernel.until(() => files() > before, 2 * EVERY_MS, "the next backup has begun");
    cluster.crash("ap");
    expect(await archive.names()).toHaveLength(2);
    const third = (await backups(here, 3)).at(-1);
    expect(third).toMatchObject({ node: "eu", before: second?.name });
    expect(third?.owners).toContainEqual(expect.objectContaining({ node: "ap", isLinked: false }));
    expect(() => chainFor([first, second, third] as WithTable[], third?.atMs ?? 0)).not.toThrow();
  });
});

test.each([
  ["goes on", false, 1],
  ["ends while the backup waits for an answer", true, 2],
])(
  "a backup in a young cut that %s has the other side's write, or says that it lacks it",
  async (_, heals, entries) => {
    const here = scene({ everyMs: 86_400_000 });
    const { cluster } = here;
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      await put(cluster, "eu", "before", 1);
      await backups(here, 1);
      cluster.cutRegion("us");
      await put(cluster, "eu", "behind the cut", 2);
      await askFor(cluster, {});
      await cluster.kernel.sleep(1_000);
      if (heals) cluster.heal();
      const manifest = (await backups(here, 2))[1] as WithTable;
      const { owners, partitions } = manifest;
      const seqs = partitions.flatMap((_, partition) => vectorIn(manifest, partition, "to").entries());
      expect(seqs.reduce((sum, [, seq]) => sum + seq, 0)).toBe(entries);
      expect(owners.map(({ isLinked }) => isLinked)).toEqual([heals, heals]);
    });
  },
);

test("where the log is shorter than the time between two backups, rows go into the next one anew", async () => {
  const here = scene({ historyMs: 2_000 });
  const { cluster } = here;
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await put(cluster, "us", "a", 1);
    await backups(here, 1);
    for (let i = 0; i < 8; i++) await ops(cluster, "eu", `n${i}`, [{ op: "increment" }]);
    const manifests = await backups(here, 2);
    const last = manifests.at(-1) as StoredManifest;
    expect(last.partitions.some(({ rowsAt }) => rowsAt !== null)).toBe(true);
    expect(() => chainFor(manifests, last.atMs)).not.toThrow();
  });
});

test("a log that grows fast is backed up before it is cut by its size; moments that were cut all the same are refused", async () => {
  const logMaxBytes = 2 ** 17;
  const here = scene({ everyMs: 86_400_000, logMaxBytes });
  const { cluster, archive, setPlace } = here;
  const { kernel } = cluster;
  const value = "x".repeat(2_000);
  await kernel.run(async () => {
    await allReady(cluster);
    await backups(here, 1);
    // Three times as much as the log holds, and several cuts.
    for (let i = 0; i < 200; i++) {
      await put(cluster, "us", `k${i % 8}`, value);
      await kernel.sleep(700);
    }
    await kernel.sleep(10_000);
    const steady = await archive.manifests();
    expect(steady.length).toBeGreaterThan(5);
    expect(steady.length).toBeLessThan(15);
    const between = steady.slice(1).map(({ atMs }) => atMs - 3_000);
    for (const atMs of between) expect(() => chainFor(steady, atMs)).not.toThrow();

    // No node makes a backup until the logs were cut.
    setPlace("");
    for (let i = 0; i < 100; i++) await put(cluster, "us", `k${i % 8}`, value);
    await kernel.sleep(70_000);
    setPlace(BACKUPS);
    await askFor(cluster, {});
    const all = await backups(here, steady.length + 1);
    const afterGapMs = all[steady.length]?.atMs ?? 0;
    expect(() => chainFor(all, afterGapMs - 30_000)).toThrow(/changes between the backups of .* are missing/);
    for (const atMs of [...between, afterGapMs, Number.POSITIVE_INFINITY])
      expect(() => chainFor(all, atMs)).not.toThrow();
  });
});

test("an encrypted bucket shows no value in any file", async () => {
  const here = scene();
  const { cluster, archive } = here;
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await cluster.request("eu", { method: "PUT", path: "/v1/buckets/b/key" }, { timeoutMs: 30_000 });
    await put(cluster, "eu", "ann", "hidden words");
    await put(cluster, "us", "bob", "hidden words");
    await cluster.converged();
    await backups(here, 1);
    await put(cluster, "us", "cid", "hidden words");
    const manifests = await backups(here, 2);
    expect(manifests.at(-1)?.bucketKeys).toEqual([
      { bucket: "b", fingerprint: expect.stringMatching(/^[0-9a-f]{64}$/) },
    ]);
    const files = manifests.flatMap((manifest) => manifest.files);
    const all = Buffer.concat(await Promise.all(files.map((file) => archive.get(file))));
    expect([all.includes("hidden words"), all.includes("ann"), all.includes("cid")]).toEqual([false, true, true]);
  });
});

test("a request begins a backup, a second one joins it, and only administrators may ask", async () => {
  const here = scene({ everyMs: 86_400_000 }, { secured: true });
  const { cluster } = here;
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await backups(here, 1);
    const ask = (body: unknown, headers = {}) => askFor(cluster, body, headers);
    const answers = [await ask({}), await ask({}), await ask({ to: "/elsewhere" })];
    expect(answers.map(({ status }) => status)).toEqual([202, 202, 409]);
    const [one, two] = await Promise.all(answers.slice(0, 2).map((answer) => answer.json() as Promise<{ id: string }>));
    expect(one?.id).toBe(two?.id);
    expect(nodesOf(await backups(here, 2))).toEqual(["ap", "us"]);
    expect((await ask({}, { authorization: "Bearer nobody.knows" })).status).toBe(401);
  });
});

test("a node whose snapshots were interrupted makes no backup on request", async () => {
  const here = scene({ everyMs: 86_400_000, historyMs: 2_000 });
  const { cluster, archive } = here;
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await backups(here, 1);
    cluster.cutRegion("us");
    const items = Array.from({ length: 16 }, (_, at) => ({ action: "put", bucket: "b", key: `k${at}`, value: 1 }));
    const body = JSON.stringify({ items });
    await cluster.request("eu", { method: "POST", path: "/v1/batch?atomic", headers: json, body });
    await cluster.kernel.sleep(20_000);
    cluster.heal();
    const hasPart = (): boolean =>
      cluster
        .replica("us")
        .written()
        .some(({ size }) => size > 0);
    await cluster.kernel.until(hasPart, 20_000, "us has a part of the batch");
    cluster.cutRegion("us");
    expect((await askFor(cluster, {})).status).toBe(202);
    await cluster.kernel.sleep(30_000);
    expect(await archive.names()).toHaveLength(1);
    expect(JSON.stringify(await cluster.getJson("us", "/v1/backup"))).toContain("still catching up");
  });
});

test("a backup fails if its node begins to receive snapshots while it stores rows", async () => {
  const here = scene({ everyMs: 86_400_000 });
  const { cluster, archive } = here;
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    await backups(here, 1);
    const replica = cluster.replica("us");
    vi.spyOn(replica, "probeOwners").mockImplementationOnce(async () => {
      vi.spyOn(replica.readiness, "check").mockImplementation((together) => ({ ready: !together }));
      return new Set();
    });
    await askFor(cluster, {});
    await cluster.kernel.sleep(30_000);
    expect(await archive.names()).toHaveLength(1);
    expect(JSON.stringify(await cluster.getJson("us", "/v1/backup"))).toContain("still catching up");
  });
});

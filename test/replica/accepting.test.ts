import { describe, expect, it, vi } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { nameOfKey } from "../../src/storage/check-commit.ts";
import { damageRow, type StoreImage } from "../../src/storage/memory/store.ts";
import { del, put, ReplicaCluster } from "./cluster.ts";
import { registersAt, repaired, restartWith, run } from "./damaging.ts";

/** Two leaves, so that records share them. */
function clusterOf(names: readonly string[]): ReplicaCluster {
  const cluster = new ReplicaCluster(1, names, { historyMs: 2_000 });
  cluster.tuning = { layout: { partitionBits: 1, leafBits: 1 } };
  return cluster;
}

const KEYS = Array.from({ length: 24 }, (_, i) => `k${i}`);
const keyOf = (key: string): { bucket: string; key: string } => ({ bucket: "test", key });
const flipped =
  (...keys: string[]) =>
  (image: StoreImage): StoreImage =>
    keys.reduce((damaged, key) => damageRow(damaged, "test", key, "flip"), image);

async function fill(cluster: ReplicaCluster): Promise<void> {
  await cluster.startAll();
  await cluster.at("eu").writeAll(KEYS.map((key) => put(key, "first")));
  await cluster.converged();
}

const isStuck = (cluster: ReplicaCluster, name: string): boolean =>
  cluster
    .at(name)
    .status()
    .partitions.some(({ isBeyondHealing }) => isBeyondHealing);

async function keysAt(cluster: ReplicaCluster, name: string): Promise<string[]> {
  const { rows } = await cluster.at(name).scan({ bucket: "test", prefix: "", limit: 99, maxBytes: 99_999 });
  return rows.map(({ key }) => key);
}

const without = (...gone: string[]): string[] => KEYS.filter((key) => !gone.includes(key)).sort();

/** Gives the row of k1 another key, as a flipped bit does. */
function renamed(image: StoreImage): StoreImage {
  const row = present(image.rows.get(nameOfKey(keyOf("k1"))), "it was written");
  const { rows } = damageRow(image, "test", "k1", "remove");
  return { ...image, rows: new Map([...rows, [nameOfKey(keyOf("K1")), { ...row, key: "K1", isSound: false }]]) };
}

describe("accepting a loss", () => {
  it("names what the only copy has lost, changes nothing in a dry run, and lets a move read the rest", async () => {
    const cluster = clusterOf(["eu"]);
    await run(cluster, async () => {
      await fill(cluster);
      await restartWith(cluster, "eu", (image) => damageRow(flipped("k1")(image), "test", "k2", "remove"));
      const eu = cluster.at("eu");
      expect(await repaired(cluster, eu)).toMatchObject({ state: "failed" });
      await cluster.until(() => isStuck(cluster, "eu"), "beyond healing");
      const loss = { lost: [keyOf("k1")], fromPeers: [], unnamed: 1, problems: [] };
      expect(await eu.acceptLoss(true)).toMatchObject(loss);
      await expect(eu.read(keyOf("k1"))).rejects.toThrow("damaged");
      await expect(eu.bucketTransfer.source.page("test", null)).rejects.toThrow("damaged");
      expect(await eu.acceptLoss(false)).toMatchObject(loss);
      expect(isStuck(cluster, "eu")).toBe(false);
      await eu.bucketTransfer.source.page("test", null);
      expect(await eu.acceptLoss(false)).toMatchObject({ leaves: 0, lost: [] });
      await restartWith(cluster, "eu", (image) => image, "crash");
      expect(await repaired(cluster, cluster.at("eu"))).toMatchObject({ state: "done", damagedLeaves: 0 });
      expect(await keysAt(cluster, "eu")).toEqual(without("k1", "k2"));
    });
  });

  it("ends the wait of a peer whose disk went back, and deletes nothing that the peer still has (I4)", async () => {
    const cluster = clusterOf(["eu", "us"]);
    await run(cluster, async () => {
      await fill(cluster);
      const older = present(cluster.members.get("us")?.node.disk.snapshot("/data"), "it has data");
      await cluster.at("eu").write(put("new", "lost"));
      await cluster.at("eu").write(put("k3", "second"));
      for (let i = 0; i < 8; i++) await cluster.at("eu").write(put(`later ${i}`, "kept"));
      await cluster.kernel.sleep(10_000);
      cluster.kernel.cut("eu", "us");
      await restartWith(cluster, "us", () => older);
      await restartWith(cluster, "eu", flipped("k1", "new"));
      await repaired(cluster, cluster.at("eu"));
      expect(await cluster.at("eu").acceptLoss(false)).toMatchObject({
        leaves: 0,
        problems: [expect.stringContaining("us may have what is lost here")],
      });
      expect(isStuck(cluster, "eu"), "a peer that is away may heal it").toBe(false);
      cluster.kernel.heal();
      await cluster.until(() => isStuck(cluster, "eu"), "beyond healing");
      const loss = await cluster.at("eu").acceptLoss(false);
      expect(loss).toMatchObject({ lost: [keyOf("new")], problems: [] });
      expect(loss.fromPeers).toContainEqual(keyOf("k1"));
      await cluster.converged();
      expect(await registersAt(cluster, "us", "k1")).toEqual(["first"]);
      expect(await registersAt(cluster, "us", "k3")).toContain("second");
      expect(await registersAt(cluster, "us", "later 7")).toEqual(["kept"]);
    });
  });

  it("keeps what any node can read if all copies of a leaf are damaged, and brings no deleted record back", async () => {
    const cluster = clusterOf(["eu", "us"]);
    await run(cluster, async () => {
      await fill(cluster);
      await cluster.at("eu").write(del("k0"));
      await cluster.converged();
      cluster.kernel.cut("eu", "us");
      await restartWith(cluster, "eu", flipped(...KEYS.slice(1, 13)));
      await restartWith(cluster, "us", flipped(...KEYS.slice(12)));
      for (const name of ["eu", "us"]) await repaired(cluster, cluster.at(name));
      cluster.kernel.heal();
      await cluster.until(() => isStuck(cluster, "eu"), "beyond healing");
      expect(await cluster.at("eu").acceptLoss(false)).toMatchObject({ lost: [keyOf("k12")], problems: [] });
      await cluster.kernel.sleep(5_000);
      await cluster.converged();
      for (const name of ["eu", "us"]) expect(await keysAt(cluster, name)).toEqual(without("k0", "k12"));
    });
  });
});

describe("a move", () => {
  it("has the indexes checked before it reads a bucket, and not again for each page", async () => {
    const cluster = clusterOf(["eu"]);
    await run(cluster, async () => {
      await fill(cluster);
      const check = vi.spyOn(present(cluster.members.get("eu"), "it runs").store.checks, "indexes");
      const { source } = cluster.at("eu").bucketTransfer;
      await source.page("test", (await source.page("test", null)).next);
      expect(check).toHaveBeenCalledOnce();
    });
  });
});

describe("a row whose key is garbled", () => {
  it.each([
    ["its leaf heals", ["eu", "us"], without()],
    ["its loss is accepted", ["eu"], without("k1")],
  ])("is removed when %s", async (_, names, left) => {
    const cluster = new ReplicaCluster(1, names);
    await run(cluster, async () => {
      await fill(cluster);
      await restartWith(cluster, "eu", renamed);
      await repaired(cluster, cluster.at("eu"));
      await cluster.at("eu").acceptLoss(false);
      expect(await repaired(cluster, cluster.at("eu"))).toMatchObject({ state: "done", damagedLeaves: 0 });
      expect(await keysAt(cluster, "eu")).toEqual(left);
    });
  });
});

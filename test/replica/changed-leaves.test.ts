import { describe, expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { MerkleDigests } from "../../src/replica/rows/merkle-digests.ts";
import { damageLog, damageRow, damageSums, type StoreImage } from "../../src/storage/memory/store.ts";
import { del, put, ReplicaCluster } from "./cluster.ts";
import { repaired, restartWith, run } from "./damaging.ts";

/** Long enough for one regular save. */
const SAVE_MS = 31_000;

const imageOf = (cluster: ReplicaCluster, name = "eu"): StoreImage =>
  present(cluster.members.get(name)?.node.disk.snapshot("/data"), "it has data");

/** What a start reads if the changed leaves are damaged, and what an earlier release always reads. */
const withoutChangedLeaves = (image: StoreImage): StoreImage => ({ ...image, changedLeaves: new Map() });

/** Writes the key `k` and waits for a save. Returns the key's partition. */
async function writeAndSave(cluster: ReplicaCluster, value: string): Promise<number> {
  const { partition } = await cluster.at("eu").write(put("k", value));
  await cluster.kernel.sleep(SAVE_MS);
  return partition;
}

/** Crashes `eu`, and expects it to start from the changed disk with the sums that it had, and that its rows have. */
async function expectSameSums(cluster: ReplicaCluster, change = (image: StoreImage) => image): Promise<void> {
  const { digest, records } = cluster.at("eu").status();
  await restartWith(cluster, "eu", change, "crash");
  expect(cluster.at("eu").status()).toMatchObject({ digest, records });
  expect(await repaired(cluster, cluster.at("eu"))).toMatchObject({ state: "done", damagedLeaves: 0 });
}

/** Runs a test on a cluster whose node `eu` has saved the partition of `k` in full, and then its changed leaves. */
function afterTwoSaves(
  test: (cluster: ReplicaCluster, partition: number) => Promise<void>,
  cluster = new ReplicaCluster(1, ["eu", "us"]),
): Promise<void> {
  return run(cluster, async () => {
    await cluster.startAll();
    await writeAndSave(cluster, "1");
    const partition = await writeAndSave(cluster, "2");
    expect(imageOf(cluster).sums.get(partition)?.pos).toBe(1);
    expect(imageOf(cluster).changedLeaves.get(partition)?.pos).toBe(2);
    await test(cluster, partition);
  });
}

describe("a node that has saved changed leaves", () => {
  it("has written only these leaves, and adds the later log after a crash", () =>
    afterTwoSaves(async (cluster, partition) => {
      expect(imageOf(cluster).changedLeaves.get(partition)?.body.length).toBeLessThan(40);
      await cluster.at("eu").write(del("k"));
      await expectSameSums(cluster);
      await cluster.kernel.sleep(SAVE_MS);
      expect(imageOf(cluster).sums.get(partition)?.pos).toBe(1);
      await expectSameSums(cluster);
    }));

  it("replays the log if they are lost or outdated", () =>
    afterTwoSaves(async (cluster) => {
      const { changedLeaves } = imageOf(cluster);
      await writeAndSave(cluster, "3");
      await expectSameSums(cluster, (image) => ({ ...image, changedLeaves }));
      await expectSameSums(cluster, withoutChangedLeaves);
    }));

  it("ignores them if the full save is damaged", () =>
    afterTwoSaves(async (cluster, partition) => {
      await expectSameSums(cluster, (image) => damageSums(image, partition));
      await expectSameSums(cluster);
    }));

  it("can do without them after its log is cut", () =>
    afterTwoSaves(
      async (cluster) => {
        await cluster.until(() => imageOf(cluster).log.length === 0, "cut", 300_000);
        await expectSameSums(cluster, withoutChangedLeaves);
      },
      new ReplicaCluster(2, ["eu", "us"], { historyMs: 120_000 }),
    ));

  it("can do without them after a start has dropped a damaged log record", () =>
    afterTwoSaves(async (cluster) => {
      await restartWith(cluster, "eu", (image) => damageLog(image, 2), "crash");
      await cluster.kernel.sleep(SAVE_MS);
      await expectSameSums(cluster, withoutChangedLeaves);
    }));

  it("ignores them after the full save of a repair", () =>
    afterTwoSaves(async (cluster, partition) => {
      await cluster.at("eu").write(put("k", "3"));
      await cluster.converged();
      const { changedLeaves } = imageOf(cluster);
      await restartWith(cluster, "eu", (image) => ({ ...damageRow(image, "test", "k", "flip"), changedLeaves }));
      await repaired(cluster, cluster.at("eu"));
      await cluster.converged();
      expect(imageOf(cluster).sums.get(partition)?.pos).toBe(3);
      // Outdated leaves that were loaded would be corrected by this record, so take it away.
      await expectSameSums(cluster, (image) => ({ ...image, changedLeaves, log: [] }));
    }));

  it("can do without them after a snapshot", () =>
    afterTwoSaves(
      async (cluster) => {
        const old = imageOf(cluster);
        await cluster.at("us").write(put("k", "3"));
        await cluster.until(() => imageOf(cluster, "us").log.length === 0, "cut", 300_000);
        await restartWith(cluster, "eu", () => old, "crash");
        await cluster.converged();
        await expectSameSums(cluster);
        await expectSameSums(cluster, withoutChangedLeaves);
      },
      new ReplicaCluster(3, ["eu", "us"], { historyMs: 120_000 }),
    ));

  it("saves them again after a full disk has refused them", () =>
    afterTwoSaves(async (cluster, partition) => {
      const { disk } = present(cluster.members.get("eu"), "it runs").node;
      await cluster.at("eu").write(put("k", "3"));
      disk.isFull = true;
      await cluster.kernel.sleep(SAVE_MS);
      disk.isFull = false;
      await cluster.kernel.sleep(SAVE_MS);
      expect(imageOf(cluster).changedLeaves.get(partition)?.pos).toBe(3);
    }));
});

describe("changed leaves", () => {
  const LEAVES = 32;
  const digestOf = (byte: number): Uint8Array => new Uint8Array(16).fill(byte);

  function loaded(full: Uint8Array, pos: number, changed: Uint8Array | null): MerkleDigests {
    const sums = MerkleDigests.decode(full, LEAVES);
    sums.noteSaved(10);
    sums.loadChanged(pos, present(changed, "few leaves have changed"));
    return sums;
  }

  it("include those of earlier saves and runs, until more than an eighth has changed", () => {
    let sums = new MerkleDigests(LEAVES);
    sums.add(0, digestOf(200), digestOf(201), 1);
    expect(sums.encodeChanged(10)).toBeNull();
    const full = sums.encode();
    sums.noteSaved(10);
    for (let leaf = 0; leaf < LEAVES / 8; leaf++) {
      sums.add(leaf, digestOf(250 + leaf), digestOf(leaf), leaf % 2 ? 1 : -1);
      const next = loaded(full, 11 + leaf, sums.encodeChanged(11 + leaf));
      expect([next.encode(), next.total(), next.records]).toEqual([sums.encode(), sums.total(), sums.records]);
      expect(next).toMatchObject({ fullPos: 10, savedPos: 11 + leaf, changedSinceSave: 0 });
      sums = next;
    }
    sums.add(LEAVES - 1, digestOf(1), digestOf(1), 1);
    expect(sums.encodeChanged(20)).toBeNull();
  });
});

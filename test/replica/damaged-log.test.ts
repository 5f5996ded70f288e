import { describe, expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import type { Replica } from "../../src/replica/replica.ts";
import { damageLog, type StoreImage } from "../../src/storage/memory/store.ts";
import { del, put, ReplicaCluster } from "./cluster.ts";
import { registersAt, repaired, restartWith, run } from "./damaging.ts";

const KEY = { bucket: "test", key: "k" };

/** Writes one key three times. Returns its partition. */
async function writeThrice(replica: Replica): Promise<number> {
  await replica.write(put("k", "one"));
  await replica.write(put("k", "two"));
  return (await replica.write(put("k", "three"))).partition;
}

const second = (image: StoreImage): StoreImage => damageLog(image, 2);
const floorOf = (replica: Replica, partition: number): number[] =>
  present(replica.status().partitions[partition], "it exists")
    .floor.entries()
    .map(([, seq]) => seq);

describe("a damaged record of the log", () => {
  /** Two nodes have three entries, and the second one is damaged at eu. */
  function onBoth(
    test: (eu: Replica, partition: number, cluster: ReplicaCluster) => Promise<void>,
    damage = second,
  ): Promise<void> {
    const cluster = new ReplicaCluster(1, ["eu", "us"]);
    return run(cluster, async () => {
      await cluster.startAll();
      const partition = await writeThrice(cluster.at("eu"));
      await cluster.converged();
      await restartWith(cluster, "eu", damage);
      await test(cluster.at("eu"), partition, cluster);
      expect(floorOf(cluster.at("eu"), partition)).toEqual([2]);
      expect(await registersAt(cluster, "eu", "k")).toEqual(["three"]);
      await cluster.converged();
    });
  }

  async function history(eu: Replica, partition: number): Promise<void> {
    const [[actor] = []] = eu.status().partitions[partition]?.vector.entries() ?? [];
    const dots = [1, 2, 3].map((seq) => ({ actor: present(actor, "it wrote"), seq }));
    expect(await Array.fromAsync(eu.writes(partition, dots), ({ entry }) => entry?.first)).toEqual([1, undefined, 3]);
  }

  it("is left out of a history, which keeps the sound records", () => onBoth(history));

  it("is found if it has vanished without a trace", () =>
    onBoth(history, (image) => ({ ...image, log: image.log.filter(({ pos }) => pos !== 2) })));

  it("is removed by a repair", () =>
    onBoth(async (eu, _, cluster) => {
      expect(await repaired(cluster, eu)).toMatchObject({ state: "done", problems: [] });
    }));

  it("makes a reader of changes begin anew, and skip nothing silently", () =>
    onBoth(async (eu) => {
      const changes = eu.changes(() => true, []);
      expect((await changes.take()).keys).toEqual([]);
      expect(changes.reachesBack()).toBe(false);
    }));

  it("looks like a cut to a backup", () =>
    onBoth(async (eu, partition, cluster) => {
      const store = present(cluster.members.get("eu"), "it runs").store;
      const data = eu.stored({ store, readable: (body) => body });
      const [[actor] = []] = (await data.moment())[partition]?.vector.entries() ?? [];
      const records = await data.readLogOf(partition, present(actor, "it wrote"), 2, 9, 9_999);
      expect(records.map(({ first }) => first)).toEqual([3]);
    }));

  it("doesn't keep the log from being cut", async () => {
    const cluster = new ReplicaCluster(2, ["eu"], { historyMs: 10_000 });
    await run(cluster, async () => {
      await cluster.startAll();
      await writeThrice(cluster.at("eu"));
      await restartWith(cluster, "eu", (image) => damageLog(image, 1));
      await cluster.kernel.sleep(30_000);
      expect(await cluster.at("eu").sizes()).toMatchObject({ logBytes: 0 });
    });
  });

  it("reaches a peer that lacks it by a copy, also if it was a delete (I6)", async () => {
    const cluster = new ReplicaCluster(3, ["eu", "us"]);
    await run(cluster, async () => {
      await cluster.startAll();
      await cluster.at("eu").write(put("k", "deleted later"));
      await cluster.converged();
      cluster.kernel.cut("eu", "us");
      await cluster.at("eu").write(del("k"));
      await cluster.at("eu").write(put("only here", "kept"));
      await restartWith(cluster, "eu", (image) => damageLog(damageLog(image, 2), 3));
      cluster.kernel.heal();
      await cluster.converged();
      expect(await registersAt(cluster, "us", "k")).toEqual([]);
      expect(await registersAt(cluster, "us", "only here")).toEqual(["kept"]);
    });
  });

  it("doesn't keep a node from starting after a crash, when its sums need that record", async () => {
    const cluster = new ReplicaCluster(4, ["eu", "us"]);
    await run(cluster, async () => {
      await cluster.startAll();
      await cluster.at("eu").write(put("k", "saved with the sums"));
      await restartWith(cluster, "eu", (image) => image);
      await writeThrice(cluster.at("eu"));
      await cluster.converged();
      await restartWith(cluster, "eu", (image) => damageLog(image, 3), "crash");
      await cluster.kernel.sleep(5_000);
      await cluster.converged();
      expect((await cluster.at("eu").read(KEY)).row.cells.size).toBe(1);
    });
  });
});

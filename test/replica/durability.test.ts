import { expect, it } from "vitest";
import type { PartitionSeen } from "../../src/replica/api.ts";
import type { Level } from "../../src/replica/types/write-levels.ts";
import { put, ReplicaCluster } from "./cluster.ts";

const QUORUM: Level = { among: "owners", amount: "majority" };
const ALL: Level = { among: "owners", amount: "all" };

/** Writes at a node; what an owner must have to have it. */
async function write(cluster: ReplicaCluster, at: string, key: string): Promise<PartitionSeen[]> {
  const { partition, vector } = await cluster.at(at).write(put(key, "x"));
  return [{ partition, vector }];
}

it("what a node wrote that is gone reaches a quorum by whoever is asked for it again", async () => {
  const cluster = new ReplicaCluster(2, ["eu", "us", "ap"], { syncIntervalMs: 60_000 });
  const { kernel } = cluster;
  await kernel.run(async () => {
    await cluster.startAll();
    await cluster.until(
      () =>
        cluster
          .at("us")
          .status()
          .peers.every(({ link }) => link === "up"),
      "linked",
    );
    kernel.cut("eu", "ap");
    const wrote = await write(cluster, "eu", "k");
    const [us, ap] = [cluster.at("us"), cluster.at("ap")];
    await cluster.until(() => us.durability.holders(wrote).some(({ id }) => id === "us"), "at us");
    cluster.members.get("eu")?.node.crash();
    expect(ap.durability.holders(wrote)).toEqual([]);
    expect(await us.durability.reach(wrote, QUORUM, 1_000)).toBe(true);
    expect(ap.durability.holders(wrote).map(({ id }) => id)).toContain("ap");
    expect(await us.durability.reach(wrote, ALL, 1_000)).toBe(false);
  });
});

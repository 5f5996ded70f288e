import { describe, expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import type { PeerSync } from "../../src/replica/api.ts";
import { EMPTY_IMAGE } from "../../src/storage/memory/image.ts";
import { put, ReplicaCluster } from "./cluster.ts";

const HUNDRED = Array.from({ length: 100 }, (_, i) => put(`k${i}`, "v"));

/** How eu sees us. */
function linkOf(cluster: ReplicaCluster): PeerSync {
  const { peers } = cluster.at("eu").status();
  return present(
    peers.find(({ node }) => node === "us"),
    "it is an owner",
  );
}

/** Waits until eu may go, and says whether us has all by then that eu had when this began. */
async function hasAllWhenHandedOver(cluster: ReplicaCluster): Promise<boolean> {
  const mark = cluster.at("eu").written();
  await cluster.until(() => cluster.at("eu").isHandedOver(mark), "handed over");
  const { partitions } = cluster.at("us").status();
  return partitions.every(({ partition, vector }) => vector.reaches(present(mark[partition], "a partition")));
}

describe("a node that goes hands over", () => {
  it("to a peer whose disk was emptied since it acknowledged", async () => {
    const cluster = new ReplicaCluster(5, ["eu", "us"], { historyMs: 2_000 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.at("eu").writeAll(HUNDRED);
      await cluster.until(() => linkOf(cluster).lagEntries === 0, "acknowledged");
      const { node } = present(cluster.members.get("us"), "it was started");
      node.crash();
      await cluster.until(() => linkOf(cluster).link !== "up", "missed");
      node.disk.restore("/data", EMPTY_IMAGE);
      await cluster.start("us");
      await cluster.until(() => linkOf(cluster).link === "up", "back");
      expect(await hasAllWhenHandedOver(cluster)).toBe(true);
    });
    expect(cluster.failures).toEqual([]);
  });

  it("what a node wrote that has died since, and that it alone has", async () => {
    const cluster = new ReplicaCluster(5, ["eu", "us", "ap"]);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.until(() => linkOf(cluster).link === "up", "linked");
      cluster.kernel.cut("us", "eu");
      cluster.kernel.cut("us", "ap");
      await cluster.at("ap").writeAll(HUNDRED);
      await cluster.until(() => cluster.at("eu").status().records === HUNDRED.length, "at eu");
      await cluster.until(() => linkOf(cluster).link !== "up", "cut off");
      present(cluster.members.get("ap"), "it was started").node.crash();
      cluster.kernel.heal();
      await cluster.until(() => linkOf(cluster).link === "up", "healed");
      expect(await hasAllWhenHandedOver(cluster)).toBe(true);
    });
    expect(cluster.failures).toEqual([]);
  });
});

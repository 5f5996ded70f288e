import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { foldersAt, founded, nodesIn, setHome, settled, takeSteps } from "../../sim/homes.ts";
import { inCluster } from "../control-plane/clusters.ts";

it("a node erases the folder of a shard that it couldn't open on a full disk, and no longer has to hold", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
    const node = present(
      c.names.find((name) => foldersAt(c, name).length === 0),
      "only one node holds the shard",
    );
    const { disk } = present(c.member(node).node, "it runs");
    disk.isFull = true;
    await takeSteps(c, { step: "come", shard: 1, node, instead: null });
    await c.until(() => foldersAt(c, node).length === 1, 10_000, "the folder is made");
    await takeSteps(c, { step: "cancel", shard: 1, node });
    await c.kernel.sleep(5_000);
    disk.isFull = false;
    await settled(c, 30_000);
    expect(foldersAt(c, node)).toEqual([]);
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 5 }) });
});

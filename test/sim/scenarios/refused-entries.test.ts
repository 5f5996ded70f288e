import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { SimCluster } from "../cluster.ts";
import { allReady, everywhere, put } from "./kit.ts";

it("a write replicates, although an earlier request was refused by a full disk and then lost by its node", async () => {
  const nodes = ["eu", "us"].map((name) => ({ name, region: name }));
  const cluster = new SimCluster({ seed: 1, nodes });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    const image = cluster.wholeImage("us");
    const { disk } = present(cluster.member("eu").node, "eu runs");
    disk.isFull = true;
    expect((await put(cluster, "us", "order", "lost", "", { "idempotency-key": "first" })).status).toBe(204);
    await cluster.until(() => cluster.replica("eu").degradation === "disk-full", 5_000, "eu has refused the entry");
    cluster.crash("us");
    cluster.restoreWhole("us", image);
    await cluster.kernel.sleep(1_000);
    disk.isFull = false;
    await cluster.until(() => cluster.replica("eu").degradation === null, 60_000, "eu accepts writes again");
    expect((await put(cluster, "eu", "order", "kept")).status).toBe(204);
    cluster.start("us");
    await cluster.converged();
    expect(await everywhere(cluster, "order")).toEqual(["kept", "kept"]);
  });
});

import { expect, it } from "vitest";
import { put, ReplicaCluster } from "./cluster.ts";

it("a session need not carry what every owner has, however many runs of nodes wrote it", async () => {
  const cluster = new ReplicaCluster(1, ["eu", "us", "ap"]);
  const { kernel } = cluster;
  await kernel.run(async () => {
    await cluster.startAll();
    for (let run = 0; run < 4; run++) {
      await cluster.at("eu").write(put("k", `of run ${run}`));
      await cluster.converged();
      await cluster.at("eu").stop();
      cluster.members.get("eu")?.node.crash();
      await cluster.start("eu");
    }
    await kernel.sleep(5_000);
    const eu = cluster.at("eu");
    const { partition, sessionVector } = await eu.read({ bucket: "test", key: "k" });
    expect(sessionVector.size).toBe(4);
    expect(eu.notEverywhere([{ partition, vector: sessionVector }])).toEqual([]);
    kernel.cut("eu", "ap");
    const { vector, dots } = await eu.write(put("k", "not at ap"));
    await kernel.sleep(1_000);
    const left = eu.notEverywhere([{ partition, vector }]);
    expect(left.map((one) => one.vector.entries())).toEqual([dots.map(({ actor, seq }) => [actor, seq])]);
  });
  expect(cluster.failures).toEqual([]);
});

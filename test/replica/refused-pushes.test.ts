import { expect, it } from "vitest";
import { put, ReplicaCluster } from "./cluster.ts";

it("a peer whose disk is full takes no writes, and still gives what only it has", async () => {
  const cluster = new ReplicaCluster(5, ["eu", "us", "ap"]);
  const { kernel } = cluster;
  await kernel.run(async () => {
    await cluster.startAll();
    await cluster.converged();
    kernel.cut("eu", "ap");
    kernel.cut("eu", "us");
    await cluster.at("ap").write(put("of ap", "v"));
    await cluster.at("eu").write(put("of eu", "v"));
    await kernel.sleep(5_000);
    cluster.members.get("ap")?.node.crash();
    const us = cluster.members.get("us")?.node;
    if (us) us.disk.isFull = true;
    kernel.heal();
    await kernel.sleep(15_000);
    expect((await cluster.at("eu").read({ bucket: "test", key: "of ap" })).row.cells.size).toBe(1);
    const link = () =>
      cluster
        .at("eu")
        .status()
        .peers.find(({ node }) => node === "us");
    const sentBytes = link()?.sentBytes ?? 0;
    await kernel.sleep(10_000);
    expect(link()).toMatchObject({ link: "up" });
    expect((link()?.sentBytes ?? 0) - sentBytes).toBeLessThan(20_000);
    if (us) us.disk.isFull = false;
    await kernel.sleep(10_000);
    expect((await cluster.at("us").read({ bucket: "test", key: "of eu" })).row.cells.size).toBe(1);
  });
  expect(cluster.failures).toEqual([]);
});

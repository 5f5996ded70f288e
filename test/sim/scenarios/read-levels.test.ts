import { describe, expect, it } from "vitest";
import { SimCluster } from "../cluster.ts";
import { everywhere, get, put } from "./kit.ts";

it("levels are met again soon after all nodes of a cluster were started at once", async () => {
  const cluster = new SimCluster({ seed: 21 });
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    expect((await put(cluster, "eu", "order", "placed", "?w=all")).status).toBe(204);
    for (const name of cluster.names) cluster.crash(name);
    await cluster.startAll();
    await cluster.kernel.sleep(10_000);
    for (const name of cluster.names) {
      expect(await get(cluster, name, "order", "?r=all")).toBe("placed");
      expect((await put(cluster, name, name, "later", "?w=all")).status).toBe(204);
    }
  });
});

describe.each(["emptied", "put back as it was"])(
  "one disk was %s, and the node that has the write is cut off",
  (how) => {
    it("a read at r=quorum is refused: it is never older than a write at w=quorum", async () => {
      const cluster = new SimCluster({ seed: 14 });
      await cluster.kernel.run(async () => {
        await cluster.startAll();
        await put(cluster, "eu", "order", "placed", "?w=all");
        await cluster.converged();
        await cluster.kernel.sleep(40_000);
        const old = cluster.wholeImage("us");
        cluster.cutRegion("ap");
        expect((await put(cluster, "eu", "order", "paid", "?w=quorum")).status).toBe(204);
        cluster.crash("us");
        if (how === "emptied") cluster.wipe("us");
        else cluster.restoreWhole("us", old);
        cluster.heal();
        cluster.cutRegion("eu");
        cluster.start("us");
        const seen = new Set<unknown>();
        for (let i = 0; i < 10; i++) {
          await cluster.kernel.sleep(2_000);
          for (const node of ["ap", "us"]) seen.add(await get(cluster, node, "order", "?r=quorum").catch(() => null));
        }
        expect([...seen].filter((one) => one !== null && one !== 503)).toEqual([504]);
        cluster.heal();
        await cluster.converged();
        expect(await everywhere(cluster, "order")).toEqual(["paid", "paid", "paid"]);
        await cluster.kernel.sleep(10_000); // all links are up again
        for (const name of cluster.names) expect(await get(cluster, name, "order", "?r=all")).toBe("paid");
      });
    });
  },
);

it("levels are met again after a node has lost a write that it had shown to nodes that were starting", async () => {
  const cluster = new SimCluster({ seed: 3 });
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    await put(cluster, "eu", "order", "placed", "?w=all");
    const old = cluster.wholeImage("eu");
    for (const name of ["us", "ap"]) cluster.crash(name);
    await put(cluster, "eu", "order", "lost");
    for (const name of ["us", "ap"]) cluster.start(name);
    const wasShown = (name: string): boolean =>
      cluster
        .member(name)
        .running?.replica.readiness.peers()
        .some(({ node, shownAtStart }) => node === "eu" && shownAtStart !== null) ?? false;
    while (!wasShown("us") && !wasShown("ap")) await cluster.kernel.sleep(1);
    cluster.crash("eu");
    cluster.restoreWhole("eu", old);
    await cluster.startAll();
    await cluster.kernel.sleep(10_000);
    for (const name of cluster.names) expect(await get(cluster, name, "order", "?r=all")).toBe("placed");
  });
});

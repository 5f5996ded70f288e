import { expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { put, ReplicaCluster } from "./cluster.ts";

// test/replica/snapshot-target.test.ts covers reads of several records. What clients of whole nodes get is in
// test/sim/scenarios/returning.test.ts.

const MINUTE_MS = 60_000;

async function withTwo(run: (cluster: ReplicaCluster) => Promise<void>): Promise<void> {
  const cluster = new ReplicaCluster(1, ["eu", "ap"], { syncIntervalMs: 20_000 });
  await cluster.kernel.run(() => run(cluster));
  expect(cluster.failures).toEqual([]);
}

const crash = (cluster: ReplicaCluster, name: string): void =>
  present(cluster.members.get(name), "it was started").node.crash();

it("a node that can't catch up is ready after 10 minutes only if no other one is", async () => {
  await withTwo(async (cluster) => {
    await cluster.startAll();
    await cluster.at("eu").write(put("k", "old"));
    await cluster.converged();
    crash(cluster, "ap");
    await cluster.at("eu").write(put("k", "new"));
    const { readiness } = (await cluster.start("ap")).replica;
    present(cluster.members.get("ap"), "it was started").node.disk.isFull = true;
    let isOtherReady = true;
    readiness.peerReports = { isAlive: () => true, isOtherReady: () => isOtherReady, isReady: () => true };
    await cluster.kernel.sleep(11 * MINUTE_MS);
    expect(readiness.check()).toEqual({ ready: false, warning: "catching up with eu" });
    isOtherReady = false;
    expect(readiness.check()).toEqual({ ready: true, warning: expect.stringMatching(/^not caught up with eu/) });
  });
});

it("a node with old data isn't ready while copies come, however long that takes", { timeout: 60_000 }, async () => {
  const cluster = new ReplicaCluster(1, ["eu", "us", "ap"], { historyMs: 2_000 });
  cluster.tuning = { snapshotSizes: { partBytes: 1_000, answerBytes: 1_000, stepBytes: 1_000 } };
  const writeAll = (value: string): Promise<unknown> =>
    cluster.at("eu").writeAll(Array.from({ length: 500 }, (_, i) => put(`k${i}`, value.repeat(1_000))));
  const isCut = (name: string): boolean =>
    cluster
      .at(name)
      .status()
      .partitions.every(({ floor, vector }) => floor.equals(vector));
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    await writeAll("a");
    await cluster.converged();
    crash(cluster, "ap");
    await writeAll("b");
    await cluster.until(() => isCut("eu"), "cut");
    crash(cluster, "us");
    cluster.kernel.links.setQuality("eu", "ap", { delayMs: 800 });
    await cluster.start("ap");
    await cluster.kernel.sleep(11 * MINUTE_MS);
    const { progress, ready } = cluster.at("ap").status();
    expect([progress, ready]).toEqual([expect.stringMatching(/^\d+ % of the data is here/), false]);
  });
});

it("a node that never had all data isn't ready before it has, whoever goes away", { timeout: 60_000 }, async () => {
  await withTwo(async (cluster) => {
    const isReady = (): boolean => cluster.at("ap").readiness.check().ready;
    const records = (): number => cluster.at("ap").status().records;
    await cluster.start("eu");
    await cluster.at("eu").writeAll(Array.from({ length: 1_000 }, (_, i) => put(`k${i}`, "v".repeat(20_000))));
    await cluster.start("ap");
    await cluster.until(() => records() > 0, "some of it here");
    crash(cluster, "eu");
    await cluster.kernel.sleep(11 * MINUTE_MS);
    expect([records() < 1_000, isReady()]).toEqual([true, false]);
    crash(cluster, "ap");
    await cluster.start("ap");
    await cluster.kernel.sleep(11 * MINUTE_MS);
    expect(isReady()).toBe(false);

    await cluster.start("eu");
    await cluster.converged();
    await cluster.until(isReady, "ready");
    await cluster.kernel.sleep(5_000); // until that is on its disk
    crash(cluster, "eu");
    crash(cluster, "ap");
    await cluster.start("ap");
    await cluster.until(isReady, "ready alone, since it had all once");
  });
});

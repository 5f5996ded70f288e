import { expect, it } from "vitest";
import type { CatchUpStatus } from "../../../src/replica/api.ts";
import { put, ReplicaCluster } from "../../replica/cluster.ts";
import { Taps } from "../../replica/taps.ts";

// A node with 60 GiB in 64 partitions, a GiB each, made thirty thousand times smaller, with all that bounds its pieces: a
// partition takes several parts, a part several answers and steps.
const RECORDS = 2_000;
const VALUE = "v".repeat(1_000);
const SIZES = { partBytes: 10_000, answerBytes: 3_000, stepBytes: 2_000 };
const LAYOUT = { partitionBits: 6, leafBits: 5 };

const TITLE = "a node joins a large cluster, goes on after a reset connection and a crash, and has all there is";

it(TITLE, { timeout: 300_000 }, async () => {
  const cluster = new ReplicaCluster(11, ["eu", "us", "ap"], { historyMs: 2_000 });
  const taps = new Taps();
  cluster.envOf = taps.envOf;
  cluster.tuning = { layout: LAYOUT, snapshotSizes: SIZES };
  const received = (): number =>
    taps.all.filter(({ traffic }) => traffic === "bulk").reduce((sum, { receivedBytes }) => sum + receivedBytes, 0);
  const copies = (): CatchUpStatus | undefined => cluster.at("ap").status().catchUp;
  const partDone = (share: number) => (): boolean => {
    const { leaves, leavesLeft } = copies() ?? { leaves: 1, leavesLeft: 1 };
    return 1 - leavesLeft / leaves >= share;
  };
  await cluster.kernel.run(async () => {
    for (const name of ["eu", "us"]) await cluster.start(name);
    for (let i = 0; i < RECORDS; i += 500)
      await cluster.at("eu").writeAll(Array.from({ length: 500 }, (_, j) => put(`k${i + j}`, VALUE)));
    const isCut = (name: string): boolean =>
      cluster
        .at(name)
        .status()
        .partitions.every(({ floor }) => floor.size > 0);
    await cluster.until(() => isCut("eu") && isCut("us"), "cut");

    await cluster.start("ap");
    await cluster.until(partDone(0.2), "a fifth of it here", 600_000);
    for (const tap of taps.all) if (tap.traffic === "bulk") tap.reset();
    await cluster.until(partDone(0.5), "half of it here", 600_000);
    const half = /^[56]\d % of the data is here, about \d+ min to go/;
    expect(cluster.at("ap").status().progress).toMatch(half);
    cluster.members.get("ap")?.node.crash();
    await cluster.start("ap");
    await cluster.until(() => half.test(cluster.at("ap").status().progress ?? ""), "the same half here");
    await cluster.converged(600_000);

    expect(cluster.at("ap").status().records).toBe(RECORDS);
    expect(copies()).toBeUndefined();
    // What had come before each of the two interruptions did not come again.
    expect(received()).toBeLessThan(1.2 * RECORDS * VALUE.length);
  });
  expect(cluster.failures).toEqual([]);
});

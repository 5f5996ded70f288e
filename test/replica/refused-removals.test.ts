import { expect, it } from "vitest";
import { configOf, put, ReplicaCluster } from "./cluster.ts";

// The writer refuses more writes than `limits.queued_writes`, also if they are the node's own.

/** Writes this many records that expire together. @returns the replica, and the keys that it reports as expired */
async function expiring(cluster: ReplicaCluster, count: number, queuedWrites: number) {
  const limits = { ...configOf("eu", new Map()).limits, queuedWrites };
  const { replica } = await cluster.start("eu", { limits });
  for (let i = 0; i < count; i++) await replica.write(put(`k${i}`, "v", { life: { ttlMs: 10_000 } }));
  const expired = new Set<string>();
  replica.subscribe((event) => event.kind === "committed" && !event.local && expired.add(event.key.key));
  return { replica, limits, expired };
}

it("removes more expired records than the queue of writes holds", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { replica } = await expiring(cluster, 30, 3);
    expect(replica.status().records).toBe(30);
    await cluster.until(() => replica.status().records === 0, "removed");
  });
  expect(cluster.failures).toEqual([]);
});

it("reports every expiry while the queue of writes has no room for removals", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { replica, limits, expired } = await expiring(cluster, 500, 10_000);
    limits.queuedWrites = 0;
    await cluster.kernel.sleep(30_000);
    for (let i = 0; i < 3; i++) {
      limits.queuedWrites = 10_000;
      await replica.write(put(`later${i}`, "v", { life: { ttlMs: 5_000 } }));
      limits.queuedWrites = 0;
    }
    await cluster.kernel.sleep(30_000);
    expect([expired.size, replica.status().records]).toEqual([503, 503]);

    limits.queuedWrites = 10_000;
    await cluster.until(() => replica.status().records === 0, "removed");
  });
  expect(cluster.failures).toEqual([]);
});

import { expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { dueBucket } from "../../src/replica/expiry/expiry-index.ts";
import { nameOfKey } from "../../src/storage/check-commit.ts";
import { put, ReplicaCluster } from "./cluster.ts";

// Each node builds its expiry index itself, so no peer can repair a row of it.

it.each([
  { what: "body", garble: (key: string) => key, left: 1 },
  { what: "key", garble: (key: string) => key.replace("/k/", "/x/"), left: 0 },
  { what: "time", garble: (key: string) => key.replace("@0", "@?"), left: 0 },
])("a node serves snapshots although the $what of a row of its expiry index is damaged", async ({ garble, left }) => {
  const cluster = new ReplicaCluster(1, ["eu", "us"], { historyMs: 2_000 });
  cluster.tuning = { layout: { partitionBits: 0, leafBits: 2 } };
  const nodeOf = (name: string) => present(cluster.members.get(name), "it was started").node;
  const image = () => present(nodeOf("eu").disk.snapshot("/data"), "it has a store");
  const indexRows = () => [...image().rows.values()].filter(({ bucket }) => bucket === dueBucket);
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    await cluster.at("eu").write(put("k", "v", { life: { ttlMs: 3_600_000 } }));
    await cluster.until(
      () =>
        cluster
          .at("eu")
          .status()
          .partitions.every(({ floor }) => floor.size > 0),
      "truncated",
    );
    await cluster.kernel.sleep(5_000); // until that is on the disk
    for (const name of ["eu", "us"]) nodeOf(name).crash();
    const row = present(indexRows()[0], "the record has an index row");
    const garbled = { ...row, key: garble(row.key), isSound: false };
    const rows = new Map(image().rows);
    rows.delete(nameOfKey(row));
    nodeOf("eu").disk.restore("/data", { ...image(), rows: rows.set(nameOfKey(garbled), garbled) });
    nodeOf("us").disk.empty("/data");

    await cluster.startAll();
    await cluster.converged();
    expect(cluster.at("us").status().records).toBe(1);
    expect(indexRows()).toEqual(Array(left).fill(row));
  });
  expect(cluster.failures).toEqual([]);
});

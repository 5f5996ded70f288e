import { describe, expect, it } from "vitest";
import { hashKey, leafOf, partitionOf, slotOf } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import type { ClientWrite } from "../../src/replica/api.ts";
import { LAYOUT } from "../../src/replica/replica.ts";
import { sha256 } from "../../src/runtime/env/real/env.ts";
import { damageRow } from "../../src/storage/memory/store.ts";
import { configOf, MIB, put, ReplicaCluster, write } from "./cluster.ts";

// Rows of many leaves are asked for together, and one frame holds 16 MiB.

const { salt } = configOf("eu", new Map()).cluster;
const KEYS = Array.from({ length: 20_000 }, (_, i) => {
  const slot = slotOf(hashKey(sha256, salt, "test", `k${i}`));
  return { key: `k${i}`, partition: partitionOf(slot, LAYOUT), leaf: leafOf(slot, LAYOUT) };
});
const VALUE = "x".repeat(0.9 * MIB);

/** A row of 3.6 MiB. */
function putFour(key: string): ClientWrite {
  const slot = { op: "assign", contentType: "text/plain", bytes: utf8(VALUE) } as const;
  return write(
    key,
    ["a", "b", "c", "d"].map((field) => ({ path: [field], slot })),
  );
}

/** The first keys that share a leaf, so many of them. */
function keysOfOneLeaf(count: number): typeof KEYS {
  const byLeaf = new Map<string, typeof KEYS>();
  for (const place of KEYS) {
    const id = `${place.partition} ${place.leaf}`;
    const keys = [...(byLeaf.get(id) ?? []), place];
    if (keys.length === count) return keys;
    byLeaf.set(id, keys);
  }
  throw new Error(`no leaf has ${count} of these keys`);
}

/** Garbles the rows of these writes on the disk of us. Returns the leaves that are still damaged there after a while. */
async function damagedAfter(writes: readonly ClientWrite[]): Promise<number> {
  const cluster = new ReplicaCluster(1, ["eu", "us"]);
  let damaged = 0;
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    for (const request of writes) await cluster.at("eu").write(request);
    await cluster.converged();
    await cluster.at("us").stop();
    const { node } = present(cluster.members.get("us"), "it was started");
    node.crash();
    let image = present(node.disk.snapshot("/data"), "it has data");
    for (const { key } of writes) image = damageRow(image, "test", key, "flip");
    node.disk.restore("/data", image);
    await cluster.start("us");
    cluster.at("us").repair();
    await cluster.kernel.sleep(60_000);
    for (const { damagedLeaves } of cluster.at("us").status().partitions) damaged += damagedLeaves;
  });
  expect(cluster.failures).toEqual([]);
  return damaged;
}

describe("damaged leaves of one partition", () => {
  it("heal when they hold more than a frame together", async () => {
    const ofOnePartition = KEYS.filter(({ partition }) => partition === 0).slice(0, 20);
    expect(await damagedAfter(ofOnePartition.map(({ key }) => put(key, VALUE)))).toBe(0);
  });

  it("heal where one holds more than a frame alone", async () => {
    const large = keysOfOneLeaf(5);
    const beside = KEYS.filter((key) => key.partition === large[0]?.partition && key.leaf !== large[0].leaf).slice(
      0,
      5,
    );
    const writes = [...large.map(({ key }) => putFour(key)), ...beside.map(({ key }) => put(key, VALUE))];
    expect(await damagedAfter(writes)).toBe(0);
  });
});

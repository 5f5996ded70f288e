import { readFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";
import type { StoreImage } from "../../../src/storage/memory/store.ts";
import { ReplicaCluster } from "../cluster.ts";
import { run } from "../damaging.ts";

// Replicas that start on recorded disks. A `ReplicaCluster` with the writers of an old feature level has left these
// disks, less than a minute after its start. Each fixture is the JSON of a `StoreImage` for each node.

export const NODES = ["eu", "us", "ap"] as const;

function disksOf(level: number): Record<string, StoreImage> {
  const json = gunzipSync(readFileSync(`test/replica/old-formats/disks-of-level-${level}.json.gz`)).toString();
  return JSON.parse(json, (_, value) => {
    if (typeof value?.bytes === "string") return Uint8Array.fromBase64(value.bytes);
    if (Array.isArray(value?.map)) return new Map(value.map);
    return Array.isArray(value?.set) ? new Set(value.set) : value;
  });
}

/** Runs a test with nodes that have started on the disks of this level. They can't reach each other yet. */
export function afterUpgrade(level: 2 | 3, body: (cluster: ReplicaCluster) => Promise<void>): Promise<void> {
  const cluster = new ReplicaCluster(1, NODES);
  const { kernel } = cluster;
  cluster.tuning = { layout: { partitionBits: 0, leafBits: 0 } };
  return run(cluster, async () => {
    await kernel.sleep(60_000);
    for (const [at, [name, image]] of Object.entries(disksOf(level)).entries()) {
      const node = kernel.makeEnv({ name, region: name, host: `10.1.0.${at + 1}` });
      node.crash();
      node.disk.restore("/data", image);
    }
    for (const a of NODES) for (const b of NODES) if (a < b) kernel.cut(a, b);
    await cluster.startAll();
    await body(cluster);
  });
}

/** @param first two nodes that exchange their entries before the third joins them */
export async function heal(cluster: ReplicaCluster, first?: readonly [string, string]): Promise<void> {
  if (first) {
    cluster.kernel.heal(...first);
    await cluster.kernel.sleep(15_000);
  }
  cluster.kernel.heal();
  await cluster.kernel.sleep(15_000);
  await cluster.converged();
}

/** Lets the TTLs of the fixtures run out, which are all 10 minutes. */
export async function expire(cluster: ReplicaCluster): Promise<void> {
  for (const { node } of cluster.members.values()) node.clock.jump(600_000);
  await cluster.kernel.sleep(15_000);
}

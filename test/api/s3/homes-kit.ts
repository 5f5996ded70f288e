import { holding } from "../../../src/cluster/placement/migration/homes.ts";
import { EVERYWHERE, type Shard } from "../../../src/cluster/placement/shard-map.ts";
import { ignoreTransient } from "../../../src/replica/api.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { newestState, runningAt } from "../../sim/homes.ts";
import { md5 } from "./client.ts";

// Where the chunks of a simulated cluster lie, and where they should.

export const SMALL = () => ({ layout: { partitionBits: 1, leafBits: 2 } });

export function shardOf(c: SimCluster, key: string, bucket = "box"): Shard {
  return runningAt(c, c.names.find((name) => c.member(name).running) ?? "").placement.shardOf({ bucket, key });
}

/** As `NODE FOLDER`. */
export function placesFor(c: SimCluster, shard: Shard): string[] {
  const folder = shard === EVERYWHERE ? "/data" : `/data/shards/${shard.name}`;
  return holding(newestState(c), shard)
    .map((node) => `${node} ${folder}`)
    .sort();
}

/** The places that have a chunk with this MD5, or any chunk. */
export function placesWith(c: SimCluster, sum?: string): string[] {
  const placesAt = (node: string): string[] =>
    [...(c.member(node).node?.disk.blobFolders ?? [])]
      .filter(([, { blobs }]) => [...blobs.values()].some((bytes) => sum === undefined || md5(bytes) === sum))
      .map(([folder]) => `${node} ${folder}`);
  return c.names.flatMap(placesAt).sort();
}

export async function sweepAll(c: SimCluster): Promise<void> {
  const all = c.names.flatMap((name) => c.member(name).running?.placement.chunks.all ?? []);
  await Promise.all(all.map((chunks) => chunks.sweep().catch(ignoreTransient)));
}

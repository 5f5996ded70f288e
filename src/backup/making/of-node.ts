import type { Config } from "../../config/types.ts";
import { toHex } from "../../kernel/bytes.ts";
import type { PlaneApi } from "../../plane/api.ts";
import { Unavailable } from "../../replication/api.ts";
import type { Replica } from "../../replication/replica.ts";
import { readableOf } from "../../replication/sealing/bodies.ts";
import type { BucketKeys } from "../../replication/sealing/bucket-keys.ts";
import type { Closer } from "../../storage/closing.ts";
import type { Store } from "../../storage/store.ts";
import type { World } from "../../world/world.ts";
import type { Circumstances, NamedControl } from "./backup.ts";
import { Backups } from "./backups.ts";
import { configurationOf } from "./configuration.ts";

export interface NodeParts {
  readonly config: Config;
  readonly world: World;
  readonly replica: Replica;
  readonly plane: Pick<PlaneApi, "state">;
  readonly bucketKeys: Pick<BucketKeys, "kept">;
}

/** Lets a node make backups. Null in a World without places for them.
 *  @param store the store below the one that opens encrypted buckets */
export function openBackups(parts: NodeParts, store: Store, closers: Closer[]): Backups | null {
  const { config, world, replica } = parts;
  const { archives } = world;
  if (!archives) return null;
  const backups = new Backups({
    config,
    world: { ...world, archives },
    layout: replica.layout,
    data: replica.stored({ store, readable: readableOf }),
    logBytes: async () => (await store.logSize()).bytes,
    nodes: () => replica.owners.all.map(({ id }) => id),
    isFit: () => parts.plane.state !== null && replica.owners.notServing === null && replica.readiness.check().ready,
    isClockSuspect: () => replica.status().clock.suspect,
    circumstances: () => circumstancesOf(parts),
    control: () => controlOf(parts),
  });
  closers.push(() => backups.stop());
  backups.start();
  return backups;
}

function circumstancesOf({ config, replica, plane }: NodeParts): Circumstances {
  const peers = new Map(replica.status().peers.map((peer) => [peer.node, peer]));
  const { id, name } = config.cluster;
  return {
    cluster: { id, name: plane.state?.cluster.name ?? name },
    node: replica.node,
    featureLevel: replica.owners.featureLevel,
    owners: replica.owners.others.map(({ id: node, region }) => {
      const { link, behindEntries = null, heardMs = null } = peers.get(node) ?? {};
      return { node, region, isLinked: link === "up", behindEntries, heardMs: heardMs && Math.floor(heardMs) };
    }),
    bucketKeys: [...(plane.state?.bucketKeys.values() ?? [])].map(({ bucket, fingerprint, wrapped }) => ({
      bucket,
      fingerprint: wrapped === null ? null : fingerprint,
    })),
  };
}

function controlOf({ config, plane, bucketKeys }: NodeParts): NamedControl {
  if (plane.state === null)
    throw new Unavailable("no-cluster", "this node has heard of no configuration yet: ask another one, or ask again");
  const { salt } = config.cluster;
  const configuration = { founding: plane.state.founding, version: plane.state.version };
  return { state: configurationOf(plane.state), salt: toHex(salt), bucketKeys: bucketKeys.kept, configuration };
}

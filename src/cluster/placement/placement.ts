import type { NodeId } from "../../core/kernel/ids.ts";
import type { Address } from "../../runtime/env/env.ts";
import type { Closer } from "../../storage/close-all.ts";
import type { RowKey } from "../../storage/store.ts";
import type { ControlPlane } from "../control-plane/control-plane.ts";
import { peerAddressIn } from "../control-plane/ownership.ts";
import { ShardSteward } from "./balancer/balancer.ts";
import { Buckets } from "./buckets/buckets.ts";
import { Census } from "./load/bucket-census.ts";
import { Reports, type ReportsOptions } from "./load/reports.ts";
import { Moves } from "./migration/bucket-moves.ts";
import { ClientLinks } from "./rpc/client-links.ts";
import { HolderOrder } from "./rpc/replica-selector.ts";
import { SendingOn } from "./rpc/shard-rpc.ts";
import { EVERYWHERE, type Shard, shardOfKey } from "./shard-map.ts";
import type { ShardParts } from "./shards/held-shard.ts";
import type { Portions } from "./shards/memory-budget.ts";
import { Shards } from "./shards/shards.ts";

// The composition root of sharding: local shards, routing, balancing and bucket migration.

export interface PlacementParts extends Omit<ShardParts, "config">, Pick<ReportsOptions, "usage"> {
  readonly plane: ControlPlane;
  readonly portions: Portions;
}

/** A node's part in homes: the shards that it holds, and its ways to the holders of all others. */
export interface Placement {
  readonly shards: Shards;
  /** For questions about a shard. */
  readonly sending: SendingOn;
  /** For questions to a certain node that are about no shard. */
  readonly links: ClientLinks;
  readonly order: HolderOrder;
  readonly moves: Moves;
  readonly buckets: Buckets;
  readonly reports: Reports;
  readonly census: Census;
  readonly steward: ShardSteward;
  /** The shard of a key, by this node's present state. */
  shardOf(key: RowKey): Shard;
}

export function openPlacement({ portions, ...given }: PlacementParts, closers: Closer[]): Placement {
  const config = portions.ofShard;
  const { env, plane, everywhere, gossipedAddress, onFailure } = given;
  const shards = new Shards({ ...given, config }, portions);
  closers.push(() => shards.stop());
  const addressOf = (node: string): Address | null =>
    gossipedAddress(node as NodeId) ?? peerAddressIn(plane.state, node, config.cluster);
  const links = new ClientLinks({ env, door: everywhere.door, addressOf, onFailure });
  closers.push(() => links.stop());
  const reports = new Reports({ ...given, shards });
  closers.push(() => reports.stop());
  const steward = new ShardSteward({ ...given, config, reports, isAlive: (node) => given.isAlive(node as NodeId) });
  closers.push(async () => steward.stop());
  const order = new HolderOrder({ env, everywhere, reports });
  const census = new Census({ ...given, config, shards, links, reports });
  const sending = new SendingOn({ env, self: config.node.id, plane, shards, links, order });
  const moves = new Moves({ ...given, config, shards, links });
  closers.push(() => moves.stop());
  const buckets = new Buckets({ ...given, self: config.node.id, replicas: moves.replicas, shards, links, order });
  closers.push(() => buckets.stop());
  const hashing = { sha256: env.sha256, salt: config.cluster.salt };
  const shardOf = (key: RowKey): Shard => (plane.state ? shardOfKey(plane.state, hashing, key) : EVERYWHERE);
  return { shards, moves, buckets, sending, links, order, reports, census, steward, shardOf };
}

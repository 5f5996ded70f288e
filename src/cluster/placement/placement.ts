import type { NodeId } from "../../kernel/ids.ts";
import type { Address } from "../../runtime/env/env.ts";
import type { Closer } from "../../storage/close-all.ts";
import type { RowKey } from "../../storage/store.ts";
import type { ControlPlane } from "../control-plane/control-plane.ts";
import { peerAddressIn } from "../control-plane/ownership.ts";
import { Balancer } from "./balancer/balancer.ts";
import { Buckets } from "./buckets/buckets.ts";
import { needsDeclaration } from "./buckets/writable-buckets.ts";
import { BucketCensus } from "./load/bucket-census.ts";
import { Reports, type ReportsOptions } from "./load/reports.ts";
import { BucketMoves } from "./migration/bucket-moves.ts";
import { ClientLinks } from "./rpc/client-links.ts";
import { Detours } from "./rpc/detours.ts";
import { ReplicaSelector } from "./rpc/replica-selector.ts";
import { ShardRpc } from "./rpc/shard-rpc.ts";
import { EVERYWHERE, type Shard, shardOfKey } from "./shard-map.ts";
import type { ShardParts } from "./shards/held-shard.ts";
import type { MemoryBudget } from "./shards/memory-budget.ts";
import { NodeChunks } from "./shards/node-chunks.ts";
import { Shards } from "./shards/shards.ts";

// The composition root of sharding: local shards, routing, balancing and bucket migration.

export interface PlacementParts extends Omit<ShardParts, "config">, Pick<ReportsOptions, "usage"> {
  readonly plane: ControlPlane;
  readonly memoryBudget: MemoryBudget;
}

/** A node's part in homes: the shards that it holds, and its routes to the holders of all others. */
export interface Placement {
  readonly shards: Shards;
  readonly chunks: NodeChunks;
  /** For requests about a shard. */
  readonly shardRpc: ShardRpc;
  /** For requests to a specific node that aren't about a shard. */
  readonly links: ClientLinks;
  readonly detours: Detours;
  /** The other members: whether this node has a link to each, and whether gossip reports it as alive. */
  peers(): { readonly node: string; readonly isUp: boolean; readonly isAlive: boolean }[];
  readonly order: ReplicaSelector;
  readonly moves: BucketMoves;
  readonly buckets: Buckets;
  readonly reports: Reports;
  readonly census: BucketCensus;
  readonly balancer: Balancer;
  /** The shard of a key, by this node's current state. */
  shardOf(key: RowKey): Shard;
}

export function openPlacement({ memoryBudget, ...parts }: PlacementParts, closers: Closer[]): Placement {
  const config = memoryBudget.ofShard;
  const { env, plane, everywhere, gossipedAddress, onFailure } = parts;
  const shards = new Shards({ ...parts, config }, memoryBudget);
  closers.push(() => shards.stop());
  const addressOf = (node: string): Address | null =>
    gossipedAddress(node as NodeId) ?? peerAddressIn(plane.state, node, config.cluster);
  const links = new ClientLinks({ env, peerListener: everywhere.peerListener, addressOf, onFailure });
  closers.push(() => links.stop());
  const detours = new Detours({ env, links, everywhere });
  const reports = new Reports({ ...parts, shards, links, detours });
  closers.push(() => reports.stop());
  plane.syncedAmong = (node, shard) => reports.of(node)?.shards.get(shard)?.syncedAmong ?? null;
  const balancer = new Balancer({ ...parts, config, reports, isAlive: (node) => parts.isAlive(node as NodeId) });
  closers.push(async () => balancer.stop());
  const order = new ReplicaSelector({ env, everywhere, reports });
  const census = new BucketCensus({ ...parts, config, shards, links, reports });
  const shardRpc = new ShardRpc({ env, self: config.node.id, plane, shards, links, detours, order });
  const moves = new BucketMoves({ ...parts, config, shards, links });
  closers.push(() => moves.stop());
  const buckets = new Buckets({ ...parts, self: config.node.id, replicas: moves.replicas, shards, links, order });
  closers.push(() => buckets.stop());
  const isUndeclared = (bucket: string): boolean =>
    plane.state?.declaredBucketsOnly === true && needsDeclaration(plane.state, config.settings, bucket);
  everywhere.owners.rules.isUndeclared = isUndeclared;
  shards.onOpen(({ replica }) => {
    replica.owners.rules.isUndeclared = isUndeclared;
  });
  const hashing = { sha256: env.sha256, salt: config.cluster.salt };
  const shardOf = (key: RowKey): Shard => (plane.state ? shardOfKey(plane.state, hashing, key) : EVERYWHERE);
  const chunks = new NodeChunks(parts.chunks, shards);
  const { readiness } = everywhere;
  const peers: Placement["peers"] = () =>
    readiness.peers().map(({ node, isUp }) => ({ node, isUp, isAlive: readiness.peerReports.isAlive(node) }));
  return { shards, chunks, moves, buckets, shardRpc, links, detours, peers, order, reports, census, balancer, shardOf };
}

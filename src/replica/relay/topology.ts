import type { NodeId, Region } from "../../kernel/ids.ts";
import { digestOfText } from "../rows/run-table.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Chooses the node from which a receiver gets each writer's entries. Each receiver decides by itself, and nothing is
// elected: a wrong choice costs time or bytes, never data, because a source sends from its log and begins at the
// receiver's vectors.

/** Up to this number of owners, each writer pushes to all, and each pair of owners compares in each interval. */
const FULL_MESH_MAX = 5;

export function isFullMesh(owners: Pick<ReplicaSet, "all">): boolean {
  return owners.all.length <= FULL_MESH_MAX;
}

/** True if these two owners push to each other only by subscription, so that each entry crosses to a region once. */
export function isRelayed(owners: Pick<ReplicaSet, "all" | "regions">, a: NodeId, b: NodeId): boolean {
  if (isFullMesh(owners)) return false;
  const here = owners.regions.get(a);
  const there = owners.regions.get(b);
  return here !== undefined && there !== undefined && here !== there;
}

/** The nodes of a region in the order in which they become the relay for a writer. It is rendezvous hashing, so the
 *  writers spread over the nodes, and few change their relay when a node joins. */
export function relayOrder(writer: NodeId, nodes: readonly NodeId[]): NodeId[] {
  const ranked = nodes.map((node) => ({ node, rank: digestOfText(`${writer} ${node}`) }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ node }) => node);
}

/** What a receiver knows of another owner. */
export interface Neighbour {
  readonly node: NodeId;
  readonly region: Region;
  /** Bytes have come on its link just now. */
  readonly isReachable: boolean;
  /** It has been reachable for some time. After a network partition, links come up one after the other, and a detour
   *  over the first link would transfer the backlog a second time. */
  readonly isSteady: boolean;
  readonly rttMs: number;
  /** The writers that it reaches itself, and can relay. */
  readonly offers: ReadonlySet<NodeId>;
}

export interface Situation {
  readonly self: NodeId;
  readonly offers: ReadonlySet<NodeId>;
  readonly neighbours: ReadonlyMap<NodeId, Neighbour>;
}

/** Where a node subscribes to a writer's entries and watermarks. Null if they are pushed without a subscription, or if
 *  nobody has them. */
export interface Source {
  readonly entries: NodeId | null;
  readonly watermarks: NodeId | null;
}

/** For a writer that pushes to this node. */
export function sourceInMesh(writer: Neighbour, situation: Situation): Source {
  const detour = detourTo(writer, situation);
  return { entries: detour, watermarks: detour };
}

/** For a writer in another region.
 *  @param order the `relayOrder` of this node's region */
export function sourceByRelay(writer: Neighbour, order: readonly NodeId[], situation: Situation): Source {
  const { self, offers, neighbours } = situation;
  const present = order.filter((node) => node === self || neighbours.get(node)?.isReachable);
  const isOffering = (node: NodeId): boolean | undefined =>
    (node === self ? offers : neighbours.get(node)?.offers)?.has(writer.node);
  const relay = present.find(isOffering) ?? present[0] ?? self;
  const detour = detourTo(writer, situation);
  if (relay !== self) return { entries: relay, watermarks: detour };
  return { entries: writer.isReachable ? writer.node : detour, watermarks: detour };
}

/** For a follower, which takes all writers from one owner while that owner reaches them. */
export function sourceOfFollower(writer: Neighbour, upstream: Neighbour | undefined, situation: Situation): Source {
  const detour = detourTo(writer, situation);
  const isServed = upstream?.offers.has(writer.node) || (!writer.isReachable && detour === null);
  return { entries: isServed ? (upstream?.node ?? null) : (detour ?? writer.node), watermarks: detour };
}

/** The nearest node that reaches a writer which this node doesn't. Its region takes that writer directly, so no loop
 *  forms. */
function detourTo(writer: Neighbour, { neighbours }: Situation): NodeId | null {
  if (writer.isReachable) return null;
  const candidates = [...neighbours.values()].filter(({ isSteady, offers }) => isSteady && offers.has(writer.node));
  return nearestOf(candidates)?.node ?? null;
}

/** Round trips count in steps of 20 ms, so that jitter doesn't change the choice. */
export function nearestOf(neighbours: readonly Neighbour[]): Neighbour | undefined {
  const stepOf = ({ rttMs }: Neighbour): number => Math.floor(rttMs / 20);
  return neighbours.reduce<Neighbour | undefined>(
    (nearest, neighbour) => (nearest && stepOf(nearest) <= stepOf(neighbour) ? nearest : neighbour),
    undefined,
  );
}

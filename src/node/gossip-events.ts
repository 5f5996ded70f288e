import type { GossipHost, MemberEvent } from "../../gossip/drivers/gossip-host.ts";
import { CHUNKS_TAG, type NodeChunks } from "../cluster/placement/shards/node-chunks.ts";
import type { NodeId } from "../kernel/ids.ts";
import type { PeerReports } from "../replica/peers/readiness.ts";
import type { HealthReports } from "../replica/status/health-reports.ts";
import type { GossipState } from "./gossip-state.ts";
import type { Members } from "./member-meta.ts";

// Dispatches gossip's membership events to the parts of a node, so that they don't depend on gossip.

/** What a starting node knows about the other nodes from gossip and health reports, before it has caught up with them. */
export function peerReportsOf(gossip: Pick<GossipHost, "member">, healthReports: HealthReports): PeerReports {
  const isAlive = (node: string): boolean => gossip.member(node)?.state === "alive";
  const isOtherReady = (): boolean => [...healthReports.received].some(([node, { ready }]) => ready && isAlive(node));
  const isDiskFull = (node: NodeId): boolean =>
    ["scarce", "full"].includes(healthReports.received.get(node)?.disk ?? "");
  return { isAlive, isOtherReady, isReady: (node) => healthReports.isReady(node), isDiskFull };
}

interface MemberListeners {
  readonly replica: { seen(node: NodeId): void };
  readonly placement: { readonly shards: { seen(node: NodeId): void }; readonly chunks: Pick<NodeChunks, "announce"> };
}

/** Notifies the parts of a node that a member is alive. A member learns this from gossip, and a follower from its upstream. */
export function onLiveMember(
  { replica, placement }: MemberListeners,
  node: NodeId,
  meta: ReadonlyMap<string, string> | undefined,
): void {
  if (meta?.has(CHUNKS_TAG)) placement.chunks.announce();
  replica.seen(node);
  placement.shards.seen(node);
}

interface GossipListeners extends MemberListeners {
  readonly members: Members;
  readonly memory: GossipState;
  readonly gossip: () => GossipHost | null;
  readonly fail: (reason: string) => void;
}

/** Passes gossip's events to the parts of the node. */
export function dispatchGossipEvents(event: MemberEvent, parts: GossipListeners): void {
  const { members, memory, gossip, fail } = parts;
  members.onEvent(event);
  if (event.kind === "keys-changed") memory.keysChanged(gossip()?.ownKeys() ?? []);
  else memory.membersChanged(() => members.othersAlive());
  if (event.kind === "member-up" || event.kind === "member-update" || event.kind === "refuted")
    onLiveMember(parts, event.name as NodeId, gossip()?.member(event.name)?.meta);
  if (event.kind === "conflict" && event.role === "second")
    fail(`another live node is called ${event.name}: give each node a node.id of its own`);
}

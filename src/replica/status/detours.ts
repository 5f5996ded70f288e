import { isRelayed } from "../relay/topology.ts";
import { DETOURS_MAX } from "../sync/messages.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { Detour, PeerSync } from "../types/status.ts";

/** Returns the writers whose entries reach this node by a detour around a broken link. */
export function detoursOf(
  owners: Pick<ReplicaSet, "self" | "all" | "regions">,
  peers: readonly Pick<PeerSync, "node" | "via" | "isSilent">[],
): Detour[] {
  const { self, regions } = owners;
  const detours = peers.flatMap(({ node, via, isSilent }) => {
    if (via === null || !isSilent) return [];
    // A region keeps its relay even for a writer that is dead. If the relay takes a detour, it reports that itself.
    const isRelay = isRelayed(owners, self, node) && regions.get(via) === regions.get(self);
    return isRelay ? [] : [{ from: node, via }];
  });
  return detours.slice(0, DETOURS_MAX);
}

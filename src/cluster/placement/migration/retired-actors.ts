import { type ActorId, nodeOfActor } from "../../../core/kernel/ids.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { maySell, type ShareOwnership } from "../../../replica/types/share-owners.ts";
import type { Shard } from "../shard-map.ts";
import { holding, serving } from "./homes.ts";

// Pure: finds the runs whose escrow shares nobody may use. Their shares are carried without an heir that could.

/** What a node says of its runs in a shard. Null: it can't tell yet, or hasn't answered. Undefined: its version doesn't tell. */
export type ReportedOwnership = ShareOwnership | null | undefined;

function mayHaveShares(state: ControlState, shard: Shard, node: string): boolean {
  return holding(state, shard).includes(node) || serving(state, shard).includes(node);
}

/** Null while that isn't known.
 *  @param told by the run's node */
export function hasEnded(state: ControlState, shard: Shard, run: ActorId, told: ReportedOwnership): boolean | null {
  // A node that is leaving still hands its shares on, so its word counts. Only the others are waited for.
  if (told) return !maySell(told, run);
  if (!mayHaveShares(state, shard, nodeOfActor(run))) return true;
  return told === null ? null : false;
}

import type { ControlState } from "../../../core/metadata/state.ts";
import { type ActorId, nodeOfActor } from "../../../kernel/ids.ts";
import { maySell, type ShareOwnership } from "../../../replica/types/share-owners.ts";
import type { Shard } from "../shard-map.ts";
import { holding, serving } from "./homes.ts";

// Pure: finds the runs whose escrow shares no node may use. A move migrates their shares without assigning an heir that
// could use them.

/** A node's report on its runs in a shard. Null: it doesn't know yet, or hasn't responded. Undefined: its version doesn't report this. */
export type ReportedOwnership = ShareOwnership | null | undefined;

function mayHaveShares(state: ControlState, shard: Shard, node: string): boolean {
  return holding(state, shard).includes(node) || serving(state, shard).includes(node);
}

/** Whether the run's shares may no longer be used; null while that isn't known.
 *  @param reported the report of the run's node */
export function hasEnded(state: ControlState, shard: Shard, run: ActorId, reported: ReportedOwnership): boolean | null {
  // A leaving node still hands over its shares, so its report counts. But a move waits only for nodes that hold or serve the shard.
  if (reported) return !maySell(reported, run);
  if (!mayHaveShares(state, shard, nodeOfActor(run))) return true;
  return reported === null ? null : false;
}

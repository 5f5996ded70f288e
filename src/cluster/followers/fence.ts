import type { ControlState } from "../../core/metadata/state.ts";
import type { Hello } from "../../runtime/transport/frames.ts";

// A move waits until each member has saved its phase, and waits for no follower. So each member fences off the followers that lack that
// state. Such a follower would take the old home's deletions for those of clients, and its watermarks would vouch for a bucket that has left.

/** The last version in which a bucket got another home, or a move went on. */
export function placementVersionOf({ sharding, moves }: ControlState): number {
  return Math.max(sharding?.mapVersion ?? 0, ...[...moves.values()].map(({ phaseSince }) => phaseSince));
}

/** Why this caller's link for data is refused; null if it is accepted, or is no follower's. */
export function whyFenced(
  state: ControlState | null,
  { node, follows }: Pick<Hello, "node" | "follows">,
): string | null {
  if (follows === undefined) return null;
  if (state === null) return "this node has heard of no cluster yet";
  const joinedVersion = state.followers.get(node)?.version ?? state.version + 1;
  if (follows < joinedVersion) return `${node} is no follower of ${state.cluster.name} any more`;
  return follows < placementVersionOf(state) ? `${node} must first learn where buckets live now` : null;
}

import type { Removed } from "../../core/metadata/schemas.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import type { Hello } from "../../runtime/transport/frames.ts";

// Denies removed members access to data, in place of revoking their certificates.

/** A leaving node still sends its last writes. This is longer than it needs for them. */
const HAND_OVER_MS = 60_000;

/** False for members that were removed or replaced: whoever did that was told what they had not sent yet. */
function isLeaving({ how }: Readonly<Removed>): boolean {
  return how === "left" || how === "decommissioned";
}

/** Why a caller gets no data although its certificate is valid (certificates outlive membership); null if it may have data.
 *  Control links stay open to former members, because they learn there that they were removed. */
export function whyNoData(
  state: ControlState | null,
  { node, traffic }: Pick<Hello, "node" | "traffic">,
  nowMs: number,
): string | null {
  if (state === null || traffic === "control" || state.members.has(node)) return null;
  const former = state.removed.ids.get(node);
  if (!former || (isLeaving(former) && nowMs - former.atMs < HAND_OVER_MS)) return null;
  return `${node} is no member of ${state.cluster.name} any more (${former.how}, by ${former.by})`;
}

import type { Result } from "../../core/metadata/apply.ts";
import { behind, type ControlState } from "../../core/metadata/state.ts";
import { BASE_LEVEL, isBelowBaseLevel } from "../../kernel/features.ts";
import { RaftRefusal } from "../raft-driver/refusal.ts";
import { type CommandRequest, OutcomeUnknown } from "./api.ts";

// The first opening of a cluster whose feature level is below the base level. This release can't write what the older
// releases of such a cluster read. So the operator stops all nodes, and starts this release everywhere:
//
//   eu starts   announces levels 1 to 7    level 3   serves no data, and waits for us and ap
//   us starts   announces levels 1 to 7    level 3   both wait for ap
//   ap starts   announces levels 1 to 7    level 6   a member has proposed `finalize`, and all replicas open
//
// Until then a node runs only gossip and its control plane, so an operator can remove a lost member or recover the Raft
// group. Stored rows and log entries are not converted: the replicas exchange them as they are.
//
// Invariant: below the base level, this node changes no record, and sends or receives no entry. This is the one case in
// which data waits for Raft (I10).

const PROPOSAL_TIMEOUT_MS = 3_000;

/** Why the replicas of this cluster stay closed; null if they may open. */
export function whyClosed(state: ControlState | null): string | null {
  if (state === null || !isBelowBaseLevel(state)) return null;
  const start = `this cluster has feature level ${state.featureLevel}, and serves no data until it has raised that to ${BASE_LEVEL}`;
  const old = behind(state, BASE_LEVEL).map(({ id }) => id);
  return old.length === 0
    ? `${start}, for which it needs a Raft leader`
    : `${start}. It waits for ${old.join(", ")}: start this release there, or remove a lost member with \`starling cluster remove\``;
}

/** Proposes the base level once all members support it. If several members do, all but one are refused. */
export async function raiseToBaseLevel(
  state: ControlState | null,
  self: string,
  propose: (proposal: CommandRequest, timeoutMs: number) => Promise<Result>,
): Promise<void> {
  if (state === null || !isBelowBaseLevel(state) || behind(state, BASE_LEVEL).length > 0) return;
  const reason = "all members support this level";
  try {
    await propose(
      { kind: "finalize", featureLevel: BASE_LEVEL, by: self, reason, ifVersion: null },
      PROPOSAL_TIMEOUT_MS,
    );
  } catch (error) {
    // The next tick tries again.
    if (!(error instanceof RaftRefusal || error instanceof OutcomeUnknown)) throw error;
  }
}

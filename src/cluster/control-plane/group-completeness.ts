import { type ControlState, votersWanted } from "../../core/metadata/state.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RaftStatus } from "../raft-driver/status.ts";

// The control plane's part of the readiness check.

export interface GroupCompletenessOptions {
  readonly self: string;
  readonly env: Pick<Env, "clock">;
  readonly state: () => ControlState | null;
  readonly status: () => RaftStatus;
  readonly waitsFor: () => string | null;
}

/** Longer than a new node takes to become a voter. After this time a node without a quorum counts as ready: data needs no Raft
 *  (I10). */
export const FORMING_MS_MAX = 30_000;
const VOTERS_MIN = 3;

/** Checks whether the Raft group is complete, so that it survives the loss of any one node. It checks from the node's start until
 *  that has been true once. Rolling restarts and new clusters wait for this check. */
export class GroupCompleteness {
  readonly #options: GroupCompletenessOptions;
  readonly #startedMs: number;
  #hasBeenComplete = false;

  constructor(options: GroupCompletenessOptions) {
    this.#options = options;
    this.#startedMs = options.env.clock.monotonicMs();
  }

  check(): { readonly ready: boolean; readonly warning?: string } {
    const why = this.#hasBeenComplete ? null : this.#why();
    this.#hasBeenComplete = why === null;
    if (why === null) return { ready: true };
    const isLate = this.#options.env.clock.monotonicMs() - this.#startedMs >= FORMING_MS_MAX;
    return { ready: isLate, warning: `${why}: the loss of one node may block all configuration changes` };
  }

  #why(): string | null {
    const state = this.#options.state();
    if (state === null) return this.#options.waitsFor() ?? "the cluster is being bootstrapped";
    // Other checks report that this node is not a member, and without a time limit.
    if (!state.members.has(this.#options.self)) return null;
    const { leader, voters, outgoingVoters } = this.#options.status();
    if (leader === null) return "no leader is known yet";
    const pendingVoters = votersWanted(state).filter((id) => !voters.includes(id));
    if (pendingVoters.length > 0 || outgoingVoters.length > 0)
      return `waiting for the votes of ${(pendingVoters.length > 0 ? pendingVoters : voters).join(", ")}`;
    const nodes = [...state.members.values()].filter((member) => member.state !== "draining").length;
    const isGrowing = state.autopilot.on && nodes >= VOTERS_MIN && voters.length < VOTERS_MIN;
    return isGrowing ? `waiting for ${VOTERS_MIN} of ${nodes} nodes to vote: ${voters.join(", ")} votes` : null;
  }
}

import type { Result } from "../../core/metadata/apply.ts";
import { MAX } from "../../core/metadata/schemas.ts";
import { type ControlState, sorted } from "../../core/metadata/state.ts";
import { InputError } from "../../kernel/assert.ts";
import { isBelowBaseLevel } from "../../kernel/features.ts";
import type { Env } from "../../runtime/env/env.ts";
import { OutcomeUnknown } from "../raft-driver/refusal.ts";
import type { CommandRequest } from "./api.ts";
import type { PlaneOptions } from "./options.ts";

// Proposes the retirement of actors through Raft, so that all nodes prune their version vectors alike.

export interface ActorRetirementProposerOptions extends Pick<PlaneOptions, "config" | "replica" | "owners"> {
  readonly env: Pick<Env, "clock">;
  readonly state: () => ControlState | null;
  readonly isLeader: () => boolean;
  readonly propose: (proposal: CommandRequest, timeoutMs: number) => Promise<Result>;
}

type RunsToEnd = NonNullable<ReturnType<PlaneOptions["replica"]["actorRetirement"]["former"]>>;

/** Short, because the node's other periodic checks wait meanwhile. A later tick retries. */
const PROPOSE_TIMEOUT_MS = 1_000;
const RETRY_MS = 5_000;
/** A leaving node still sends its last writes, and a removed node may keep running for a while. */
const FORMER_MS = 120_000;

/** Proposes to retire runs that have ended and that every owner has completely. Each member proposes its own earlier runs, and the
 *  leader proposes those of former members. */
export class ActorRetirementProposer {
  readonly #options: ActorRetirementProposerOptions;
  #notBeforeMs = 0;
  #nextFormer = 0;

  constructor(options: ActorRetirementProposerOptions) {
    this.#options = options;
  }

  async tick(): Promise<void> {
    const { config, env, owners, replica } = this.#options;
    const state = this.#options.state();
    if (state === null || isBelowBaseLevel(state)) return;
    owners.endedRuns.agree(state.endedRuns);
    owners.endedRuns.verify();
    if (env.clock.monotonicMs() < this.#notBeforeMs) return;
    const me = state.members.get(config.node.id);
    if (me?.state !== "active" && me?.state !== "maintenance") return;
    const runs = (await replica.actorRetirement.own()) ?? this.#former(state);
    if (runs) await this.#propose(runs);
  }

  /** Checks one former member at each call: there may be hundreds. */
  #former({ removed, members, endedRuns }: ControlState): RunsToEnd | null {
    const { env, replica, isLeader } = this.#options;
    if (removed.ids.size === 0 || !isLeader()) return null;
    const dueMs = env.clock.wallMs() - FORMER_MS;
    const hasRoom = endedRuns.size < MAX.endedRuns;
    const former = sorted(removed.ids).filter(
      ({ id, atMs }) => atMs <= dueMs && !members.has(id) && (hasRoom || endedRuns.has(id)),
    );
    const next = former[this.#nextFormer++ % former.length];
    return next ? replica.actorRetirement.former(next.id) : null;
  }

  async #propose(runs: RunsToEnd): Promise<void> {
    const { config, env, propose } = this.#options;
    this.#notBeforeMs = env.clock.monotonicMs() + RETRY_MS;
    try {
      await propose(
        { kind: "end-runs", ...runs, by: config.node.id, reason: null, ifVersion: null },
        PROPOSE_TIMEOUT_MS,
      );
    } catch (error) {
      // For example, there is no leader. Until the proposal succeeds, the runs simply stay listed.
      if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
    }
  }
}

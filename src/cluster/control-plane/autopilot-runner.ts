import type { Result } from "../../core/metadata/apply.ts";
import { advise } from "../../core/metadata/autopilot.ts";
import type { Decision, GroupView, Hearsay, Situation } from "../../core/metadata/raft-roles.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import type { GroupChange } from "../../core/raft/configuration.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import type { Env } from "../../runtime/env/env.ts";
import { OutcomeUnknown, RaftRefusal } from "../raft-driver/refusal.ts";
import type { RaftStatus } from "../raft-driver/status.ts";
import type { CommandRequest } from "./api.ts";

// The driver of autopilot, whose pure rules are in core/metadata/autopilot.ts.

/** What the runner can see and do. */
export interface AutopilotHost {
  readonly status: () => RaftStatus;
  readonly state: () => ControlState | null;
  /** Returns a look-up of what gossip says now about each member. */
  readonly hearsay: () => (node: string) => Hearsay | null;
  readonly propose: (wish: CommandRequest) => Promise<Pick<Result, "ok">>;
  readonly changeGroup: (change: GroupChange) => Promise<unknown>;
  readonly transfer: (to: string) => void;
}

/** How often the leader checks whether the right members vote. */
const LOOK_MS = 1_000;
/** Delay after a step, or after news that may allow the next one. It is short because the loss of one node may end all changes
 *  until all chosen members vote. */
const SOON_MS = 100;

/** Longest reason of a command (schemas.ts). Texts with the longest names and zones exceed it and are cut. */
const REASON_CHARS_MAX = 256;

/** Carries out autopilot's advice on the leader, one step at a time. */
export class AutopilotRunner {
  readonly #env: Env;
  readonly #o: AutopilotHost;
  /** When the last message from each other member arrived. */
  readonly #heardMs = new Map<string, number>();
  readonly #looks: PeriodicTask;
  #leaderSinceMs: number | null = null;
  advice: string | null = null;

  constructor(env: Env, stewardship: AutopilotHost) {
    this.#env = env;
    this.#o = stewardship;
    this.#looks = new PeriodicTask(env, async () => ((await this.#look()) ? SOON_MS : LOOK_MS));
  }

  start(): void {
    this.#looks.within(LOOK_MS);
  }

  /** Call this when members have changed, or when one was heard for the first time. */
  soon(): void {
    if (this.#o.status().role === "leader") this.#looks.within(SOON_MS);
  }

  stop(): void {
    this.#looks.stop();
  }

  /** Notes a Raft message from this member. */
  heard(node: string): void {
    if (!this.#heardMs.has(node)) this.soon();
    this.#heardMs.set(node, this.#env.clock.monotonicMs());
  }

  /** What the leader knows about which members answer; null if this node doesn't lead, or has only just begun to. */
  evidence(): { readonly group: GroupView; readonly nowMs: number } | null {
    const status = this.#o.status();
    if (status.role !== "leader" || this.#leaderSinceMs === null) return null;
    return { group: this.#group(status, this.#leaderSinceMs), nowMs: this.#env.clock.monotonicMs() };
  }

  /** Returns true if it changed something. */
  async #look(): Promise<boolean> {
    const status = this.#o.status();
    const state = this.#o.state();
    const nowMs = this.#env.clock.monotonicMs();
    if (status.role !== "leader" || status.state !== "running" || state === null) {
      this.#leaderSinceMs = null;
      this.advice = null;
      return false;
    }
    this.#leaderSinceMs ??= nowMs;
    // Who is a member no more may be needed to let it go.
    const inGroup = new Set([...status.voters, ...status.outgoingVoters, ...status.learners]);
    for (const node of this.#heardMs.keys())
      if (!state.members.has(node) && !inGroup.has(node)) this.#heardMs.delete(node);
    return this.#act(advise(this.#situation(state, status, this.#leaderSinceMs, nowMs)));
  }

  #group(status: RaftStatus, leaderSinceMs: number): GroupView {
    const heardSince = (node: string): number | null => {
      const atMs = this.#heardMs.get(node);
      return atMs !== undefined && atMs >= leaderSinceMs ? atMs : null;
    };
    return {
      self: status.node,
      leaderSinceMs,
      configuration: {
        incoming: new Set(status.voters),
        outgoing: new Set(status.outgoingVoters),
        learners: new Set(status.learners),
        learnersNext: new Set(),
        autoLeave: true,
      },
      committed: status.indexes.committed,
      followers: new Map(status.followers.map(({ node, match }) => [node, { match, heardAtMs: heardSince(node) }])),
    };
  }

  #situation(state: ControlState, status: RaftStatus, leaderSinceMs: number, nowMs: number): Situation {
    const hearsay = new Map<string, Hearsay>();
    const hearsayOf = this.#o.hearsay();
    for (const id of state.members.keys()) {
      const told = hearsayOf(id);
      if (told) hearsay.set(id, told);
    }
    return { state, group: this.#group(status, leaderSinceMs), hearsay, nowMs };
  }

  async #act(decision: Decision): Promise<boolean> {
    // How long one has been silent is no news each second.
    if (withoutNumbers(decision.why) !== withoutNumbers(this.advice ?? ""))
      this.#env.log.info("autopilot", { kind: decision.kind, why: decision.why });
    this.advice = decision.why;
    try {
      if (decision.kind === "command") {
        const { command, ifVersion, why } = decision;
        const reason = why.slice(0, REASON_CHARS_MAX);
        return (await this.#o.propose({ ...command, by: "autopilot", reason, ifVersion })).ok;
      }
      if (decision.kind === "group") await this.#o.changeGroup(decision.change);
      else if (decision.kind === "transfer") this.#o.transfer(decision.to);
      return decision.kind === "group";
    } catch (error) {
      // The next look, with what is known then, decides anew.
      if (!(error instanceof RaftRefusal || error instanceof OutcomeUnknown)) throw error;
      this.#env.log.info("autopilot.not-done", { why: decision.why, reason: error.message });
      return false;
    }
  }
}

function withoutNumbers(text: string): string {
  return text.replace(/\d+/g, "");
}

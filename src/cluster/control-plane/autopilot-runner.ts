import type { Result } from "../../core/metadata/apply.ts";
import { advise } from "../../core/metadata/autopilot.ts";
import type { Decision, GossipStatus, GroupView, Situation } from "../../core/metadata/raft-roles.ts";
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
  /** Returns a lookup of each member's current status in gossip. */
  readonly hearsay: () => (node: string) => GossipStatus | null;
  readonly syncedAmong: Situation["syncedAmong"];
  readonly propose: (proposal: CommandRequest) => Promise<Pick<Result, "ok">>;
  readonly changeGroup: (change: GroupChange) => Promise<unknown>;
  readonly transfer: (to: string) => void;
}

/** How often the leader checks whether the right members vote. */
const TICK_MS = 1_000;
/** Delay after a step, or after a change that may allow the next one. It is short because, until all chosen members vote, the loss of one
 *  node may block all configuration changes. */
const SOON_MS = 100;

/** The length limit of a command's reason (schemas.ts). Texts with the longest names and zones exceed it and are truncated. */
const REASON_CHARS_MAX = 256;

/** Carries out autopilot's advice on the leader, one step at a time. */
export class AutopilotRunner {
  readonly #env: Env;
  readonly #host: AutopilotHost;
  /** When the last message from each other member arrived. */
  readonly #lastContactMs = new Map<string, number>();
  readonly #ticker: PeriodicTask;
  #leaderSinceMs: number | null = null;
  advice: string | null = null;

  constructor(env: Env, host: AutopilotHost) {
    this.#env = env;
    this.#host = host;
    this.#ticker = new PeriodicTask(env, async () => ((await this.#tick()) ? SOON_MS : TICK_MS));
  }

  start(): void {
    this.#ticker.within(TICK_MS);
  }

  /** Call this when members have changed, or when a member's first message arrives. */
  soon(): void {
    if (this.#host.status().role === "leader") this.#ticker.within(SOON_MS);
  }

  stop(): void {
    this.#ticker.stop();
  }

  /** Notes a Raft message from this member. */
  noteContact(node: string): void {
    if (!this.#lastContactMs.has(node)) this.soon();
    this.#lastContactMs.set(node, this.#env.clock.monotonicMs());
  }

  /** What the leader knows about which members are reachable; null if this node doesn't lead, or has only just begun to. */
  evidence(): { readonly group: GroupView; readonly nowMs: number } | null {
    const status = this.#host.status();
    if (status.role !== "leader" || this.#leaderSinceMs === null) return null;
    return { group: this.#group(status, this.#leaderSinceMs), nowMs: this.#env.clock.monotonicMs() };
  }

  /** Returns true if it changed something. */
  async #tick(): Promise<boolean> {
    const status = this.#host.status();
    const state = this.#host.state();
    const nowMs = this.#env.clock.monotonicMs();
    if (status.role !== "leader" || status.state !== "running" || state === null) {
      this.#leaderSinceMs = null;
      this.advice = null;
      return false;
    }
    this.#leaderSinceMs ??= nowMs;
    // Keep former members that are still in the Raft group: their votes may be needed to remove them.
    const inGroup = new Set([...status.voters, ...status.outgoingVoters, ...status.learners]);
    for (const node of this.#lastContactMs.keys())
      if (!state.members.has(node) && !inGroup.has(node)) this.#lastContactMs.delete(node);
    return this.#act(advise(this.#situation(state, status, this.#leaderSinceMs, nowMs)));
  }

  #group(status: RaftStatus, leaderSinceMs: number): GroupView {
    const lastContactOf = (node: string): number | null => {
      const atMs = this.#lastContactMs.get(node);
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
      followers: new Map(status.followers.map(({ node, match }) => [node, { match, heardAtMs: lastContactOf(node) }])),
    };
  }

  #situation(state: ControlState, status: RaftStatus, leaderSinceMs: number, nowMs: number): Situation {
    const hearsay = new Map<string, GossipStatus>();
    const gossipOf = this.#host.hearsay();
    for (const id of state.members.keys()) {
      const gossiped = gossipOf(id);
      if (gossiped) hearsay.set(id, gossiped);
    }
    return {
      state,
      group: this.#group(status, leaderSinceMs),
      gossipStatus: hearsay,
      syncedAmong: this.#host.syncedAmong,
      nowMs,
    };
  }

  async #act(decision: Decision): Promise<boolean> {
    // Don't log again if only the numbers changed, such as how long a member has been unreachable.
    if (withoutNumbers(decision.why) !== withoutNumbers(this.advice ?? ""))
      this.#env.log.info("autopilot", { kind: decision.kind, why: decision.why });
    this.advice = decision.why;
    try {
      if (decision.kind === "command") {
        const { command, ifVersion, why } = decision;
        const reason = why.slice(0, REASON_CHARS_MAX);
        return (await this.#host.propose({ ...command, by: "autopilot", reason, ifVersion })).ok;
      }
      if (decision.kind === "group") await this.#host.changeGroup(decision.change);
      else if (decision.kind === "transfer") this.#host.transfer(decision.to);
      return decision.kind === "group";
    } catch (error) {
      // The next tick decides again, with what is known then.
      if (!(error instanceof RaftRefusal || error instanceof OutcomeUnknown)) throw error;
      this.#env.log.info("autopilot.not-done", { why: decision.why, reason: error.message });
      return false;
    }
  }
}

function withoutNumbers(text: string): string {
  return text.replace(/\d+/g, "");
}

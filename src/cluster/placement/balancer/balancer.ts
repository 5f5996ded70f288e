import type { Order } from "../../../core/metadata/rebalancing.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { InputError } from "../../../kernel/assert.ts";
import { PeriodicTask } from "../../../runtime/async/periodic-task.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { type CommandRequest, OutcomeUnknown, type PlaneApi } from "../../control-plane/api.ts";
import type { Reports } from "../load/reports.ts";
import { relieveHotNode } from "./hot-nodes.ts";
import { type PlannerInputs, PRESENT, type Presence } from "./inputs.ts";
import { LoadHistory } from "./load-history.ts";
import { listed } from "./plan-warnings.ts";
import { type Plan, plan } from "./planner.ts";
import { type Scheduled, schedule, stepsOf } from "./schedule.ts";

// The shard balancer: a reconciliation loop around the pure planner (planner.ts).

/** Delay after a change of the state. Changes that come together are planned for once. */
const SOON_MS = 100;
const PROPOSE_TIMEOUT_MS = 3_000;
/** After a cancel the balancer begins nothing for this long, so that the operator can remove the cause, or pause. */
export const REST_MS = 10 * 60_000;
/** If this many ticks are missed, the process was paused, which explains why it has received nothing from other nodes. */
const TICKS_MISSED_MAX = 6;
/** The length limit of a command's reason (core/metadata/schemas.ts). */
const REASON_CHARS_MAX = 256;

export interface BalancerOptions {
  readonly env: Env;
  readonly config: Pick<Config, "node" | "settings">;
  readonly plane: Pick<PlaneApi, "state" | "status" | "onChange" | "propose" | "lastSeenAtMs">;
  readonly reports: Pick<Reports, "of" | "freshOf" | "everyMs">;
  /** Does gossip report this node as alive? */
  readonly isAlive: (node: string) => boolean;
  readonly onFailure: (reason: string) => void;
}

/** The balancer's state during one period as the leader of a cluster with homes. */
interface Leadership {
  readonly ticker: PeriodicTask;
  /** Since when this node has been listening without a break (monotonic ms). */
  sinceMs: number;
  lastTickMs: number;
  readonly loads: LoadHistory;
  /** When this leader first saw the cancel of that version. */
  rest: { readonly version: number; readonly sinceMs: number } | null;
}

/** Carries out the planner's steps on the leader. All that the next leader needs is in the committed state; only waiting times restart.
 *  Other nodes, and all nodes of a cluster without homes, have no timer. */
export class Balancer {
  readonly #options: BalancerOptions;
  readonly #openedMs: number;
  readonly #stopFollowing: () => void;
  #leadership: Leadership | null = null;

  constructor(options: BalancerOptions) {
    this.#options = options;
    this.#openedMs = options.env.clock.monotonicMs();
    this.#stopFollowing = options.plane.onChange(() => this.#follow());
    this.#follow();
  }

  /** The planner's inputs as this node sees them. Any node can call this, to show a plan. */
  plannerInputs(state: ControlState): PlannerInputs {
    const { env, reports, config } = this.#options;
    const presences = new Map([...state.members.keys()].map((node) => [node, this.#presenceOf(node)]));
    const presenceOf = (node: string): Presence => presences.get(node) ?? PRESENT;
    return {
      state,
      reports,
      presenceOf,
      giveUpAfterMs: config.settings["homes.give_up_after"],
      wallMs: env.clock.wallMs(),
    };
  }

  stop(): void {
    this.#stopFollowing();
    this.#endLeadership();
  }

  /** Silence counts only while this node has listened as the leader: before that, this node itself may have been cut off. */
  #presenceOf(node: string): Presence {
    const { env, config, plane, reports, isAlive } = this.#options;
    if (node === config.node.id) return PRESENT;
    const [isGossiped, isReporting] = [isAlive(node), reports.freshOf(node) !== undefined];
    if (isGossiped && isReporting) return PRESENT;
    const nowMs = env.clock.monotonicMs();
    const listenedMs = nowMs - (this.#leadership?.sinceMs ?? this.#openedMs);
    const lastSeenAtMs = isGossiped ? null : plane.lastSeenAtMs(node);
    const gossipMs = isGossiped ? 0 : lastSeenAtMs === null ? listenedMs : env.clock.wallMs() - lastSeenAtMs;
    const reportMs = Math.min(listenedMs, nowMs - (reports.of(node)?.atMs ?? this.#openedMs));
    return { absentMs: Math.max(1, gossipMs, isReporting ? 0 : reportMs), silentMs: Math.min(gossipMs, reportMs) };
  }

  #follow(): void {
    const { env, plane } = this.#options;
    if (!plane.state?.homes.size || plane.status().role !== "leader") {
      this.#endLeadership();
      return;
    }
    const nowMs = env.clock.monotonicMs();
    this.#leadership ??= {
      ticker: new PeriodicTask(env, () => this.#tickOrFail()),
      sinceMs: nowMs,
      lastTickMs: nowMs,
      loads: new LoadHistory(),
      rest: null,
    };
    this.#leadership.ticker.within(SOON_MS);
  }

  #endLeadership(): void {
    this.#leadership?.ticker.stop();
    this.#leadership = null;
  }

  async #tickOrFail(): Promise<number> {
    const { env, plane, reports, onFailure } = this.#options;
    const [leadership, { state }] = [this.#leadership, plane];
    try {
      if (leadership && state) await this.#tick(leadership, state);
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      // Without a quorum nothing is committed, and the next tick decides again.
      if (error instanceof InputError || error instanceof OutcomeUnknown) env.log.info("steward.not-done", { reason });
      else if (this.#leadership === leadership) onFailure(reason);
    }
    return reports.everyMs;
  }

  async #tick(leadership: Leadership, state: ControlState): Promise<void> {
    const { env, reports } = this.#options;
    const nowMs = env.clock.monotonicMs();
    if (nowMs - leadership.lastTickMs > TICKS_MISSED_MAX * reports.everyMs + PROPOSE_TIMEOUT_MS)
      leadership.sinceMs = nowMs;
    leadership.lastTickMs = nowMs;
    const halt = state.sharding?.halt;
    if (halt?.kind === "cancelled") {
      if (leadership.rest?.version !== halt.since) leadership.rest = { version: halt.since, sinceMs: nowMs };
      if (nowMs - leadership.rest.sinceMs >= REST_MS) await this.#order(state, { what: "resume" }, "the rest is over");
    }
    if (!halt) await this.#act(leadership, this.plannerInputs(state));
  }

  /** Moves a shard because of load only while nothing else moves: copying shards and moving buckets cause load themselves. */
  #withRelief({ loads }: Leadership, inputs: PlannerInputs, planned: Plan): Plan {
    const { env, config } = this.#options;
    const { moves, sharding } = inputs.state;
    if (!config.settings["homes.balance_load"]) return planned;
    if (moves.size + planned.transfers.length + planned.corrections.length > 0 || sharding?.resharding) return planned;
    loads.note(inputs, env.clock.monotonicMs());
    const relief = relieveHotNode(inputs, loads.periods);
    return relief ? { ...planned, transfers: [relief] } : planned;
  }

  async #act(leadership: Leadership, inputs: PlannerInputs): Promise<void> {
    const { state } = inputs;
    const planned = this.#withRelief(leadership, inputs, plan(inputs));
    const scheduled = schedule(inputs, planned);
    const steps = stepsOf(planned, scheduled);
    const { served, obsolete } = planned;
    if (steps.length > 0)
      await this.#propose({ kind: "change-holders", steps, ...commandFields(state, reasonFor(planned, scheduled)) });
    else if (served.length + obsolete.length > 0)
      await this.#order(
        state,
        { what: "forget", newcomers: [...served], asked: [...obsolete] },
        "nothing is left to do",
      );
  }

  #order(state: ControlState, order: Order, reason: string): Promise<void> {
    return this.#propose({ kind: "rebalance", order, ...commandFields(state, reason) });
  }

  async #propose(proposal: CommandRequest): Promise<void> {
    const { env, plane } = this.#options;
    const result = await plane.propose(proposal, PROPOSE_TIMEOUT_MS);
    if (result.ok) env.log.info("steward", { kind: proposal.kind, why: proposal.reason });
    else if (result.slug !== "version-mismatch") env.log.warn("steward.refused", { reason: result.message });
  }
}

/** Steps apply only to the state that they were planned from. So none begins after a pause or a cancel. */
function commandFields({ version }: ControlState, reason: string): Pick<CommandRequest, "by" | "reason" | "ifVersion"> {
  return { by: "steward", reason: reason.slice(0, REASON_CHARS_MAX), ifVersion: version };
}

function reasonFor({ corrections }: Plan, scheduled: readonly Scheduled[]): string {
  const atOnce = corrections.map(({ step, shard, why }) => `${step} at ${shard.name} (${why})`);
  const begun = scheduled
    .filter(({ waits }) => waits === null)
    .map(
      ({ shard, from, to, cause }) => `${shard.name}${from ? ` from ${from}` : ""}${to ? ` to ${to}` : ""} (${cause})`,
    );
  return listed([...atOnce, ...begun]);
}

import { InputError } from "../../../core/kernel/assert.ts";
import { type Order, PLACING_LEVEL } from "../../../core/metadata/rebalancing.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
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
const AGREE_TIMEOUT_MS = 3_000;
/** After a cancel the balancer begins nothing for this long, so that the operator can remove the cause, or pause. */
export const REST_MS = 10 * 60_000;
/** If this many looks are missed, the process was stopped, and it has heard nobody for that reason. */
const LOOKS_MISSED_MAX = 6;
/** Longest reason of a command (core/metadata/schemas.ts). */
const REASON_CHARS_MAX = 256;

export interface BalancerOptions {
  readonly env: Env;
  readonly config: Pick<Config, "node" | "settings">;
  readonly plane: Pick<PlaneApi, "state" | "status" | "onChange" | "propose" | "heardAtMs">;
  readonly reports: Pick<Reports, "of" | "freshOf" | "everyMs">;
  /** Does gossip report this node as alive? */
  readonly isAlive: (node: string) => boolean;
  readonly onFailure: (reason: string) => void;
}

/** One time as the leader of a cluster with homes. */
interface Watch {
  readonly looks: PeriodicTask;
  /** Since when this node has listened without a break (monotonic ms). */
  sinceMs: number;
  lookedMs: number;
  readonly loads: LoadHistory;
  /** When this leader first saw the cancel of that version. */
  rest: { readonly version: number; readonly sinceMs: number } | null;
}

/** Carries out the planner's steps on the leader. All that the next leader needs is in the agreed state; only waiting times begin anew.
 *  Other nodes, and all nodes of a cluster without homes, have no timer. */
export class Balancer {
  readonly #o: BalancerOptions;
  readonly #openedMs: number;
  readonly #stopFollowing: () => void;
  #watch: Watch | null = null;

  constructor(options: BalancerOptions) {
    this.#o = options;
    this.#openedMs = options.env.clock.monotonicMs();
    this.#stopFollowing = options.plane.onChange(() => this.#follow());
    this.#follow();
  }

  /** What this node would plan from. Any node can ask, to show a plan. */
  facts(state: ControlState): PlannerInputs {
    const { env, reports, config } = this.#o;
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
    this.#endWatch();
  }

  /** Silence counts only while this node has listened as the leader: before, it may have been the one that was cut off. */
  #presenceOf(node: string): Presence {
    const { env, config, plane, reports, isAlive } = this.#o;
    if (node === config.node.id) return PRESENT;
    const [isGossiped, isTelling] = [isAlive(node), reports.freshOf(node) !== undefined];
    if (isGossiped && isTelling) return PRESENT;
    const nowMs = env.clock.monotonicMs();
    const listenedMs = nowMs - (this.#watch?.sinceMs ?? this.#openedMs);
    const heardAtMs = isGossiped ? null : plane.heardAtMs(node);
    const gossipMs = isGossiped ? 0 : heardAtMs === null ? listenedMs : env.clock.wallMs() - heardAtMs;
    const reportMs = Math.min(listenedMs, nowMs - (reports.of(node)?.atMs ?? this.#openedMs));
    return { absentMs: Math.max(1, gossipMs, isTelling ? 0 : reportMs), silentMs: Math.min(gossipMs, reportMs) };
  }

  #follow(): void {
    const { env, plane } = this.#o;
    if (!plane.state?.homes.size || plane.status().role !== "leader") {
      this.#endWatch();
      return;
    }
    const nowMs = env.clock.monotonicMs();
    this.#watch ??= {
      looks: new PeriodicTask(env, () => this.#lookOrFail()),
      sinceMs: nowMs,
      lookedMs: nowMs,
      loads: new LoadHistory(),
      rest: null,
    };
    this.#watch.looks.within(SOON_MS);
  }

  #endWatch(): void {
    this.#watch?.looks.stop();
    this.#watch = null;
  }

  async #lookOrFail(): Promise<number> {
    const { env, plane, reports, onFailure } = this.#o;
    const [watch, { state }] = [this.#watch, plane];
    try {
      if (watch && state) await this.#look(watch, state);
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      // Without a quorum nothing is agreed, and the next look decides anew.
      if (error instanceof InputError || error instanceof OutcomeUnknown) env.log.info("steward.not-done", { reason });
      else if (this.#watch === watch) onFailure(reason);
    }
    return reports.everyMs;
  }

  async #look(watch: Watch, state: ControlState): Promise<void> {
    const { env, reports } = this.#o;
    const nowMs = env.clock.monotonicMs();
    if (nowMs - watch.lookedMs > LOOKS_MISSED_MAX * reports.everyMs + AGREE_TIMEOUT_MS) watch.sinceMs = nowMs;
    watch.lookedMs = nowMs;
    const halt = state.sharding?.halt;
    if (halt?.kind === "cancelled") {
      if (watch.rest?.version !== halt.since) watch.rest = { version: halt.since, sinceMs: nowMs };
      if (nowMs - watch.rest.sinceMs >= REST_MS) await this.#order(state, { what: "resume" }, "the rest is over");
    }
    if (!halt) await this.#act(watch, this.facts(state));
  }

  /** Load moves a shard only while nothing else moves: copies and moves of buckets are load themselves. */
  #withRelief({ loads }: Watch, facts: PlannerInputs, planned: Plan): Plan {
    const { env, config } = this.#o;
    const { featureLevel, moves, sharding } = facts.state;
    if (!config.settings["homes.balance_load"] || featureLevel < PLACING_LEVEL) return planned;
    if (moves.size + planned.transfers.length + planned.corrections.length > 0 || sharding?.resharding) return planned;
    loads.note(facts, env.clock.monotonicMs());
    const relief = relieveHotNode(facts, loads.periods);
    return relief ? { ...planned, transfers: [relief] } : planned;
  }

  async #act(watch: Watch, facts: PlannerInputs): Promise<void> {
    const { state } = facts;
    const planned = this.#withRelief(watch, facts, plan(facts));
    const scheduled = schedule(facts, planned);
    const steps = stepsOf(planned, scheduled);
    const { served, obsolete } = planned;
    if (steps.length > 0)
      await this.#propose({ kind: "change-holders", steps, ...said(state, reasonFor(planned, scheduled)) });
    else if (served.length + obsolete.length > 0)
      await this.#order(
        state,
        { what: "forget", newcomers: [...served], asked: [...obsolete] },
        "nothing is left to do",
      );
  }

  #order(state: ControlState, order: Order, reason: string): Promise<void> {
    return this.#propose({ kind: "rebalance", order, ...said(state, reason) });
  }

  async #propose(wish: CommandRequest): Promise<void> {
    const { env, plane } = this.#o;
    const result = await plane.propose(wish, AGREE_TIMEOUT_MS);
    if (result.ok) env.log.info("steward", { kind: wish.kind, why: wish.reason });
    else if (result.slug !== "version-mismatch") env.log.warn("steward.refused", { reason: result.message });
  }
}

/** Steps apply only to the state that they were planned from. So none begins after a pause or a cancel. */
function said({ version }: ControlState, reason: string): Pick<CommandRequest, "by" | "reason" | "ifVersion"> {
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

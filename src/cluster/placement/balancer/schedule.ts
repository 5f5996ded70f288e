import { present } from "../../../core/kernel/assert.ts";
import type { Step } from "../../../core/metadata/holder-commands.ts";
import { SHARDS_MAX } from "../../../core/metadata/homes.ts";
import type { Cause } from "../../../core/metadata/rebalancing.ts";
import { holdersOf } from "../shard-map.ts";
import { isLiving, type PlannerInputs } from "./inputs.ts";
import type { Transfer } from "./planned-layout.ts";
import type { Plan } from "./planner.ts";

// Pure: schedules the transfers of a plan. It says which can begin now, and what the others wait for.

/** More copies at a time would share the node's disk and links, and none would end sooner. */
export const COMING_MAX = 2;
/** So many steps with the longest names fit in one command. */
const STEPS_MAX = SHARDS_MAX / 2;
/** Causes of transfers that no home needs for its copies. */
const OPTIONAL: ReadonlySet<Cause> = new Set(["newcomer", "uneven", "operator", "load"]);

export interface Scheduled extends Transfer {
  /** Null: the transfer can begin. */
  readonly waits: string | null;
}

export function schedule(
  facts: PlannerInputs,
  { corrections, transfers }: Pick<Plan, "corrections" | "transfers">,
): Scheduled[] {
  const { state } = facts;
  const coming = new Map<string, number>();
  // A copy that waits for silent holders may wait for ever, and must not keep other shards from its node.
  for (const { holders } of state.homes.values())
    for (const { change, holds } of holders)
      if (change?.kind === "coming" && !lacksMajority(facts, holds))
        coming.set(change.node, (coming.get(change.node) ?? 0) + 1);
  const busy = new Set(corrections.map(({ shard }) => shard.number));
  /** Regions in which missing copies can be made. Transfers that only even out would take their places and their bandwidth. */
  const mending = new Set<string | undefined>();
  const waitsOf = (transfer: Transfer): string | null => {
    const { shard, to, cause } = transfer;
    const region = state.members.get(to ?? "")?.region;
    const silence = whoIsMissed(facts, transfer);
    if (cause === "missing" && silence === null) mending.add(region);
    if (busy.has(shard.number) || holdersOf(state, shard)?.change) return "an earlier change of this shard has to end";
    busy.add(shard.number);
    if (silence !== null || to === null) return silence;
    if (OPTIONAL.has(cause) && mending.has(region)) return "missing copies come first";
    if ((coming.get(to) ?? 0) >= COMING_MAX) return `${to} copies ${COMING_MAX} other shards`;
    coming.set(to, (coming.get(to) ?? 0) + 1);
    return null;
  };
  return transfers.map((transfer) => ({ ...transfer, waits: waitsOf(transfer) }));
}

function lacksMajority(facts: PlannerInputs, holds: readonly string[]): boolean {
  const silent = holds.filter((node) => !isLiving(facts, node)).length;
  return silent > 0 && 2 * silent >= holds.length;
}

/** A transfer doesn't begin if it couldn't end: it would keep the shard from a more urgent one. */
function whoIsMissed(facts: PlannerInputs, { shard, from, to, cause }: Transfer): string | null {
  const { holds, awaitsRestore } = present(holdersOf(facts.state, shard), "a plan is about the shards of its state");
  if (awaitsRestore) return "`starling restore --shards` has to bring this shard to a node";
  if (to !== null && !isLiving(facts, to)) return `${to} has to answer`;
  const silent = holds.filter((node) => !isLiving(facts, node));
  if (silent.length === 0) return null;
  const names = silent.join(", ");
  // A new copy is worth making even while the old holder can't go yet, unless the transfer only evens out.
  if (from !== null && (to === null || OPTIONAL.has(cause)))
    return `${names} must answer or be given up: a holder goes when all others have its writes`;
  return lacksMajority(facts, holds) ? `${names} must answer: a new holder copies from more than half` : null;
}

/** The steps that the balancer proposes now. */
export function stepsOf({ corrections }: Pick<Plan, "corrections">, scheduled: readonly Scheduled[]): Step[] {
  const begun = scheduled.flatMap(({ shard: { number: shard }, from, to, cause, waits }): Step[] => {
    if (waits !== null) return [];
    if (to !== null) return [{ step: "come", shard, node: to, instead: from, cause }];
    return from === null ? [] : [{ step: "go", shard, node: from, cause }];
  });
  const atOnce = corrections.map(({ step, shard, node }): Step => ({ step, shard: shard.number, node }));
  return [...atOnce, ...begun].slice(0, STEPS_MAX);
}

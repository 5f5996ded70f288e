import type { Step } from "../../../core/metadata/holder-commands.ts";
import { SHARDS_MAX } from "../../../core/metadata/homes.ts";
import type { Cause } from "../../../core/metadata/rebalancing.ts";
import { present } from "../../../kernel/assert.ts";
import { holdersOf } from "../shard-map.ts";
import { isLiving, type PlannerInputs } from "./inputs.ts";
import type { Transfer } from "./planned-layout.ts";
import type { Plan } from "./planner.ts";

// Pure: schedules the transfers of a plan. It says which can begin now, and what the others wait for.

/** More transfers at a time would share the node's disk and links, and none would finish sooner. */
export const COMING_MAX = 2;
/** This many steps fit in one command, even with the longest names. */
const STEPS_MAX = SHARDS_MAX / 2;
/** Causes of transfers that aren't needed to reach a home's number of replicas. */
const OPTIONAL: ReadonlySet<Cause> = new Set(["newcomer", "uneven", "operator", "load"]);

export interface Scheduled extends Transfer {
  /** Null: the transfer can begin. */
  readonly waits: string | null;
}

export function schedule(
  inputs: PlannerInputs,
  { corrections, transfers }: Pick<Plan, "corrections" | "transfers">,
): Scheduled[] {
  const { state } = inputs;
  const coming = new Map<string, number>();
  // A transfer that waits for unreachable holders may wait forever, so it must not block other shards from its node.
  for (const { holders } of state.homes.values())
    for (const { change, holds } of holders)
      if (change?.kind === "coming" && !lacksMajority(inputs, holds))
        coming.set(change.node, (coming.get(change.node) ?? 0) + 1);
  const busy = new Set(corrections.map(({ shard }) => shard.number));
  /** Regions in which missing replicas can be made. Transfers that only rebalance would take their slots and their
   *  bandwidth. */
  const repairing = new Set<string | undefined>();
  const waitsOf = (transfer: Transfer): string | null => {
    const { shard, to, cause } = transfer;
    const region = state.members.get(to ?? "")?.region;
    const blocker = whyBlocked(inputs, transfer);
    if (cause === "missing" && blocker === null) repairing.add(region);
    if (busy.has(shard.number) || holdersOf(state, shard)?.change) return "an earlier change of this shard has to end";
    busy.add(shard.number);
    if (blocker !== null || to === null) return blocker;
    if (OPTIONAL.has(cause) && repairing.has(region)) return "missing copies come first";
    if ((coming.get(to) ?? 0) >= COMING_MAX) return `${to} copies ${COMING_MAX} other shards`;
    coming.set(to, (coming.get(to) ?? 0) + 1);
    return null;
  };
  return transfers.map((transfer) => ({ ...transfer, waits: waitsOf(transfer) }));
}

function lacksMajority(inputs: PlannerInputs, holds: readonly string[]): boolean {
  const unreachable = holds.filter((node) => !isLiving(inputs, node)).length;
  return unreachable > 0 && 2 * unreachable >= holds.length;
}

/** Why the transfer couldn't finish now, or null. Such a transfer doesn't begin, because it would block a more urgent one of its shard. */
function whyBlocked(inputs: PlannerInputs, { shard, from, to, cause }: Transfer): string | null {
  const { holds, awaitsRestore } = present(holdersOf(inputs.state, shard), "a plan is about the shards of its state");
  if (awaitsRestore) return "`starling restore --shards` has to bring this shard to a node";
  if (to !== null && !isLiving(inputs, to)) return `${to} must be reachable`;
  const unreachable = holds.filter((node) => !isLiving(inputs, node));
  if (unreachable.length === 0) return null;
  const names = unreachable.join(", ");
  // A new replica is worth making even while the old holder can't leave yet, unless the transfer only rebalances.
  if (from !== null && (to === null || OPTIONAL.has(cause)))
    return `${names} must be reachable or be given up: a holder leaves only when all others have its writes`;
  return lacksMajority(inputs, holds) ? `${names} must be reachable: a new holder copies from a majority` : null;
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

import { SHARDS_OF_NODE_MAX } from "../../../core/metadata/homes.ts";
import { sum } from "./fair-shares.ts";
import type { PlannerInputs } from "./inputs.ts";
import type { Loads } from "./load-history.ts";
import {
  best,
  PlannedLayout,
  type PlannedNode,
  type PlannedShard,
  replicasInZone,
  type Transfer,
} from "./planned-layout.ts";
import { isMovable, isPlacedByOperator, restsAfterLoad } from "./required-transfers.ts";

// Pure: plans the one transfer that best relieves a node which stays much busier than the others of its region.

/** A node is hot if it has this many times the load of the others, relative to its weight. */
const HOT_ABOVE = 1.5;
/** Requests a second. A node with fewer needs no relief, however idle the others are. */
const HOT_MIN = 100;
/** A replica with a smaller share of its node's load isn't worth its transfer. */
const SHARE_MIN = 0.01;
/** The least time between the starts of two transfers for load, in the whole cluster. */
const COOLDOWN_MS = 10 * 60_000;

interface Option {
  readonly planned: PlannedShard;
  readonly from: PlannedNode;
  readonly to: PlannedNode;
}

/** Null if no node is hot, if it is too early, or if no transfer would help.
 *  @param periods the load in each of the last periods: a node must be hot in all of them */
export function relieveHotNode(inputs: PlannerInputs, periods: readonly Loads[]): Transfer | null {
  if (periods.length === 0) return null;
  const layout = new PlannedLayout(inputs, { countsLoad: false, shardsOfNodeMax: SHARDS_OF_NODE_MAX });
  const isRecent = ({ holders: { change, placed } }: PlannedShard): boolean =>
    change !== undefined || (placed?.cause === "load" && inputs.wallMs - placed.atMs < COOLDOWN_MS);
  if (layout.shards.some(isRecent)) return null;
  const mean = (of: (loads: Loads) => number): number => sum(periods.map(of)) / periods.length;
  const members = [...layout.members.values()];
  const totals = new Map(members.map((member) => [member, mean((loads) => totalOf(loads, member))]));
  const rankOf = ({ planned, from, to }: Option): number[] | null => {
    const replicaLoad = mean((loads) => loads.get(from.id)?.get(planned.shard.number) ?? 0);
    const [sourceLoad = 0, targetLoad = 0] = [totals.get(from), totals.get(to)];
    const targetAfter = (targetLoad + replicaLoad) / to.weight;
    // The target must end well below the source's former load, or the hot spot would only move.
    if (replicaLoad < SHARE_MIN * sourceLoad || targetAfter > (sourceLoad - replicaLoad / 2) / from.weight) return null;
    return [
      -sourceLoad / from.weight,
      Math.max((sourceLoad - replicaLoad) / from.weight, targetAfter),
      targetAfter,
      planned.bytes,
    ];
  };
  const hot = members.filter((member) => periods.every((loads) => isHot(layout, loads, member)));
  const option = best(optionsFrom(layout, hot), rankOf);
  if (option) layout.transfer(option.planned, option.from, option.to, "load");
  return layout.transfers[0] ?? null;
}

function totalOf(loads: Loads, { id }: PlannedNode): number {
  return sum([...(loads.get(id)?.values() ?? [])]);
}

function isHot(layout: PlannedLayout, loads: Loads, member: PlannedNode): boolean {
  const others = layout.membersIn(member.region).filter((other) => other !== member && other.isLiving && other.mayTake);
  const [load, ofOthers] = [totalOf(loads, member), sum(others.map((other) => totalOf(loads, other)))];
  return load >= HOT_MIN && load * sum(others.map(({ weight }) => weight)) > HOT_ABOVE * ofOthers * member.weight;
}

function* optionsFrom(layout: PlannedLayout, hot: readonly PlannedNode[]): Iterable<Option> {
  for (const planned of layout.shards) {
    if (isPlacedByOperator(planned) || restsAfterLoad(layout, planned)) continue;
    // A holder can leave only while all other holders are alive.
    if ([...planned.members].some(({ isLiving }) => !isLiving)) continue;
    for (const from of hot.filter((member) => isMovable(planned, member)))
      for (const to of layout.membersIn(from.region))
        if (
          to.isLiving &&
          layout.fits(planned, to) &&
          replicasInZone(planned, to, from) <= replicasInZone(planned, from)
        )
          yield { planned, from, to };
  }
}

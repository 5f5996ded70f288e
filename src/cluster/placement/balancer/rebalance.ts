import { ASKED_MAX } from "../../../core/metadata/rebalancing.ts";
import {
  best,
  type PlannedLayout,
  type PlannedNode,
  type PlannedShard,
  pressure,
  replicasInZone,
} from "./planned-layout.ts";
import { isMovable, isPlacedByOperator, restsAfterLoad } from "./required-transfers.ts";

// Plans shard moves that balance bytes and load: automatically for new nodes, and for all nodes when an operator asks.

/** A new node never gets more than this multiple of its fair share. */
export const BUDGET = 1.2;
/** A transfer is worthwhile if the source is this many shards further above its share than the target. At 1 the two would only swap. */
const GAIN_MIN = 1.25;

interface Option {
  readonly planned: PlannedShard;
  readonly from: PlannedNode;
  readonly to: PlannedNode;
}

/** Null if the transfer isn't worthwhile. Separating two replicas in one zone always is; bringing two into one zone
 *  never is. */
function rankOf(layout: PlannedLayout, { planned, from, to }: Option): number[] | null {
  if (!layout.fits(planned, to)) return null;
  const gain = pressure(planned, from) - pressure(planned, to);
  const crowding = replicasInZone(planned, to, from) - replicasInZone(planned, from);
  if (crowding > 0 || (crowding === 0 && gain <= GAIN_MIN)) return null;
  // A holder can leave only while all other holders are alive.
  const waits = [...planned.members].some((member) => !member.isLiving);
  return [
    Number(waits),
    crowding,
    -gain * Math.hypot(planned.size, planned.load, planned.inHome),
    Number(isBusy(planned)),
  ];
}

function isBusy({ holders }: PlannedShard): boolean {
  return holders.change !== undefined;
}

/** Shards move only to new nodes, and never from them. So a new node holds exactly what has been moved for it, and each new plan, by any
 *  leader, can tell from the table how much of the budget is left. */
export function fillNewcomers(layout: PlannedLayout, newcomers: readonly PlannedNode[]): void {
  const open = new Set(newcomers.filter(({ isLiving, mayTake }) => isLiving && mayTake));
  const neediest = (): PlannedNode | null => best(open, ({ over, share }) => [share > 0 ? over.size / share : 0]);
  for (let to = neediest(); to; to = neediest()) {
    const option = best(optionsFor(layout, to, newcomers), (candidate) => rankOf(layout, candidate));
    if (option) layout.transfer(option.planned, option.from, to, "newcomer");
    else open.delete(to);
  }
}

function* optionsFor(layout: PlannedLayout, to: PlannedNode, newcomers: readonly PlannedNode[]): Iterable<Option> {
  for (const planned of layout.shards) {
    if (isPlacedByOperator(planned) || to.over.size + planned.size > (BUDGET - 1) * to.share) continue;
    for (const from of planned.members)
      if (from.region === to.region && isMovable(planned, from) && !newcomers.includes(from))
        yield { planned, from, to };
  }
}

/** Moves shards from the fullest and busiest members until no transfer is worthwhile. No replica moves twice. */
export function evenOut(layout: PlannedLayout): void {
  const limit = layout.transfers.length + ASKED_MAX;
  for (let previousCount = -1; previousCount < layout.transfers.length;) {
    previousCount = layout.transfers.length;
    const open = new Set([...layout.members.values()].filter(({ isLiving }) => isLiving));
    const fullest = (): PlannedNode | null => best(open, ({ over }) => [-over.size - over.load]);
    for (let from = fullest(); from && layout.transfers.length < limit; from = fullest()) {
      const option = best(optionsFrom(layout, from), (candidate) => rankOf(layout, candidate));
      if (option) layout.transfer(option.planned, from, option.to, "uneven");
      else open.delete(from);
    }
  }
}

function* optionsFrom(layout: PlannedLayout, from: PlannedNode): Iterable<Option> {
  for (const planned of layout.shards)
    if (isMovable(planned, from) && !restsAfterLoad(layout, planned))
      for (const to of layout.membersIn(from.region)) if (to.isLiving) yield { planned, from, to };
}

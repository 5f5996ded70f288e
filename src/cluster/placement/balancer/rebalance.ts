import { ASKED_MAX } from "../../../core/metadata/rebalancing.ts";
import { best, crowd, type PlannedLayout, type PlannedNode, type PlannedShard, pressure } from "./planned-layout.ts";
import { isMovable, isPlacedByOperator, restsAfterLoad } from "./required-transfers.ts";

// Plans shard moves that balance bytes and load: automatically for new nodes, and for all nodes when an operator asks.

/** A newcomer never gets more than this times its fair share. */
export const BUDGET = 1.2;
/** A transfer pays if the giver is this many shards further above its share than the taker. At 1 the two would only change places. */
const PAYS_ABOVE = 1.25;

interface Option {
  readonly piece: PlannedShard;
  readonly from: PlannedNode;
  readonly to: PlannedNode;
}

/** Null if the transfer doesn't pay. A transfer that parts two copies in one zone always pays; one that joins them never does. */
function rankOf(layout: PlannedLayout, { piece, from, to }: Option): number[] | null {
  if (!layout.fits(piece, to)) return null;
  const gain = pressure(piece, from) - pressure(piece, to);
  const crowding = crowd(piece, to, from) - crowd(piece, from);
  if (crowding > 0 || (crowding === 0 && gain <= PAYS_ABOVE)) return null;
  // A holder can go only while all others live.
  const waits = [...piece.sites].some((site) => !site.isLiving);
  return [Number(waits), crowding, -gain * Math.hypot(piece.size, piece.load, piece.inHome), Number(isBusy(piece))];
}

function isBusy({ holders }: PlannedShard): boolean {
  return holders.change !== undefined;
}

/** Shards move only to newcomers, and never from them. So what a newcomer holds is all that has moved for it, and each new plan, by any
 *  leader, knows from the table how much of the budget is left. */
export function fillNewcomers(layout: PlannedLayout, newcomers: readonly PlannedNode[]): void {
  const open = new Set(newcomers.filter(({ isLiving, mayTake }) => isLiving && mayTake));
  const neediest = (): PlannedNode | null => best(open, ({ over, share }) => [share > 0 ? over.size / share : 0]);
  for (let to = neediest(); to; to = neediest()) {
    const option = best(optionsFor(layout, to, newcomers), (one) => rankOf(layout, one));
    if (option) layout.transfer(option.piece, option.from, to, "newcomer");
    else open.delete(to);
  }
}

function* optionsFor(layout: PlannedLayout, to: PlannedNode, newcomers: readonly PlannedNode[]): Iterable<Option> {
  for (const piece of layout.pieces) {
    if (isPlacedByOperator(piece) || to.over.size + piece.size > (BUDGET - 1) * to.share) continue;
    for (const from of piece.sites)
      if (from.region === to.region && isMovable(piece, from) && !newcomers.includes(from)) yield { piece, from, to };
  }
}

/** Moves shards from the fullest and busiest members until no transfer pays. No copy moves twice. */
export function evenOut(layout: PlannedLayout): void {
  const limit = layout.transfers.length + ASKED_MAX;
  for (let before = -1; before < layout.transfers.length; ) {
    before = layout.transfers.length;
    const open = new Set([...layout.sites.values()].filter(({ isLiving }) => isLiving));
    const fullest = (): PlannedNode | null => best(open, ({ over }) => [-over.size - over.load]);
    for (let from = fullest(); from && layout.transfers.length < limit; from = fullest()) {
      const option = best(optionsFrom(layout, from), (one) => rankOf(layout, one));
      if (option) layout.transfer(option.piece, from, option.to, "uneven");
      else open.delete(from);
    }
  }
}

function* optionsFrom(layout: PlannedLayout, from: PlannedNode): Iterable<Option> {
  for (const piece of layout.pieces)
    if (isMovable(piece, from) && !restsAfterLoad(layout, piece))
      for (const to of layout.sitesIn(from.region)) if (to.isLiving) yield { piece, from, to };
}

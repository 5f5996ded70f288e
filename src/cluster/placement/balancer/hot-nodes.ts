import { SHARDS_OF_NODE_MAX } from "../../../core/metadata/homes.ts";
import { sum } from "./fair-shares.ts";
import type { PlannerInputs } from "./inputs.ts";
import type { Loads } from "./load-history.ts";
import { best, crowd, PlannedLayout, type PlannedNode, type PlannedShard, type Transfer } from "./planned-layout.ts";
import { isMovable, isPlacedByOperator, restsAfterLoad } from "./required-transfers.ts";

// Pure: plans the one transfer that best relieves a node which stays much busier than the others of its region.

/** A node is hot if it has this many times the load of the others, for its weight. */
const HOT_ABOVE = 1.5;
/** Requests a second. A node with fewer needs no relief, however idle the others are. */
const HOT_MIN = 100;
/** A copy with a smaller share of its node's load isn't worth its transfer. */
const SHARE_MIN = 0.01;
/** Between the beginnings of two transfers for load, in the whole cluster. */
const COOLDOWN_MS = 10 * 60_000;

interface Option {
  readonly piece: PlannedShard;
  readonly from: PlannedNode;
  readonly to: PlannedNode;
}

/** Null if no node is hot, if it is too early, or if no transfer would help.
 *  @param periods the load in each of the last periods: a node must be hot in all of them */
export function relieveHotNode(facts: PlannerInputs, periods: readonly Loads[]): Transfer | null {
  if (periods.length === 0) return null;
  const layout = new PlannedLayout(facts, { countsLoad: false, shardsOfNodeMax: SHARDS_OF_NODE_MAX });
  const isRecent = ({ holders: { change, placed } }: PlannedShard): boolean =>
    change !== undefined || (placed?.cause === "load" && facts.wallMs - placed.atMs < COOLDOWN_MS);
  if (layout.pieces.some(isRecent)) return null;
  const mean = (of: (loads: Loads) => number): number => sum(periods.map(of)) / periods.length;
  const sites = [...layout.sites.values()];
  const totals = new Map(sites.map((site) => [site, mean((loads) => totalOf(loads, site))]));
  const rankOf = ({ piece, from, to }: Option): number[] | null => {
    const copy = mean((loads) => loads.get(from.id)?.get(piece.shard.number) ?? 0);
    const [giver = 0, taker = 0] = [totals.get(from), totals.get(to)];
    const takerAfter = (taker + copy) / to.weight;
    // The taker must end well below what the giver had, or the hot spot would only change its place.
    if (copy < SHARE_MIN * giver || takerAfter > (giver - copy / 2) / from.weight) return null;
    return [-giver / from.weight, Math.max((giver - copy) / from.weight, takerAfter), takerAfter, piece.bytes];
  };
  const hot = sites.filter((site) => periods.every((loads) => isHot(layout, loads, site)));
  const option = best(optionsFrom(layout, hot), rankOf);
  if (option) layout.transfer(option.piece, option.from, option.to, "load");
  return layout.transfers[0] ?? null;
}

function totalOf(loads: Loads, { id }: PlannedNode): number {
  return sum([...(loads.get(id)?.values() ?? [])]);
}

function isHot(layout: PlannedLayout, loads: Loads, site: PlannedNode): boolean {
  const others = layout.sitesIn(site.region).filter((one) => one !== site && one.isLiving && one.mayTake);
  const [load, ofOthers] = [totalOf(loads, site), sum(others.map((one) => totalOf(loads, one)))];
  return load >= HOT_MIN && load * sum(others.map(({ weight }) => weight)) > HOT_ABOVE * ofOthers * site.weight;
}

function* optionsFrom(layout: PlannedLayout, hot: readonly PlannedNode[]): Iterable<Option> {
  for (const piece of layout.pieces) {
    if (isPlacedByOperator(piece) || restsAfterLoad(layout, piece)) continue;
    // A holder can go only while all others live.
    if ([...piece.sites].some(({ isLiving }) => !isLiving)) continue;
    for (const from of hot.filter((site) => isMovable(piece, site)))
      for (const to of layout.sitesIn(from.region))
        if (to.isLiving && layout.fits(piece, to) && crowd(piece, to, from) <= crowd(piece, from))
          yield { piece, from, to };
  }
}

import { SHARDS_OF_NODE_MAX } from "../../../core/metadata/homes.ts";
import type { RequestedTransfer } from "../../../core/metadata/rebalancing.ts";
import { type Correction, cancelHopeless, giveUpLost } from "./dead-holders.ts";
import type { PlannerInputs } from "./inputs.ts";
import { notesOn } from "./plan-warnings.ts";
import { crowd, PlannedLayout, type PlannedShard, type Transfer } from "./planned-layout.ts";
import { evenOut, fillNewcomers } from "./rebalance.ts";
import {
  addMissing,
  addToAll,
  dropSurplus,
  emptyDraining,
  emptyOutside,
  isMovable,
  isPlacedByOperator,
  relieveDisk,
} from "./required-transfers.ts";

// Pure: plans shard transfers from the table of holders, the members and their reports. Equal facts give equal plans, because ties go to
// the first name. The balancer takes the first steps, and plans again.

export interface Plan {
  readonly corrections: readonly Correction[];
  /** The most urgent first. The transfers of one shard must be made in this order. */
  readonly transfers: readonly Transfer[];
  /** What the plan can't mend, and why. */
  readonly notes: readonly string[];
  /** Newcomers that have their share. */
  readonly served: readonly string[];
  /** Transfers of a rebalance that can't be made any more. */
  readonly obsolete: readonly RequestedTransfer[];
}

/** @param isAsked an operator asks for a new rebalance: all nodes are made even, by their bytes and by their load */
export function plan(facts: PlannerInputs, isAsked = false): Plan {
  const layout = new PlannedLayout(facts, { countsLoad: isAsked, shardsOfNodeMax: SHARDS_OF_NODE_MAX });
  const { newcomers = [], asked = [] } = facts.state.sharding ?? {};
  const corrections = layout.pieces.flatMap((piece) => cancelHopeless(layout, piece));
  const living = ({ sites }: PlannedShard): number => [...sites].filter(({ isLiving }) => isLiving).length;
  for (const piece of layout.pieces.toSorted((a, b) => living(a) - living(b))) {
    corrections.push(...giveUpLost(layout, piece));
    addMissing(layout, piece);
  }
  for (const duty of [emptyDraining, emptyOutside, dropSurplus, addToAll])
    for (const piece of layout.pieces) duty(layout, piece);
  // A rebalance has counted the newcomers among all other nodes.
  const unserved = isAsked || asked.length > 0 ? [] : newcomers.flatMap((node) => layout.sites.get(node) ?? []);
  fillNewcomers(layout, unserved);
  for (const site of layout.sites.values()) relieveDisk(layout, site);
  if (isAsked) evenOut(layout);
  const obsolete = isAsked ? [] : asked.filter((one) => !addAsked(layout, one));
  const served = unserved.filter(({ id, isLiving, mayTake }) => isLiving && mayTake && !isGetting(layout, id));
  return {
    corrections,
    transfers: layout.transfers,
    notes: notesOn(layout),
    served: served.map(({ id }) => id),
    obsolete,
  };
}

/** Returns false if the transfer can't be made any more. */
function addAsked(layout: PlannedLayout, asked: RequestedTransfer): boolean {
  const piece = layout.pieces.find(({ shard }) => shard.number === asked.shard);
  const [from, to] = [layout.sites.get(asked.from), layout.sites.get(asked.to)];
  if (!piece || !from || !to || from.region !== to.region || isPlacedByOperator(piece)) return false;
  if (!isMovable(piece, from) || !layout.fits(piece, to) || crowd(piece, to, from) > crowd(piece, from)) return false;
  layout.transfer(piece, from, to, "uneven");
  return true;
}

function isGetting({ transfers, pieces }: PlannedLayout, node: string): boolean {
  return transfers.some(({ to }) => to === node) || pieces.some(({ holders }) => holders.change?.node === node);
}

/** The transfers that an operator's rebalance adds to those that the balancer makes by itself. */
export function askedIn({ transfers }: Plan): RequestedTransfer[] {
  return transfers.flatMap(({ shard, from, to, cause }) =>
    cause === "uneven" && from !== null && to !== null ? [{ shard: shard.number, from, to }] : [],
  );
}

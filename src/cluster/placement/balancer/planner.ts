import { SHARDS_OF_NODE_MAX } from "../../../core/metadata/homes.ts";
import type { RequestedTransfer } from "../../../core/metadata/rebalancing.ts";
import { type Correction, cancelHopeless, giveUpLost } from "./dead-holders.ts";
import type { PlannerInputs } from "./inputs.ts";
import { notesOn } from "./plan-warnings.ts";
import { PlannedLayout, type PlannedShard, replicasInZone, type Transfer } from "./planned-layout.ts";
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

// Pure: plans shard transfers from the table of holders, the members and their reports. Equal inputs give equal plans, because ties go to
// the first name. The balancer takes the first steps, and plans again.

export interface Plan {
  readonly corrections: readonly Correction[];
  /** The most urgent first. The transfers of one shard must be made in this order. */
  readonly transfers: readonly Transfer[];
  /** What the plan can't fix, and why. */
  readonly notes: readonly string[];
  /** New nodes that have received their share. */
  readonly served: readonly string[];
  /** Transfers of a rebalance that can't be made any more. */
  readonly obsolete: readonly RequestedTransfer[];
}

/** @param isRequested an operator requests a new rebalance, which balances all nodes by their bytes and by their load */
export function plan(inputs: PlannerInputs, isRequested = false): Plan {
  const layout = new PlannedLayout(inputs, { countsLoad: isRequested, shardsOfNodeMax: SHARDS_OF_NODE_MAX });
  const { newcomers = [], asked: requested = [] } = inputs.state.sharding ?? {};
  const corrections = layout.shards.flatMap((planned) => cancelHopeless(layout, planned));
  const living = ({ members }: PlannedShard): number => [...members].filter(({ isLiving }) => isLiving).length;
  for (const planned of layout.shards.toSorted((a, b) => living(a) - living(b))) {
    corrections.push(...giveUpLost(layout, planned));
    addMissing(layout, planned);
  }
  for (const planStep of [emptyDraining, emptyOutside, dropSurplus, addToAll])
    for (const planned of layout.shards) planStep(layout, planned);
  // A rebalance has already counted the new nodes together with all others.
  const unserved =
    isRequested || requested.length > 0 ? [] : newcomers.flatMap((node) => layout.members.get(node) ?? []);
  fillNewcomers(layout, unserved);
  for (const member of layout.members.values()) relieveDisk(layout, member);
  if (isRequested) evenOut(layout);
  const obsolete = isRequested ? [] : requested.filter((transfer) => !addRequested(layout, transfer));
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
function addRequested(layout: PlannedLayout, requested: RequestedTransfer): boolean {
  const planned = layout.shards.find(({ shard }) => shard.number === requested.shard);
  const [from, to] = [layout.members.get(requested.from), layout.members.get(requested.to)];
  if (!planned || !from || !to || from.region !== to.region || isPlacedByOperator(planned)) return false;
  if (
    !isMovable(planned, from) ||
    !layout.fits(planned, to) ||
    replicasInZone(planned, to, from) > replicasInZone(planned, from)
  )
    return false;
  layout.transfer(planned, from, to, "uneven");
  return true;
}

function isGetting({ transfers, shards }: PlannedLayout, node: string): boolean {
  return transfers.some(({ to }) => to === node) || shards.some(({ holders }) => holders.change?.node === node);
}

/** The transfers that an operator's rebalance adds to those that the balancer makes by itself. */
export function requestedIn({ transfers }: Plan): RequestedTransfer[] {
  return transfers.flatMap(({ shard, from, to, cause }) =>
    cause === "uneven" && from !== null && to !== null ? [{ shard: shard.number, from, to }] : [],
  );
}

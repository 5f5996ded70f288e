import { nameOfHome } from "../../../core/metadata/generations.ts";
import { isInside, SHARDS_OF_NODE_MAX } from "../../../core/metadata/homes.ts";
import { refuse } from "../../../core/metadata/refusals.ts";
import { shardNamed } from "../shard-map.ts";
import { sum } from "./fair-shares.ts";
import { type PlannerInputs, TAKES_ABOVE } from "./inputs.ts";
import { loadsNow } from "./load-history.ts";
import {
  best,
  PlannedLayout,
  type PlannedNode,
  type PlannedShard,
  pressure,
  replicasInZone,
  type Transfer,
} from "./planned-layout.ts";
import { plannedHoldersIn, replicasWantedIn, wantsAll } from "./required-transfers.ts";
import { schedule } from "./schedule.ts";

// Pure: checks an operator's request to move one replica of a shard to a specific node.

export interface NamedTransfer {
  readonly shard: string;
  readonly to: string;
  /** Default: a holder in the zone of `to`, or else the busiest one in its region. */
  readonly from?: string;
}

/** Null if this transfer is under way already. Throws Refusal unless it can begin now. */
export function namedTransfer(inputs: PlannerInputs, request: NamedTransfer): Transfer | null {
  const layout = new PlannedLayout(inputs, { countsLoad: false, shardsOfNodeMax: SHARDS_OF_NODE_MAX });
  const number = shardNamed(inputs.state, request.shard)?.number;
  const planned =
    layout.shards.find(({ shard }) => shard.number === number) ??
    refuse("no-such-home", `there is no shard ${request.shard}: see \`starling home ls HOME\``);
  const memberOf = (node: string): PlannedNode =>
    layout.members.get(node) ?? refuse("unknown-node", `${node} is no member`);
  const [to, { shard, holders, bytes }] = [memberOf(request.to), planned];
  const { change } = holders;
  if (change?.kind === "coming" && change.cause === "operator" && change.node === to.id)
    if ((request.from ?? change.instead) === change.instead) return null;
  if (change) refuse("wrong-state", `${change.node} is still ${change.kind} at shard ${shard.name}: wait for that`);
  requireTarget(layout, planned, to);
  const from = request.from === undefined ? chooseSource(layout, planned, to) : memberOf(request.from);
  if (!from || !planned.members.has(from))
    refuse(
      "wrong-state",
      `${request.from} doesn't hold shard ${shard.name}; its holders are ${holders.holds.join(", ")}`,
    );
  if (from.region !== to.region)
    refuse(
      "outside-home",
      `${from.id} is in region ${from.region}, and ${to.id} in ${to.region}: a copy stays in its region`,
    );
  const transfer: Transfer = { shard, from: from.id, to: to.id, cause: "operator", bytes };
  const waits = schedule(inputs, { corrections: [], transfers: [transfer] })[0]?.waits;
  return waits ? refuse("wrong-state", `shard ${shard.name} can't move now: ${waits}`) : transfer;
}

function requireTarget(layout: PlannedLayout, planned: PlannedShard, to: PlannedNode): void {
  const [{ id, region }, { shard, home }] = [to, planned];
  if (planned.members.has(to)) refuse("wrong-state", `${id} holds shard ${shard.name} already`);
  if (!isInside(home, region))
    refuse("outside-home", `${id} is in region ${region}, which is no region of home ${nameOfHome(home.home)}`);
  if (to.state !== "active") refuse("wrong-state", `${id} takes no shard in the state ${to.state}`);
  if (!to.isLiving) refuse("wrong-state", `${id} doesn't answer`);
  if (
    wantsAll(planned, region) ||
    plannedHoldersIn(layout, planned, region).length !== replicasWantedIn(planned, region)
  )
    refuse(
      "wrong-state",
      `shard ${shard.name} must first get its number of copies in region ${region}: see \`starling rebalance status\``,
    );
  if (to.shards >= SHARDS_OF_NODE_MAX)
    refuse("table-full", `${id} holds ${SHARDS_OF_NODE_MAX} shards, which is the most`);
  if (!layout.fits(planned, to))
    refuse(
      "wrong-state",
      `with shard ${shard.name}, ${id} would have less than ${100 * TAKES_ABOVE} % of its disk free`,
    );
}

function chooseSource(layout: PlannedLayout, planned: PlannedShard, to: PlannedNode): PlannedNode | null {
  const loads = loadsNow(layout.inputs);
  return best(plannedHoldersIn(layout, planned, to.region), (from) => [
    replicasInZone(planned, to, from) - replicasInZone(planned, from),
    -sum([...(loads.get(from.id)?.values() ?? [])]) / from.weight,
    -pressure(planned, from),
  ]);
}

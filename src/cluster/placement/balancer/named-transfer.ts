import { nameOfHome } from "../../../core/metadata/generations.ts";
import { isInside, SHARDS_OF_NODE_MAX } from "../../../core/metadata/homes.ts";
import { refuse } from "../../../core/metadata/refusals.ts";
import { shardNamed } from "../shard-map.ts";
import { sum } from "./fair-shares.ts";
import { type PlannerInputs, TAKES_ABOVE } from "./inputs.ts";
import { loadsNow } from "./load-history.ts";
import {
  best,
  crowd,
  PlannedLayout,
  type PlannedNode,
  type PlannedShard,
  pressure,
  type Transfer,
} from "./planned-layout.ts";
import { copiesIn, sitesOf, wantsAll } from "./required-transfers.ts";
import { schedule } from "./schedule.ts";

// Pure: checks an operator's wish to move one copy of a shard to a certain node.

export interface NamedTransfer {
  readonly shard: string;
  readonly to: string;
  /** Left out: a holder in the zone of `to`, or else the busiest one in its region. */
  readonly from?: string;
}

/** Null if this transfer is under way already. Throws Refusal unless it can begin now. */
export function namedTransfer(facts: PlannerInputs, asked: NamedTransfer): Transfer | null {
  const layout = new PlannedLayout(facts, { countsLoad: false, shardsOfNodeMax: SHARDS_OF_NODE_MAX });
  const number = shardNamed(facts.state, asked.shard)?.number;
  const piece =
    layout.pieces.find(({ shard }) => shard.number === number) ??
    refuse("no-such-home", `there is no shard ${asked.shard}: see \`starling home ls HOME\``);
  const siteOf = (node: string): PlannedNode =>
    layout.sites.get(node) ?? refuse("unknown-node", `${node} is no member`);
  const [to, { shard, holders, bytes }] = [siteOf(asked.to), piece];
  const { change } = holders;
  if (change?.kind === "coming" && change.cause === "operator" && change.node === to.id)
    if ((asked.from ?? change.instead) === change.instead) return null;
  if (change) refuse("wrong-state", `${change.node} is still ${change.kind} at shard ${shard.name}: wait for that`);
  mustTake(layout, piece, to);
  const from = asked.from === undefined ? giverFor(layout, piece, to) : siteOf(asked.from);
  if (!from || !piece.sites.has(from))
    refuse(
      "wrong-state",
      `${asked.from} doesn't hold shard ${shard.name}; its holders are ${holders.holds.join(", ")}`,
    );
  if (from.region !== to.region)
    refuse(
      "outside-home",
      `${from.id} is in region ${from.region}, and ${to.id} in ${to.region}: a copy stays in its region`,
    );
  const transfer: Transfer = { shard, from: from.id, to: to.id, cause: "operator", bytes };
  const waits = schedule(facts, { corrections: [], transfers: [transfer] })[0]?.waits;
  return waits ? refuse("wrong-state", `shard ${shard.name} can't move now: ${waits}`) : transfer;
}

function mustTake(layout: PlannedLayout, piece: PlannedShard, to: PlannedNode): void {
  const [{ id, region }, { shard, home }] = [to, piece];
  if (piece.sites.has(to)) refuse("wrong-state", `${id} holds shard ${shard.name} already`);
  if (!isInside(home, region))
    refuse("outside-home", `${id} is in region ${region}, which is no region of home ${nameOfHome(home.home)}`);
  if (to.state !== "active") refuse("wrong-state", `${id} takes no shard in the state ${to.state}`);
  if (!to.isLiving) refuse("wrong-state", `${id} doesn't answer`);
  if (wantsAll(piece, region) || sitesOf(layout, piece, region).length !== copiesIn(piece, region))
    refuse(
      "wrong-state",
      `shard ${shard.name} must first get its number of copies in region ${region}: see \`starling rebalance status\``,
    );
  if (to.shards >= SHARDS_OF_NODE_MAX)
    refuse("table-full", `${id} holds ${SHARDS_OF_NODE_MAX} shards, which is the most`);
  if (!layout.fits(piece, to))
    refuse(
      "wrong-state",
      `with shard ${shard.name}, ${id} would have less than ${100 * TAKES_ABOVE} % of its disk free`,
    );
}

function giverFor(layout: PlannedLayout, piece: PlannedShard, to: PlannedNode): PlannedNode | null {
  const loads = loadsNow(layout.facts);
  return best(sitesOf(layout, piece, to.region), (from) => [
    crowd(piece, to, from) - crowd(piece, from),
    -sum([...(loads.get(from.id)?.values() ?? [])]) / from.weight,
    -pressure(piece, from),
  ]);
}

import { isInside, nodesOf } from "../../../core/metadata/homes.ts";
import { mayLoseQuorumWrites } from "../../../core/metadata/quorum-overlap.ts";
import type { Shard } from "../shard-map.ts";
import { isAway, isLost } from "./inputs.ts";
import { type PlannedLayout, type PlannedNode, type PlannedShard, staysMember } from "./planned-layout.ts";
import { plannedHoldersIn, replicasWantedIn, wantsAll } from "./required-transfers.ts";

// The planner's failure handling: it cancels transfers that can't finish, and gives up holders that stay unreachable.

/** A step that takes effect at once, because nothing is copied or handed over. */
export interface Correction {
  readonly step: "cancel" | "give-up";
  readonly shard: Shard;
  readonly node: string;
  readonly why: string;
}

export function cancelHopeless(layout: PlannedLayout, planned: PlannedShard): Correction[] {
  const { change } = planned.holders;
  const member = change && layout.members.get(change.node);
  const why = member && (change.kind === "coming" ? whyNotToCome(layout, member) : whyToStay(layout, planned, member));
  if (!why) return [];
  layout.takeBack(planned);
  return [{ step: "cancel", shard: planned.shard, node: member.id, why }];
}

function whyNotToCome(layout: PlannedLayout, member: PlannedNode): string | null {
  if (!staysMember(member)) return `${member.id} is ${member.state}`;
  return isAway(layout.inputs, member.id) ? `${member.id} is silent` : null;
}

/** A drain may have been cancelled, or a home changed back. */
function whyToStay(layout: PlannedLayout, planned: PlannedShard, member: PlannedNode): string | null {
  const { region } = member;
  if (!staysMember(member) || !member.isLiving) return null;
  const isNeeded =
    wantsAll(planned, region) || plannedHoldersIn(layout, planned, region).length < replicasWantedIn(planned, region);
  return isNeeded ? `${member.id} is needed as a holder again` : null;
}

/** Gives up at most one holder that has been unreachable for too long. The next plan evaluates the next one, by the remaining holders. */
export function giveUpLost(layout: PlannedLayout, planned: PlannedShard): Correction[] {
  const lost = lostHolders(layout, planned)
    .filter((member) => whyNotToGiveUp(layout, planned, member) === null)
    .slice(0, 1);
  for (const member of lost) layout.drop(planned, member);
  return lost.map(({ id }) => ({ step: "give-up", shard: planned.shard, node: id, why: `${id} is silent` }));
}

export function lostHolders(layout: PlannedLayout, { holders }: PlannedShard): PlannedNode[] {
  return holders.holds.flatMap((node) => (isLost(layout.inputs, node) ? (layout.members.get(node) ?? []) : []));
}

/** An unreachable holder may still take writes behind a network partition. So it is given up only if that makes its shard safer. */
export function whyNotToGiveUp(layout: PlannedLayout, planned: PlannedShard, lost: PlannedNode): string | null {
  const { region } = lost;
  const living = layout.membersIn(region).filter(({ isLiving }) => isLiving);
  if (living.length === 0) return `no node of region ${region} is reachable, which may be a network partition`;
  const { holds } = planned.holders;
  const reachable = holds.flatMap((node) => {
    const report = layout.inputs.reports.of(node)?.shards.get(planned.shard.number);
    return layout.members.get(node)?.isLiving && report?.isReady ? [report.syncedAmong] : [];
  });
  if (reachable.length === 0) return "no live holder has a complete copy";
  const unreplaced = whyNotReplaced(layout, planned, lost, living);
  if (unreplaced !== null || !mayLoseQuorumWrites(holds, reachable)) return unreplaced;
  return `the reachable holders may be missing writes that were confirmed at w=quorum: bring ${lost.id} back, or accept that loss with \`starling cluster remove ${lost.id}\``;
}

/** @param living the live members of the lost holder's region */
function whyNotReplaced(
  layout: PlannedLayout,
  planned: PlannedShard,
  lost: PlannedNode,
  living: readonly PlannedNode[],
): string | null {
  const { region } = lost;
  if (!isInside(planned.home, region)) return null;
  const staying = living.filter((member) => staysMember(member) && planned.members.has(member));
  const isReplaced = staying.length >= replicasWantedIn(planned, region);
  if (wantsAll(planned, region))
    return isReplaced && !staysMember(lost) ? null : `every node of region ${region} must hold the home`;
  const isComing = (member: PlannedNode): boolean =>
    nodesOf(planned.holders).includes(member.id) && !planned.holders.holds.includes(member.id);
  if (isReplaced || staying.some(isComing) || living.some((member) => layout.fits(planned, member))) return null;
  return `no live node of region ${region} can take its place`;
}

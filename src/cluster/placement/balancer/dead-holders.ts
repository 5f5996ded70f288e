import { isInside, nodesOf } from "../../../core/metadata/homes.ts";
import { mayLoseQuorumWrites } from "../../../core/metadata/quorum-overlap.ts";
import type { Shard } from "../shard-map.ts";
import { isAway, isLost } from "./inputs.ts";
import { type PlannedLayout, type PlannedNode, type PlannedShard, staysMember } from "./planned-layout.ts";
import { copiesIn, sitesOf, wantsAll } from "./required-transfers.ts";

// The planner's failure handling: it cancels transfers that can't end, and gives up holders that stay silent.

/** A step that takes effect at once, because nothing is copied or handed over. */
export interface Correction {
  readonly step: "cancel" | "give-up";
  readonly shard: Shard;
  readonly node: string;
  readonly why: string;
}

export function cancelHopeless(layout: PlannedLayout, piece: PlannedShard): Correction[] {
  const { change } = piece.holders;
  const site = change && layout.sites.get(change.node);
  const why = site && (change.kind === "coming" ? whyNotToCome(layout, site) : whyToStay(layout, piece, site));
  if (!why) return [];
  layout.takeBack(piece);
  return [{ step: "cancel", shard: piece.shard, node: site.id, why }];
}

function whyNotToCome(layout: PlannedLayout, site: PlannedNode): string | null {
  if (!staysMember(site)) return `${site.id} is ${site.state}`;
  return isAway(layout.facts, site.id) ? `${site.id} is silent` : null;
}

/** A drain may have been cancelled, or a home changed back. */
function whyToStay(layout: PlannedLayout, piece: PlannedShard, site: PlannedNode): string | null {
  const { region } = site;
  if (!staysMember(site) || !site.isLiving) return null;
  const isNeeded = wantsAll(piece, region) || sitesOf(layout, piece, region).length < copiesIn(piece, region);
  return isNeeded ? `${site.id} is needed as a holder again` : null;
}

/** Gives up a holder that has been silent for too long. The next one is judged anew, by the holders that are left then. */
export function giveUpLost(layout: PlannedLayout, piece: PlannedShard): Correction[] {
  const lost = lostHolders(layout, piece)
    .filter((site) => whyNotToGiveUp(layout, piece, site) === null)
    .slice(0, 1);
  for (const site of lost) layout.drop(piece, site);
  return lost.map(({ id }) => ({ step: "give-up", shard: piece.shard, node: id, why: `${id} is silent` }));
}

export function lostHolders(layout: PlannedLayout, { holders }: PlannedShard): PlannedNode[] {
  return holders.holds.flatMap((node) => (isLost(layout.facts, node) ? (layout.sites.get(node) ?? []) : []));
}

/** Silence may be a cut, behind which the holder goes on taking writes. So a holder is given up only if that makes its shard safer. */
export function whyNotToGiveUp(layout: PlannedLayout, piece: PlannedShard, lost: PlannedNode): string | null {
  const { region } = lost;
  const living = layout.sitesIn(region).filter(({ isLiving }) => isLiving);
  if (living.length === 0) return `no node of region ${region} is heard, which may be a cut`;
  const hasCopy = (node: string): boolean =>
    layout.sites.get(node)?.isLiving === true &&
    layout.facts.reports.of(node)?.shards.get(piece.shard.number)?.isReady === true;
  const { holds } = piece.holders;
  const answering = holds.filter(hasCopy).length;
  if (answering === 0) return "no living holder has a whole copy";
  const unreplaced = whyNotReplaced(layout, piece, lost, living);
  if (unreplaced !== null || !mayLoseQuorumWrites(piece.home, holds.length, answering)) return unreplaced;
  return `the holders that answer may lack writes that were confirmed at w=quorum: bring ${lost.id} back, or accept that loss with \`starling cluster remove ${lost.id}\``;
}

/** @param living the living members of the lost holder's region */
function whyNotReplaced(
  layout: PlannedLayout,
  piece: PlannedShard,
  lost: PlannedNode,
  living: readonly PlannedNode[],
): string | null {
  const { region } = lost;
  if (!isInside(piece.home, region)) return null;
  const staying = living.filter((site) => staysMember(site) && piece.sites.has(site));
  const isReplaced = staying.length >= copiesIn(piece, region);
  if (wantsAll(piece, region))
    return isReplaced && !staysMember(lost) ? null : `every node of region ${region} is to hold the home`;
  const isComing = (site: PlannedNode): boolean =>
    nodesOf(piece.holders).includes(site.id) && !piece.holders.holds.includes(site.id);
  if (isReplaced || staying.some(isComing) || living.some((site) => layout.fits(piece, site))) return null;
  return `no living node of region ${region} can take its place`;
}

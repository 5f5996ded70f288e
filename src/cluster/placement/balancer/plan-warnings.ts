import { isInside } from "../../../core/metadata/homes.ts";
import { lostHolders, whyNotToGiveUp } from "./dead-holders.ts";
import { SHEDS_BELOW } from "./inputs.ts";
import { crowd, type PlannedLayout, type PlannedShard, staysMember } from "./planned-layout.ts";
import { copiesIn, sitesOf } from "./required-transfers.ts";

// What a plan leaves undone, in sentences for operators.

const NAMED_MAX = 5;

/** `eu.1, eu.2, eu.3, eu.4, eu.5 and 11 more` */
export function listed(names: readonly string[]): string {
  const more = names.length - NAMED_MAX;
  return names.slice(0, NAMED_MAX).join(", ") + (more > 0 ? ` and ${more} more` : "");
}

export function notesOn(layout: PlannedLayout): string[] {
  const shards = new Map<string, string[]>();
  for (const piece of layout.pieces)
    for (const note of new Set([...lacking(layout, piece), ...staying(layout, piece), ...crowded(piece)]))
      shards.set(note, [...(shards.get(note) ?? []), piece.shard.name]);
  const full = [...layout.sites.values()].filter(
    ({ freeBytes, totalBytes, shards }) => shards > 0 && freeBytes < SHEDS_BELOW * totalBytes,
  );
  return [
    ...[...shards].map(([note, names]) => `${listed(names)}: ${note}`),
    ...full.map(({ id, region }) => `the disk of ${id} stays nearly full: no node of region ${region} can relieve it`),
  ];
}

function lacking(layout: PlannedLayout, piece: PlannedShard): string[] {
  return piece.home.regions
    .filter(({ region }) => sitesOf(layout, piece, region).length < copiesIn(piece, region))
    .map(({ region }) => `a copy stays missing, because no other node of region ${region} lives and has room`);
}

function staying(layout: PlannedLayout, piece: PlannedShard): string[] {
  const lost = lostHolders(layout, piece).flatMap((site) => {
    const why = piece.sites.has(site) ? whyNotToGiveUp(layout, piece, site) : null;
    return why === null ? [] : [`${site.id} is silent, but is not given up, because ${why}`];
  });
  const leaving = [...piece.sites].flatMap((site) => {
    const { id, region } = site;
    if (!isInside(piece.home, region))
      return [`${id} is outside the home's regions, but stays until those regions have their copies`];
    return staysMember(site) ? [] : [`${id} drains, but no other node of region ${region} lives and has room`];
  });
  const { placed } = piece.holders;
  const wished =
    placed?.cause === "operator" ? [`at ${placed.node} by an operator's move, until \`starling rebalance\``] : [];
  return [...lost, ...leaving, ...wished];
}

/** Nodes without a zone have not said that they fail together. */
function crowded(piece: PlannedShard): string[] {
  const { home, sites } = piece;
  const counts = (region: string): boolean => home.regions.some((one) => one.region === region && one.copies !== "all");
  return [...sites]
    .filter((site) => site.zone !== "" && counts(site.region) && crowd(piece, site) > 0)
    .map(({ zone, region }) => `zone ${zone} of region ${region} has more than one copy`);
}

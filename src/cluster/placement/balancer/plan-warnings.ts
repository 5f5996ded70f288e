import { isInside } from "../../../core/metadata/homes.ts";
import { lostHolders, whyNotToGiveUp } from "./dead-holders.ts";
import { SHEDS_BELOW } from "./inputs.ts";
import { type PlannedLayout, type PlannedShard, replicasInZone, staysMember } from "./planned-layout.ts";
import { plannedHoldersIn, replicasWantedIn } from "./required-transfers.ts";

// What a plan leaves undone, in sentences for operators.

const NAMED_MAX = 5;

/** `eu.1, eu.2, eu.3, eu.4, eu.5 and 11 more` */
export function listed(names: readonly string[]): string {
  const more = names.length - NAMED_MAX;
  return names.slice(0, NAMED_MAX).join(", ") + (more > 0 ? ` and ${more} more` : "");
}

export function notesOn(layout: PlannedLayout): string[] {
  const shards = new Map<string, string[]>();
  for (const planned of layout.shards)
    for (const note of new Set([
      ...missingReplicaNotes(layout, planned),
      ...stuckHolderNotes(layout, planned),
      ...sharedZoneNotes(planned),
    ]))
      shards.set(note, [...(shards.get(note) ?? []), planned.shard.name]);
  const full = [...layout.members.values()].filter(
    ({ freeBytes, totalBytes, shards }) => shards > 0 && freeBytes < SHEDS_BELOW * totalBytes,
  );
  return [
    ...[...shards].map(([note, names]) => `${listed(names)}: ${note}`),
    ...full.map(({ id, region }) => `the disk of ${id} stays nearly full: no node of region ${region} can relieve it`),
  ];
}

function missingReplicaNotes(layout: PlannedLayout, planned: PlannedShard): string[] {
  return planned.home.regions
    .filter(({ region }) => plannedHoldersIn(layout, planned, region).length < replicasWantedIn(planned, region))
    .map(({ region }) => `a copy stays missing, because no other node of region ${region} is alive and has disk space`);
}

function stuckHolderNotes(layout: PlannedLayout, planned: PlannedShard): string[] {
  const lost = lostHolders(layout, planned).flatMap((member) => {
    const why = planned.members.has(member) ? whyNotToGiveUp(layout, planned, member) : null;
    return why === null ? [] : [`${member.id} is unreachable, but is not given up, because ${why}`];
  });
  const leaving = [...planned.members].flatMap((member) => {
    const { id, region } = member;
    if (!isInside(planned.home, region))
      return [`${id} is outside the home's regions, but stays until those regions have their copies`];
    return staysMember(member)
      ? []
      : [`${id} is draining, but no other node of region ${region} is alive and has disk space`];
  });
  const { placed } = planned.holders;
  const pinned =
    placed?.cause === "operator" ? [`at ${placed.node} by an operator's move, until \`starling rebalance\``] : [];
  return [...lost, ...leaving, ...pinned];
}

/** Warns of several replicas in one zone. Nodes without a zone are not assumed to fail together. */
function sharedZoneNotes(planned: PlannedShard): string[] {
  const { home, members } = planned;
  const counts = (region: string): boolean =>
    home.regions.some((spec) => spec.region === region && spec.copies !== "all");
  return [...members]
    .filter((member) => member.zone !== "" && counts(member.region) && replicasInZone(planned, member) > 0)
    .map(({ zone, region }) => `zone ${zone} of region ${region} has more than one copy`);
}

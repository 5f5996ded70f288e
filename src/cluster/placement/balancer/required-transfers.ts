import { isInside } from "../../../core/metadata/homes.ts";
import { SHEDS_BELOW } from "./inputs.ts";
import {
  best,
  type PlannedLayout,
  type PlannedNode,
  type PlannedShard,
  pressure,
  replicasInZone,
  staysMember,
} from "./planned-layout.ts";

// Plans the transfers that restore the replication factor, drain nodes and relieve full disks. None of them moves a
// replica that could stay.

/** A shard that has moved for load stays for this long, so that it doesn't follow the daily cycle of traffic. */
const LOAD_REST_MS = 24 * 3_600_000;

/** The member of the region that should get the shard: in a zone without a replica if there is one, and furthest below
 *  its share. */
export function chooseTarget(
  layout: PlannedLayout,
  planned: PlannedShard,
  region: string,
  from: PlannedNode | null,
): PlannedNode | null {
  return best(layout.membersIn(region), (member) =>
    layout.fits(planned, member)
      ? [replicasInZone(planned, member, from), Number(!member.isLiving), pressure(planned, member)]
      : null,
  );
}

/** The shard's holders in a region, by name. */
export function plannedHoldersIn(layout: PlannedLayout, planned: PlannedShard, region: string): PlannedNode[] {
  return layout.membersIn(region).filter((member) => planned.members.has(member));
}

/** How many holders the shard should have in a region. A region with "all" needs one at once; `addToAll` adds the others later. */
export function replicasWantedIn({ home }: PlannedShard, region: string): number {
  const copies = home.regions.find((spec) => spec.region === region)?.copies ?? 0;
  return copies === "all" ? 1 : copies;
}

export function wantsAll({ home }: PlannedShard, region: string): boolean {
  return home.regions.some((spec) => spec.region === region && spec.copies === "all");
}

export function addMissing(layout: PlannedLayout, planned: PlannedShard): void {
  for (const { region } of planned.home.regions)
    for (
      let replicaCount = plannedHoldersIn(layout, planned, region).length;
      replicaCount < replicasWantedIn(planned, region);
      replicaCount++
    ) {
      const to = chooseTarget(layout, planned, region, null);
      if (!to) break;
      layout.transfer(planned, null, to, "missing");
    }
}

/** A draining holder stays as long as no node can take its place. */
export function emptyDraining(layout: PlannedLayout, planned: PlannedShard): void {
  for (const { region } of planned.home.regions)
    for (const from of plannedHoldersIn(layout, planned, region).filter((member) => !staysMember(member))) {
      const isSpare =
        plannedHoldersIn(layout, planned, region).filter(staysMember).length >= replicasWantedIn(planned, region);
      const to = isSpare ? null : chooseTarget(layout, planned, region, from);
      if (isSpare || to) layout.transfer(planned, from, to, "drain");
    }
}

/** Removes the holders outside the home's regions, once each region has as many replicas as its nodes can hold. */
export function emptyOutside(layout: PlannedLayout, planned: PlannedShard): void {
  const { home, members } = planned;
  const outside = [...members].filter(({ region }) => !isInside(home, region));
  if (outside.length === 0 || outside.length === members.size) return;
  const isServed = ({ region }: { readonly region: string }): boolean =>
    plannedHoldersIn(layout, planned, region).length >=
    Math.min(replicasWantedIn(planned, region), layout.membersIn(region).filter(staysMember).length);
  if (home.regions.every(isServed)) for (const from of outside) layout.transfer(planned, from, null, "outside");
}

export function dropSurplus(layout: PlannedLayout, planned: PlannedShard): void {
  for (const { region, copies } of planned.home.regions) {
    if (copies === "all") continue;
    for (
      let holding = plannedHoldersIn(layout, planned, region);
      holding.length > copies;
      holding = plannedHoldersIn(layout, planned, region)
    ) {
      const stays = (member: PlannedNode): number[] =>
        [staysMember(member), member.isLiving, member.id === planned.holders.placed?.node].map(Number);
      const from = best(holding, (member) => [
        ...stays(member),
        -replicasInZone(planned, member),
        -pressure(planned, member),
      ]);
      layout.transfer(planned, from, null, "surplus");
    }
  }
}

export function addToAll(layout: PlannedLayout, planned: PlannedShard): void {
  for (const { region, copies } of planned.home.regions)
    if (copies === "all")
      for (const to of layout.membersIn(region))
        if (layout.fits(planned, to)) layout.transfer(planned, null, to, "all");
}

/** Moves shards off a disk that is nearly full, the largest first, until the disk has enough space again. */
export function relieveDisk(layout: PlannedLayout, from: PlannedNode): void {
  const isFull = (): boolean => from.freeBytes < SHEDS_BELOW * from.totalBytes;
  if (!isFull() || !from.isLiving) return;
  const held = layout.shards.filter((planned) => isMovable(planned, from) && planned.bytes > 0);
  held.sort((a, b) => b.bytes - a.bytes);
  // Two replicas share a zone only if no other shard can move.
  for (const mayCrowd of [false, true])
    for (const planned of held) {
      const to = isFull() && planned.members.has(from) ? chooseTarget(layout, planned, from.region, from) : null;
      if (to && (mayCrowd || replicasInZone(planned, to, from) <= replicasInZone(planned, from)))
        layout.transfer(planned, from, to, "disk");
    }
}

/** True if the member holds the shard now, is planned to keep it, and another member of its region could hold it instead. */
export function isMovable(planned: PlannedShard, from: PlannedNode): boolean {
  const { members, holders, home } = planned;
  if (!members.has(from) || !holders.holds.includes(from.id)) return false;
  return isInside(home, from.region) && !wantsAll(planned, from.region);
}

/** True if an operator has chosen a holder of the shard. The balancer then moves it only if it must. */
export function isPlacedByOperator({ holders: { placed, change } }: PlannedShard): boolean {
  return placed?.cause === "operator" || change?.cause === "operator";
}

export function restsAfterLoad({ inputs }: PlannedLayout, { holders: { placed } }: PlannedShard): boolean {
  return placed?.cause === "load" && inputs.wallMs - placed.atMs < LOAD_REST_MS;
}

import { isInside } from "../../../core/metadata/homes.ts";
import { SHEDS_BELOW } from "./inputs.ts";
import {
  best,
  crowd,
  type PlannedLayout,
  type PlannedNode,
  type PlannedShard,
  pressure,
  staysMember,
} from "./planned-layout.ts";

// Plans the transfers that restore the replication factor, drain nodes and relieve full disks. None of them moves a copy that could stay.

/** A shard that has moved for load stays for this long, so that it doesn't follow the hours of the day. */
const LOAD_REST_MS = 24 * 3_600_000;

/** The member of the region to which the shard should come: in a zone without a copy if there is one, and furthest below its share. */
export function takerOf(
  layout: PlannedLayout,
  piece: PlannedShard,
  region: string,
  from: PlannedNode | null,
): PlannedNode | null {
  return best(layout.sitesIn(region), (site) =>
    layout.fits(piece, site) ? [crowd(piece, site, from), Number(!site.isLiving), pressure(piece, site)] : null,
  );
}

/** The shard's holders in a region, by name. */
export function sitesOf(layout: PlannedLayout, piece: PlannedShard, region: string): PlannedNode[] {
  return layout.sitesIn(region).filter((site) => piece.sites.has(site));
}

/** How many holders the shard should have in a region. A region with "all" needs one at once; the others come later. */
export function copiesIn({ home }: PlannedShard, region: string): number {
  const copies = home.regions.find((one) => one.region === region)?.copies ?? 0;
  return copies === "all" ? 1 : copies;
}

export function wantsAll({ home }: PlannedShard, region: string): boolean {
  return home.regions.some((one) => one.region === region && one.copies === "all");
}

export function addMissing(layout: PlannedLayout, piece: PlannedShard): void {
  for (const { region } of piece.home.regions)
    for (let there = sitesOf(layout, piece, region).length; there < copiesIn(piece, region); there++) {
      const to = takerOf(layout, piece, region, null);
      if (!to) break;
      layout.transfer(piece, null, to, "missing");
    }
}

/** A draining holder stays as long as no node can take its place. */
export function emptyDraining(layout: PlannedLayout, piece: PlannedShard): void {
  for (const { region } of piece.home.regions)
    for (const from of sitesOf(layout, piece, region).filter((site) => !staysMember(site))) {
      const isSpare = sitesOf(layout, piece, region).filter(staysMember).length >= copiesIn(piece, region);
      const to = isSpare ? null : takerOf(layout, piece, region, from);
      if (isSpare || to) layout.transfer(piece, from, to, "drain");
    }
}

/** Holders outside the home's regions go once each region has as many copies as its nodes can hold. */
export function emptyOutside(layout: PlannedLayout, piece: PlannedShard): void {
  const { home, sites } = piece;
  const outside = [...sites].filter(({ region }) => !isInside(home, region));
  if (outside.length === 0 || outside.length === sites.size) return;
  const isServed = ({ region }: { readonly region: string }): boolean =>
    sitesOf(layout, piece, region).length >=
    Math.min(copiesIn(piece, region), layout.sitesIn(region).filter(staysMember).length);
  if (home.regions.every(isServed)) for (const from of outside) layout.transfer(piece, from, null, "outside");
}

export function dropSurplus(layout: PlannedLayout, piece: PlannedShard): void {
  for (const { region, copies } of piece.home.regions) {
    if (copies === "all") continue;
    for (let there = sitesOf(layout, piece, region); there.length > copies; there = sitesOf(layout, piece, region)) {
      const stays = (site: PlannedNode): number[] =>
        [staysMember(site), site.isLiving, site.id === piece.holders.placed?.node].map(Number);
      const from = best(there, (site) => [...stays(site), -crowd(piece, site), -pressure(piece, site)]);
      layout.transfer(piece, from, null, "surplus");
    }
  }
}

export function addToAll(layout: PlannedLayout, piece: PlannedShard): void {
  for (const { region, copies } of piece.home.regions)
    if (copies === "all")
      for (const to of layout.sitesIn(region)) if (layout.fits(piece, to)) layout.transfer(piece, null, to, "all");
}

/** Takes shards from a disk that is nearly full, the largest first, until the disk has room again. */
export function relieveDisk(layout: PlannedLayout, from: PlannedNode): void {
  const isFull = (): boolean => from.freeBytes < SHEDS_BELOW * from.totalBytes;
  if (!isFull() || !from.isLiving) return;
  const held = layout.pieces.filter((piece) => isMovable(piece, from) && piece.bytes > 0);
  held.sort((a, b) => b.bytes - a.bytes);
  // Two copies share a zone only if no other shard can go.
  for (const mayCrowd of [false, true])
    for (const piece of held) {
      const to = isFull() && piece.sites.has(from) ? takerOf(layout, piece, from.region, from) : null;
      if (to && (mayCrowd || crowd(piece, to, from) <= crowd(piece, from))) layout.transfer(piece, from, to, "disk");
    }
}

/** True if the member has the shard today, is to keep it, and another member of its region could hold it instead. */
export function isMovable(piece: PlannedShard, from: PlannedNode): boolean {
  const { sites, holders, home } = piece;
  if (!sites.has(from) || !holders.holds.includes(from.id)) return false;
  return isInside(home, from.region) && !wantsAll(piece, from.region);
}

/** True if an operator has chosen a holder of the shard. The balancer then moves it only if it must. */
export function isPlacedByOperator({ holders: { placed, change } }: PlannedShard): boolean {
  return placed?.cause === "operator" || change?.cause === "operator";
}

export function restsAfterLoad({ facts }: PlannedLayout, { holders: { placed } }: PlannedShard): boolean {
  return placed?.cause === "load" && facts.wallMs - placed.atMs < LOAD_REST_MS;
}

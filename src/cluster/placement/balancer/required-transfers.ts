import { isInside } from "../../../core/metadata/homes.ts";
import { SHEDS_BELOW } from "./inputs.ts";
import { type Board, best, crowd, type Piece, pressure, type Site, staysMember } from "./planned-layout.ts";

// Plans the transfers that restore the replication factor, drain nodes and relieve full disks. None of them moves a copy that could stay.

/** The member of the region to which the shard should come: in a zone without a copy if there is one, and furthest below its share. */
export function takerOf(board: Board, piece: Piece, region: string, from: Site | null): Site | null {
  return best(board.sitesIn(region), (site) =>
    board.fits(piece, site) ? [crowd(piece, site, from), Number(!site.isLiving), pressure(piece, site)] : null,
  );
}

/** The shard's holders in a region, by name. */
export function sitesOf(board: Board, piece: Piece, region: string): Site[] {
  return board.sitesIn(region).filter((site) => piece.sites.has(site));
}

/** How many holders the shard should have in a region. A region with "all" needs one at once; the others come later. */
export function copiesIn({ home }: Piece, region: string): number {
  const copies = home.regions.find((one) => one.region === region)?.copies ?? 0;
  return copies === "all" ? 1 : copies;
}

export function wantsAll({ home }: Piece, region: string): boolean {
  return home.regions.some((one) => one.region === region && one.copies === "all");
}

export function addMissing(board: Board, piece: Piece): void {
  for (const { region } of piece.home.regions)
    for (let there = sitesOf(board, piece, region).length; there < copiesIn(piece, region); there++) {
      const to = takerOf(board, piece, region, null);
      if (!to) break;
      board.transfer(piece, null, to, "missing");
    }
}

/** A draining holder stays as long as no node can take its place. */
export function emptyDraining(board: Board, piece: Piece): void {
  for (const { region } of piece.home.regions)
    for (const from of sitesOf(board, piece, region).filter((site) => !staysMember(site))) {
      const isSpare = sitesOf(board, piece, region).filter(staysMember).length >= copiesIn(piece, region);
      const to = isSpare ? null : takerOf(board, piece, region, from);
      if (isSpare || to) board.transfer(piece, from, to, "drain");
    }
}

/** Holders outside the home's regions go once each region has as many copies as its nodes can hold. */
export function emptyOutside(board: Board, piece: Piece): void {
  const { home, sites } = piece;
  const outside = [...sites].filter(({ region }) => !isInside(home, region));
  if (outside.length === 0 || outside.length === sites.size) return;
  const isServed = ({ region }: { readonly region: string }): boolean =>
    sitesOf(board, piece, region).length >=
    Math.min(copiesIn(piece, region), board.sitesIn(region).filter(staysMember).length);
  if (home.regions.every(isServed)) for (const from of outside) board.transfer(piece, from, null, "outside");
}

export function dropSurplus(board: Board, piece: Piece): void {
  for (const { region, copies } of piece.home.regions) {
    if (copies === "all") continue;
    for (let there = sitesOf(board, piece, region); there.length > copies; there = sitesOf(board, piece, region)) {
      const stays = (site: Site): number[] => [staysMember(site), site.isLiving].map(Number);
      const from = best(there, (site) => [...stays(site), -crowd(piece, site), -pressure(piece, site)]);
      board.transfer(piece, from, null, "surplus");
    }
  }
}

export function addToAll(board: Board, piece: Piece): void {
  for (const { region, copies } of piece.home.regions)
    if (copies === "all")
      for (const to of board.sitesIn(region)) if (board.fits(piece, to)) board.transfer(piece, null, to, "all");
}

/** Takes shards from a disk that is nearly full, the largest first, until the disk has room again. */
export function relieveDisk(board: Board, from: Site): void {
  const isFull = (): boolean => from.freeBytes < SHEDS_BELOW * from.totalBytes;
  if (!isFull() || !from.isLiving) return;
  const held = board.pieces.filter((piece) => isMovable(piece, from) && piece.bytes > 0);
  held.sort((a, b) => b.bytes - a.bytes);
  // Two copies share a zone only if no other shard can go.
  for (const mayCrowd of [false, true])
    for (const piece of held) {
      const to = isFull() && piece.sites.has(from) ? takerOf(board, piece, from.region, from) : null;
      if (to && (mayCrowd || crowd(piece, to, from) <= crowd(piece, from))) board.transfer(piece, from, to, "disk");
    }
}

/** True if the member has the shard today, is to keep it, and another member of its region could hold it instead. */
export function isMovable(piece: Piece, from: Site): boolean {
  const { sites, holders, home } = piece;
  if (!sites.has(from) || !holders.holds.includes(from.id)) return false;
  return isInside(home, from.region) && !wantsAll(piece, from.region);
}

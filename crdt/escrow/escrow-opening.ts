import { compareDots } from "../dot.ts";
import type { ShareContent, Unopened } from "./escrow-share.ts";

// Opening: how counters with bounds that were created concurrently at one path get one initial stock.
//
// A new counter is *unopened*. The share that its creator began holds the initial stock, and nobody may spend that yet.
//
// 1. Of the counters at one path, only the *first* has its initial value and bounds: an open counter, or else the
//    unopened one with the smallest initial value. The others are *outranked*. What clients add to them still counts.
//    A node creates a counter only where it knows of none, so two live counters are always concurrent creations.
// 2. The creator opens its counter if it is the first, once a majority of the owners has it, the creator has their
//    earlier writes, and it knows of no rival. Two majorities overlap, so at least one of two creators learns of the
//    other. A creator that knows of a rival waits for all owners instead.
//
// For example, A creates a stock of 100 and B one of 80. Both show 80 once they have met, and B opens its counter. But if
// A has reached a majority before B's counter arrived there, A opens, and all nodes show 100.
//
// Only if its creation asks for that (`sellAlone`), a counter may also be opened *alone*, so that a region that is cut
// off can sell from it. Two open counters add up. Counters that were created below feature level 6 are open.
//
// Invariant: which counter is first is a function of the row. Unless a counter is opened alone, at most one is open.
//
// src/replica/escrow/stock-opener.ts asks the other owners.

/** Which owners are known to have a new counter, while the writer has all that they wrote before. */
export type Witnesses = "all" | "majority" | "none";

/** What this file needs of a share. */
export interface Ranked
  extends Pick<ShareContent, "id" | "name" | "counted" | "down" | "up" | "unopened" | "wasOpened"> {
  /** Set if another creation is the first at this path: the sides on which the first has bounds. Never stored. */
  readonly outranked?: { readonly hasMin: boolean; readonly hasMax: boolean };
}

type UnopenedShare<T = Ranked> = T & { readonly unopened: Unopened };

function isUnopened<T extends Ranked>(share: T): share is UnopenedShare<T> {
  return share.unopened !== undefined;
}

/** The ids of the open counters. The duplicates of one request have the same id, and only one of them is opened. */
export function openIdsOf(shares: readonly Ranked[]): Set<Ranked["id"]> {
  const unopened = new Set(shares.filter(isUnopened).map(({ id }) => id));
  const open = shares.filter(({ id, counted, wasOpened }) => wasOpened || (counted > 0 && !unopened.has(id)));
  return new Set(open.map(({ id }) => id));
}

function compareRank(a: UnopenedShare, b: UnopenedShare): number {
  if (a.unopened.value !== b.unopened.value) return a.unopened.value < b.unopened.value ? -1 : 1;
  return a.name && b.name ? compareDots(a.name, b.name) : 0;
}

/** Applies rule 1 to the shares at one path: marks those that don't belong to the first counter. */
export function ranked<T extends Ranked>(shares: T[]): T[] {
  if (shares.length < 2 || !shares.some(isUnopened)) return shares;
  const open = openIdsOf(shares);
  const first = open.size > 0 ? undefined : shares.filter(isUnopened).sort(compareRank)[0];
  const isFirst = (share: T): boolean =>
    isUnopened(share) ? share === first : first ? share.id === first.id : open.has(share.id);
  const hasBound = (side: "down" | "up"): boolean => shares.filter(isFirst).every((share) => share[side] !== null);
  const outranked = { hasMin: hasBound("down"), hasMax: hasBound("up") };
  return shares.map((share) => (isFirst(share) ? share : { ...share, outranked }));
}

/** True for the share with the initial stock of the first counter, until it is opened. */
export function awaitsOpening<T extends Ranked>(share: T): share is UnopenedShare<T> {
  return isUnopened(share) && !share.outranked;
}

/** Applies rule 2. Returns the share after its opening, or null if it may not be opened.
 *  @param shares all shares at its path */
export function opened<T extends Ranked>(share: T, shares: readonly T[], witnesses: Witnesses): T | null {
  if (!awaitsOpening(share)) return null;
  const creations = shares.filter(isUnopened);
  if (witnesses === "majority" && creations.length > 1) return null;
  if (witnesses === "none" && creations.some(({ unopened }) => unopened.needsMajority)) return null;
  const { unopened: _, ...rest } = share;
  return { ...rest, wasOpened: true } as T;
}

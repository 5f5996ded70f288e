import type { Entry } from "./entry.ts";
import { type Cell, findCells, hasKind, isTombstone, type Row, type TombstoneCell } from "./row.ts";
import { type Award, type Bid, EMPTY_TOMBSTONE } from "./tombstone.ts";
import { UNNAMED } from "./ttl/incarnation.ts";
import type { ValueId } from "./value-id.ts";

// Bids and awards: which record readers see at a unique key.
//
// A majority decides who creates a unique key (src/db/records/unique-create.ts). But other values may arrive afterwards:
// that of a contender whose node crashed, or an update of the previous record from a node that hadn't received its
// delete. Neither a timestamp nor a policy may let them replace the winner's value, or stand beside it.
//
// So each value of a unique key names its record's incarnation (ttl/incarnation.ts), and a creation leaves two
// tombstones, which replicate and merge like all others:
//
// - A *bid* hides nothing. It has a round above all that its writer knows, and reaches a majority before the value is
//   written. So each later contender knows of this one, and takes a higher round.
// - An *award* replaces the bids, in the entry that has the value. It names the winner's incarnation. The award with the
//   highest round hides the values of all other incarnations, whenever they arrive.
//
//   A bids in round 1, writes "ada" with an award, and crashes before it has sent that entry
//   B finds the bid and no value, bids in round 2, and writes "bob" with an award that lists A's request as a loser
//   A returns: its award has the lower round, so all nodes show "bob", and A's retry learns that it has lost
//
// An award is collected like any tombstone, once all owners have it and the hidden values are gone. The conflict journal
// keeps those values (I4).

type Plan = Pick<Entry, "adds" | "removes">;
export type BidCell = TombstoneCell & { readonly content: { readonly bid: Bid } };
export type AwardCell = TombstoneCell & { readonly content: { readonly award: Award } };

/** The most losers that an award lists. The earliest are forgotten. */
export const LOSERS_MAX = 1_024;

/** The state of the contest for one key. */
export interface Contest {
  /** The award that applies. */
  readonly award: AwardCell | undefined;
  /** The bids above that award. Their writers may have written an award that hasn't arrived. */
  readonly openBids: readonly BidCell[];
  /** Lower awards and bids, which have no effect. */
  readonly superseded: readonly TombstoneCell[];
}

const NO_CONTEST: Contest = { award: undefined, openBids: [], superseded: [] };

const isAward = (cell: TombstoneCell): cell is AwardCell => cell.content.award !== undefined;
const isBid = (cell: TombstoneCell): cell is BidCell => cell.content.bid !== undefined;
const roundOf = ({ content }: TombstoneCell): number => (content.award ?? content.bid)?.round ?? 0;

export function contestIn(row: Row): Contest {
  if (!hasKind(row, "tombstone")) return NO_CONTEST;
  const all = findCells(row, "tombstone")
    .filter(isTombstone)
    .filter((cell) => roundOf(cell) > 0);
  if (all.length === 0) return NO_CONTEST;
  const [award] = all.filter(isAward).sort(highestFirst);
  const openBids = all.filter(isBid).filter((bid) => !award || roundOf(bid) > roundOf(award));
  return { award, openBids, superseded: all.filter((cell) => cell !== award && !openBids.includes(cell as BidCell)) };
}

/** Equal rounds need a lost disk. All replicas must still agree then, also after a move has changed the dots. */
function highestFirst(a: AwardCell, b: AwardCell): number {
  return roundOf(b) - roundOf(a) || (b.content.award.winners[0] ?? 0) - (a.content.award.winners[0] ?? 0);
}

export function belongsTo({ stamp }: Cell, incarnations: readonly ValueId[]): boolean {
  return (stamp.incarnations ?? UNNAMED).some((id) => incarnations.includes(id));
}

/** The values that the row's award hides. */
export function displacedIn(row: Row): Cell[] {
  const winners = contestIn(row).award?.content.award.winners;
  if (!winners) return [];
  return [...row.cells.values()].filter(
    (cell) => !isTombstone(cell) && cell.content.kind !== "expiry" && !belongsTo(cell, winners),
  );
}

/** The highest round in the row; 0 if it has none. */
export function lastRoundOf({ award, openBids }: Contest): number {
  return Math.max(award ? roundOf(award) : 0, ...openBids.map(roundOf));
}

/** A bid is lasting, because its writer's award may arrive long after all owners have the bid. */
export function planBid(bid: Bid): Plan {
  return { adds: [{ path: [], content: { ...EMPTY_TOMBSTONE, isLasting: true, bid } }], removes: [] };
}

/** Replaces the row's bids and awards. An award with losers is lasting, so that their retries find it. */
export function planAward(contest: Contest, round: number, winners: readonly ValueId[], isLasting: boolean): Plan {
  const outbid = contest.openBids.flatMap(({ content }) => content.bid.contender ?? []);
  const all = new Set([...(contest.award?.content.award.losers ?? []), ...outbid]);
  const losers = [...all].filter((id) => !winners.includes(id)).slice(-LOSERS_MAX);
  const content = { ...EMPTY_TOMBSTONE, isLasting: isLasting || losers.length > 0, award: { round, winners, losers } };
  return { adds: [{ path: [], content }], removes: cellsOfContest(contest).map(({ dot }) => dot) };
}

export function cellsOfContest({ award, openBids, superseded }: Contest): TombstoneCell[] {
  return [...(award ? [award] : []), ...openBids, ...superseded];
}

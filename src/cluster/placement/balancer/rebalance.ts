import { ASKED_MAX } from "../../../core/metadata/rebalancing.ts";
import { type Board, best, crowd, type Piece, pressure, type Site } from "./planned-layout.ts";
import { isMovable } from "./required-transfers.ts";

// Plans shard moves that balance bytes and load: automatically for new nodes, and for all nodes when an operator asks.

/** A newcomer never gets more than this times its fair share. */
export const BUDGET = 1.2;
/** A transfer pays if the giver is this many shards further above its share than the taker. At 1 the two would only change places. */
const PAYS_ABOVE = 1.25;

interface Option {
  readonly piece: Piece;
  readonly from: Site;
  readonly to: Site;
}

/** Null if the transfer doesn't pay. A transfer that parts two copies in one zone always pays; one that joins them never does. */
function rankOf(board: Board, { piece, from, to }: Option): number[] | null {
  if (!board.fits(piece, to)) return null;
  const gain = pressure(piece, from) - pressure(piece, to);
  const crowding = crowd(piece, to, from) - crowd(piece, from);
  if (crowding > 0 || (crowding === 0 && gain <= PAYS_ABOVE)) return null;
  // A holder can go only while all others live.
  const waits = [...piece.sites].some((site) => !site.isLiving);
  return [Number(waits), crowding, -gain * Math.hypot(piece.size, piece.load, piece.inHome), Number(isBusy(piece))];
}

function isBusy({ holders }: Piece): boolean {
  return holders.change !== undefined;
}

/** Shards move only to newcomers, and never from them. So what a newcomer holds is all that has moved for it, and each new plan, by any
 *  leader, knows from the table how much of the budget is left. */
export function fillNewcomers(board: Board, newcomers: readonly Site[]): void {
  const open = new Set(newcomers.filter(({ isLiving, mayTake }) => isLiving && mayTake));
  const neediest = (): Site | null => best(open, ({ over, share }) => [share > 0 ? over.size / share : 0]);
  for (let to = neediest(); to; to = neediest()) {
    const option = best(optionsFor(board, to, newcomers), (one) => rankOf(board, one));
    if (option) board.transfer(option.piece, option.from, to, "newcomer");
    else open.delete(to);
  }
}

function* optionsFor(board: Board, to: Site, newcomers: readonly Site[]): Iterable<Option> {
  for (const piece of board.pieces) {
    if (to.over.size + piece.size > (BUDGET - 1) * to.share) continue;
    for (const from of piece.sites)
      if (from.region === to.region && isMovable(piece, from) && !newcomers.includes(from)) yield { piece, from, to };
  }
}

/** Moves shards from the fullest and busiest members until no transfer pays. No copy moves twice. */
export function evenOut(board: Board): void {
  const limit = board.transfers.length + ASKED_MAX;
  for (let before = -1; before < board.transfers.length; ) {
    before = board.transfers.length;
    const open = new Set([...board.sites.values()].filter(({ isLiving }) => isLiving));
    const fullest = (): Site | null => best(open, ({ over }) => [-over.size - over.load]);
    for (let from = fullest(); from && board.transfers.length < limit; from = fullest()) {
      const option = best(optionsFrom(board, from), (one) => rankOf(board, one));
      if (option) board.transfer(option.piece, from, option.to, "uneven");
      else open.delete(from);
    }
  }
}

function* optionsFrom(board: Board, from: Site): Iterable<Option> {
  for (const piece of board.pieces)
    if (isMovable(piece, from)) for (const to of board.sitesIn(from.region)) if (to.isLiving) yield { piece, from, to };
}

import { SHARDS_OF_NODE_MAX } from "../../../core/metadata/homes.ts";
import type { Asked } from "../../../core/metadata/rebalancing.ts";
import { type Correction, cancelHopeless, giveUpLost } from "./dead-holders.ts";
import type { Facts } from "./inputs.ts";
import { notesOn } from "./plan-warnings.ts";
import { Board, crowd, type Piece, type Transfer } from "./planned-layout.ts";
import { evenOut, fillNewcomers } from "./rebalance.ts";
import {
  addMissing,
  addToAll,
  dropSurplus,
  emptyDraining,
  emptyOutside,
  isMovable,
  relieveDisk,
} from "./required-transfers.ts";

// Pure: plans shard transfers from the table of holders, the members and their reports. Equal facts give equal plans, because ties go to
// the first name. The steward takes the first steps, and plans again.

export interface Plan {
  readonly corrections: readonly Correction[];
  /** The most urgent first. The transfers of one shard must be made in this order. */
  readonly transfers: readonly Transfer[];
  /** What the plan can't mend, and why. */
  readonly notes: readonly string[];
  /** Newcomers that have their share. */
  readonly served: readonly string[];
  /** Transfers of a rebalance that can't be made any more. */
  readonly obsolete: readonly Asked[];
}

/** @param isAsked an operator asks for a new rebalance: all nodes are made even, by their bytes and by their load */
export function plan(facts: Facts, isAsked = false): Plan {
  const board = new Board(facts, { countsLoad: isAsked, shardsOfNodeMax: SHARDS_OF_NODE_MAX });
  const { newcomers = [], asked = [] } = facts.state.sharding ?? {};
  const corrections = board.pieces.flatMap((piece) => cancelHopeless(board, piece));
  const living = ({ sites }: Piece): number => [...sites].filter(({ isLiving }) => isLiving).length;
  for (const piece of board.pieces.toSorted((a, b) => living(a) - living(b))) {
    corrections.push(...giveUpLost(board, piece));
    addMissing(board, piece);
  }
  for (const duty of [emptyDraining, emptyOutside, dropSurplus, addToAll])
    for (const piece of board.pieces) duty(board, piece);
  // A rebalance has counted the newcomers among all other nodes.
  const unserved = isAsked || asked.length > 0 ? [] : newcomers.flatMap((node) => board.sites.get(node) ?? []);
  fillNewcomers(board, unserved);
  for (const site of board.sites.values()) relieveDisk(board, site);
  if (isAsked) evenOut(board);
  const obsolete = isAsked ? [] : asked.filter((one) => !addAsked(board, one));
  const served = unserved.filter(({ id, isLiving, mayTake }) => isLiving && mayTake && !isGetting(board, id));
  return {
    corrections,
    transfers: board.transfers,
    notes: notesOn(board),
    served: served.map(({ id }) => id),
    obsolete,
  };
}

/** Returns false if the transfer can't be made any more. */
function addAsked(board: Board, asked: Asked): boolean {
  const piece = board.pieces.find(({ shard }) => shard.number === asked.shard);
  const [from, to] = [board.sites.get(asked.from), board.sites.get(asked.to)];
  if (!piece || !from || !to || from.region !== to.region) return false;
  if (!isMovable(piece, from) || !board.fits(piece, to) || crowd(piece, to, from) > crowd(piece, from)) return false;
  board.transfer(piece, from, to, "uneven");
  return true;
}

function isGetting({ transfers, pieces }: Board, node: string): boolean {
  return transfers.some(({ to }) => to === node) || pieces.some(({ holders }) => holders.change?.node === node);
}

/** The transfers that an operator's rebalance adds to those that the steward makes by itself. */
export function askedIn({ transfers }: Plan): Asked[] {
  return transfers.flatMap(({ shard, from, to, cause }) =>
    cause === "uneven" && from !== null && to !== null ? [{ shard: shard.number, from, to }] : [],
  );
}

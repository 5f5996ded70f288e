import { type NodeId, nodeOfActor } from "../../src/kernel/ids.ts";
import type { Plan } from "../contract.ts";
import { compareDots, type Dot, type DotKey, dotKey } from "../dot.ts";
import { withoutHidden } from "../hidden-cells.ts";
import { type Cell, findCells, hasKind, type Row } from "../row.ts";
import { afterPayingDebts } from "./escrow-debts.ts";
import { awaitsOpening, opened } from "./escrow-opening.ts";
import { isMergedInto, type Move, netGiven, type Rights } from "./escrow-share.ts";
import {
  collected,
  countsDigest,
  free,
  giving,
  greater,
  inTransit,
  isNamed,
  joinDigests,
  planShares,
  runOf,
  type Share,
  sharesIn,
  withoutMerged,
} from "./escrow-state.ts";

// Share merges: how a counter with bounds gets back to one share for each node.
//
// Such a counter is divided into *shares*. Each holds a part of the value, and *rights*: how far its holder may change
// that part without asking other nodes. To transfer rights, one share records that it gave them, and the other later
// records that it collected them. These records are called *moves*. A share's *name* is the dot that began it, so a
// node's shares sort by age. A node that restarts while an owner (a node that stores the record) is unreachable can't
// know whether its disk has lost writes. It doesn't spend its old shares then, and begins a new one. So shares pile up.
//
// A node merges only its own shares, once it may spend them again. It works in rounds. Before each round it waits until
// all owners have what it has, and it has all that they wrote before. So nothing merges while an owner is unreachable,
// or while a former holder of the shard may still have given rights that no owner knows of. In a round, its shares
// collect what closed shares of any node gave them. Then it takes each step that is possible:
//
// 1. It *closes* each share but its first, and moves their free rights to the first. No node that knows this gives to a
//    closed share. If rights are still on their way there, the closed share collects them in a later round, and passes
//    them on to the first.
// 2. It adds a closed share to the share right before it, open or closed, and removes it. For that, the closed share
//    must be *final*: all owners have its latest state, and all that it gave or was given has been collected. So a
//    share that is closed or changed in one round merges in the next round at the earliest.
// 3. Once all owners have the merge, each node replaces its moves with the absorbed share by their net sum.
//
// Only neighbours in the order of names merge. The remaining share keeps its name, and records the last name that it
// has absorbed. So this range of names tells a merged share from a deleted one, for the holds and duplicates that still
// refer to it. A share that the node may not spend, or has inherited from another node, stays by itself, and the shares
// before and after it merge separately. Shares of counters that were created concurrently at one path never merge with
// each other. A share with a duplicate that doesn't count (duplicates.ts) is never final. A share with an unopened
// stock stays by itself, too. A round opens it if it is the first (escrow-opening.ts), because all owners have it then.
//
// For example, a stock of 20 has the lower bound 0, so each share's rights equal its value. Node A has the shares A1,
// A2 and A3, from oldest to newest, and node B has B1:
//
//   at first       A1: 10    A2: 4            A3: 1            B1: 5
//   A's round 1    A1: 15    A2: 0, closed    A3: 0, closed    B1: 5
//   A's round 2    A1: 15                                      B1: 5    A1 has absorbed the names up to A3
//
// Now suppose that B gives 2 to A2 before it receives round 1. A has that transfer before round 2, so A2 isn't final:
//
//   A's round 2    A1: 17    A2: 0, closed                     B1: 3    A2 has passed the 2 on, and absorbed A3
//   A's round 3    A1: 17                                      B1: 3    A1 has absorbed the names up to A3
//
// The stock is 20 throughout. Clients may count at any time: A sells from A1, which doesn't delay the merge. A
// concurrent delete removes the whole counter, merged or not. If a repair or an old disk brings a merged share back,
// nobody may spend it.
//
// Invariant: a merge changes neither the counter's value, nor its bounds, nor the record's revision. No right is lost,
// and none can be spent twice.
//
// escrow-counter.ts has the counter's operations, escrow-state.ts the arithmetic of transfers, and escrow-share.ts a
// share's fields. src/replica/escrow/share-merger.ts runs the rounds.

type Named = Share & { readonly name: Dot };

/** Plans all steps that are possible now.
 *  @param own the shares that the writer may spend
 *  @param stable the shares at a time of which all owners have everything */
export function planMerge(shares: readonly Share[], own: readonly Share[], stable: readonly Share[]): Plan {
  const isGone = goneIn(stable);
  const isFinal = finalIn(shares, stable);
  const isStable = ({ name }: Share): boolean => name !== null && stable.some(isNamed(name));
  const changed: Share[] = own.filter(isStable).flatMap((share) => opened(share, shares, "all") ?? []);
  const merged: Share[] = [];
  for (const chain of chainsOf(shares, (share) => own.includes(share))) {
    const kept: Named[] = [];
    for (const share of chain) {
      const last = kept.at(-1);
      if (last && isFinal(share)) {
        kept[kept.length - 1] = sumOf(last, share);
        merged.push(share);
      } else kept.push(withoutMoves(collectedFromClosed(share, shares), isGone));
    }
    changed.push(...drained(kept).filter((share) => !chain.includes(share)));
  }
  const { adds, removes } = planShares(changed, "moved");
  return { adds, removes: [...removes, ...merged.flatMap(({ cells }) => cells)] };
}

/** Groups the chosen shares into chains of neighbours that may be merged. An inherited share stays by itself, because
 *  its name is another node's, or from another replica. */
function chainsOf(shares: readonly Share[], isChosen: (share: Named) => boolean): Named[][] {
  const chains: Named[][] = [];
  const lastOfCounter = new Map<Share["id"], Named[]>();
  for (const share of shares.filter(hasName).sort((a, b) => compareDots(a.name, b.name))) {
    const chain = lastOfCounter.get(share.id);
    if (!isChosen(share) || share.unopened) lastOfCounter.delete(share.id);
    else if (chain && areAlike(chain[0] as Named, share)) chain.push(share);
    else {
      chains.push([share]);
      lastOfCounter.set(share.id, chains.at(-1) as Named[]);
    }
  }
  return chains;
}

const hasName = (share: Share): share is Named => share.name !== null;

function areAlike(a: Share, b: Share): boolean {
  return !a.heir && !b.heir && (a.down === null) === (b.down === null) && (a.up === null) === (b.up === null);
}

/** Matches the shares that no node will refer to again, except by a late duplicate. A share with a duplicate that
 *  doesn't count is never final, because the row's record of the duplicate needs it (duplicate-shares.ts). */
function finalIn(shares: readonly Share[], stable: readonly Share[]): (share: Named) => boolean {
  const known = new Map(stable.filter(hasName).map((share) => [dotKey(share.name), share]));
  return (share) => {
    if (!share.isClosed || share.uncounted.versions.length > 0) return false;
    if (known.get(dotKey(share.name))?.version !== share.version) return false;
    const isSettled = (other: Share): boolean => isZero(inTransit(share, other)) && isZero(inTransit(other, share));
    return shares.every(isSettled) && stable.every(isSettled);
  };
}

/** Matches the moves with shares that were merged. */
function goneIn(shares: readonly Share[]): (move: Move) => boolean {
  const merging = shares.filter(({ merged }) => merged);
  const names = new Set<DotKey>(shares.filter(hasName).map(({ name }) => dotKey(name)));
  return (move) => merging.some((into) => isMergedInto(move.with, into)) && !names.has(dotKey(move.with));
}

const isZero = ({ down, up }: Rights): boolean => down === 0n && up === 0n;

/** A closed share collects from all shares. An open one collects only from closed shares, because other transfers hold
 *  up no merge. */
function collectedFromClosed(share: Named, shares: readonly Share[]): Named {
  return collected(share, share.isClosed ? shares : shares.filter(({ isClosed }) => isClosed));
}

function withoutMoves(share: Named, isGone: (move: Move) => boolean): Named {
  const gone = [...share.moves.values()].filter(isGone);
  if (gone.length === 0) return share;
  const moves = new Map([...share.moves].filter(([, move]) => !isGone(move)));
  return withSettled({ ...share, moves }, netGiven(gone, share.settled));
}

function withSettled({ settled: _, ...share }: Named, settled: Rights): Named {
  return isZero(settled) ? share : { ...share, settled };
}

function sumOf(into: Named, share: Named): Named {
  const net = netGiven(share.moves.values(), share.settled);
  const { settled = { down: 0n, up: 0n } } = into;
  // The counter exists as long as one of its shares has a client's count.
  const counted = into.counted === 0 && share.counted > 0 ? 1 : into.counted;
  const counts = [into, share, { name: into.name, counted }].map(countsDigest).reduce(joinDigests);
  const sum = {
    ...into,
    ...(share.wasOpened && { wasOpened: share.wasOpened }),
    counted,
    value: into.value + share.value,
    down: into.down === null ? null : into.down + (share.down ?? 0n),
    up: into.up === null ? null : into.up + (share.up ?? 0n),
    merged: { last: share.merged?.last ?? share.name, counts },
  };
  return withSettled(sum, { down: settled.down + net.down, up: settled.up + net.up });
}

/** Opens the first share, closes the others, and moves their free rights to the first. So sales no longer change the
 *  closed shares. */
function drained([first, ...others]: readonly Named[]): Named[] {
  if (!first) return [];
  const closed = others.map((share): Named => {
    const { down, up } = free(share);
    const rights = { down: greater(down ?? 0n, 0n), up: greater(up ?? 0n, 0n) };
    const empty = isZero(rights) ? share : giving(share, first.name, rights);
    return share.isClosed ? empty : { ...empty, isClosed: true };
  });
  const { isClosed, ...open } = first;
  return [collected(isClosed ? open : first, closed), ...closed];
}

/** The cells of each counter in which this node may have a step to take. Whether it may spend its shares isn't
 *  considered. */
export function countersToMerge(row: Row, node: NodeId): readonly (readonly [Cell, ...Cell[]])[] {
  if (!hasKind(row, "share")) return NO_COUNTERS;
  const counters = new Map<string, [Cell, ...Cell[]]>();
  for (const cell of findCells(withoutHidden(row), "share")) {
    const at = JSON.stringify(cell.path);
    if (!counters.get(at)?.push(cell)) counters.set(at, [cell]);
  }
  return [...counters.values()].filter((cells) => hasSteps(withoutMerged(sharesIn(cells)), node));
}

const NO_COUNTERS: ReturnType<typeof countersToMerge> = [];

function hasSteps(shares: readonly Share[], node: NodeId): boolean {
  const isGone = goneIn(shares);
  const isUntidy = (share: Named): boolean =>
    share.isClosed || [...share.moves.values()].some(isGone) || collectedFromClosed(share, shares) !== share;
  const isOwn = (share: Named): boolean => nodeOfActor(runOf(share, share.name)) === node;
  const isDue = (share: Named): boolean => awaitsOpening(share) || afterPayingDebts(share, shares, []) !== null;
  if (shares.filter(hasName).some((share) => isOwn(share) && isDue(share))) return true;
  const chains = chainsOf(shares, isOwn);
  return chains.some((chain) => chain.length > 1 || chain.some(isUntidy));
}

import { InputError } from "../src/kernel/assert.ts";
import type { Reader, Writer } from "../src/kernel/bytes.ts";
import { parseActorId } from "../src/kernel/ids.ts";
import { type CountRange, readRanges, type SeenSums, writeRanges } from "./count-ranges.ts";
import type { Dot } from "./dot.ts";
import { readAmount, writeAmount } from "./escrow/escrow-share.ts";
import { readIds, writeIds } from "./hlc.ts";
import type { IdRange, ValueId } from "./value-id.ts";

// Tombstones: how a removal reaches values whose dots it can't list.
//
// A dot, such as A:1, identifies one stored value. Most removals list the dots that their writer saw, and leave nothing
// behind. But an increment replaces its writer's sum by a new sum under a new dot, so a concurrent increment would
// bring deleted counts back. And a client may remove a value by its id, a number that doesn't depend on the dot, at a
// node that doesn't have the value yet.
//
// These removals leave a *tombstone*: a cell that replicates like a value, but that no reader sees. It hides what it
// names, at its path and below, whether that arrives before or after the tombstone. It hides nothing else.
//
// 1. A counter has a sum of increments and a sum of decrements for each run (a node's process from start to stop). Both
//    only grow, so each count is a range in its sum: adding 2 to a sum of 3 is the range from 3 to 5. The tombstone of
//    a deleted counter names the ranges that the delete saw, and all other counts stay. The deleting run's own sums
//    need no tombstone: only that run could continue them, and it begins new sums instead.
// 2. A counter with bounds is deleted whole. The tombstone names the id that all its shares (the nodes' parts of it)
//    have, so concurrent changes are lost with it, and are reported. A counter that is created later has a new id.
// 3. The removal of an absent value leaves a tombstone with its id, unless the node knows that the value was removed
//    already. A value from another write has another id and stays, even if it is equal.
//
// A row with only tombstones and hidden cells is an absent record. For example, A has added 5 to a counter and B has
// added 3. Both show 8, and then can't reach each other:
//
//   A deletes the counter    removes A:1 and B:1, adds a tombstone for B's range from 0 to 3    A shows nothing
//   B adds 2                 removes B:1, adds B:2 with the sum 5                               B shows 10
//   after the sync           B:2 is live, and the tombstone cancels 3 of its 5                  both show 2
//
// Without B's increment, the record would be absent. If B too had deleted the counter before it added 2, the result
// would still be 2: a count that two tombstones name is cancelled once. If the counter had bounds, the record would be
// absent, whatever B had added or taken.
//
// A tombstone is collected in two rounds. First, all owners (the nodes that store the record) have it, and the
// collecting node has all that they wrote before. That node then removes the hidden cells. Second, all owners have
// those removals, and the node removes the tombstone. So nothing is collected while an owner is unreachable. A
// tombstone also stays while it cancels a part of a live sum, as in the example. One that an offline device's edit
// leaves by rule 3 is *lasting*: it stays for at least 30 days. A row keeps at most 128 ordinary tombstones that hide
// nothing, and drops those of middle age. Its lasting ones name at most 1,024 ids and ranges; a removal beyond that is
// refused.
//
// Invariant (I4): what a removal has named stays hidden until an undo restores it, in whatever order the entries
// arrive, and what it hasn't seen stays. The one exception is rule 2. Collecting a tombstone doesn't change what
// readers see.
//
// This file has the content and its encoding. exact-removal.ts writes tombstones, hidden-cells.ts and live-counts.ts
// apply them, taken-stock.ts finds what rule 2 took, and src/replica/gc/tombstone-gc.ts collects them. A fold intent is
// stored as a tombstone too, but hides nothing (fold.ts). So are the bids and awards of a unique key (awards.ts).

export interface TombstoneContent {
  readonly kind: "tombstone";
  readonly ids: readonly IdRange[];
  /** If not empty, the ids apply only to the set elements with these hashes. One write gives all its elements the same
   *  id. */
  readonly elements: readonly ValueId[];
  readonly ranges: readonly CountRange[];
  /** A lasting tombstone stays for LASTING_MS, because a device may send one of its values again after a restore. Any
   *  other tombstone is collected without that delay. */
  readonly isLasting: boolean;
  /** Present if `ids` names one counter with bounds. */
  readonly stock?: RemovedStock;
  /** Present if this cell is a fold intent. It hides nothing, and announces this fold of the counter at its path
   *  (fold.ts). */
  readonly seal?: SeenSums;
  /** Present if a record with required fields was deleted: the hashes of their names (remainder.ts). */
  readonly required?: readonly ValueId[];
  /** Present if that record was a single value: its lifetimes, which its merge patches continue (ttl/lifetime.ts). */
  readonly lifetimes?: readonly ValueId[];
  /** At most one of these two is present, and only at a unique key (awards.ts). */
  readonly bid?: Bid;
  readonly award?: Award;
}

export interface Bid {
  readonly round: number;
  /** The incarnation that the bidder wants to create. Absent if it only wants to learn who has won. */
  readonly contender: ValueId | undefined;
}

export interface Award {
  readonly round: number;
  /** The incarnations of the record that has the key. There are several only if the record is older than the rule. */
  readonly winners: readonly ValueId[];
  /** The contenders whose bids were replaced while their values were absent, the earliest first. */
  readonly losers: readonly ValueId[];
}

/** What the remover knew of a counter with bounds. It serves to report the concurrent changes that the removal has
 *  taken with it. */
export interface RemovedStock {
  /** The value that the remover saw. */
  readonly value: bigint;
  /** The shares that its node had, each with its version and with the amount that clients had counted in it. */
  readonly shares: readonly { readonly name: Dot; readonly version: number; readonly amount: bigint }[];
}

export const LASTING_MS: number = 30 * 86_400_000;

/** It hides nothing. */
export const EMPTY_TOMBSTONE: TombstoneContent = {
  kind: "tombstone",
  ids: [],
  elements: [],
  ranges: [],
  isLasting: false,
};

export function namesSomething({ ids, ranges, seal: intent, required, bid, award }: TombstoneContent): boolean {
  return ids.length + ranges.length > 0 || intent !== undefined || (required ?? bid ?? award) !== undefined;
}

const LASTING = 1;
const WITH_STOCK = 2;
const WITH_INTENT = 4;
const WITH_REQUIRED = 8;
const WITH_LIFETIMES = 16;
const WITH_BID = 32;
const WITH_AWARD = 64;

export function writeTombstone(out: Writer, content: TombstoneContent): void {
  const { ids, elements, ranges, isLasting, stock, seal: intent, required, lifetimes, bid, award } = content;
  const parts = (stock ? WITH_STOCK : 0) | (intent ? WITH_INTENT : 0) | (required ? WITH_REQUIRED : 0);
  const contest = (bid ? WITH_BID : 0) | (award ? WITH_AWARD : 0);
  out.u8((isLasting ? LASTING : 0) | parts | contest | (lifetimes ? WITH_LIFETIMES : 0)).uint(ids.length);
  for (const [first, last] of ids) out.uint(first).uint(last - first);
  out.uint(elements.length);
  for (const element of elements) out.uint(element);
  writeRanges(out, ranges);
  if (required) writeIds(out, required);
  if (lifetimes) writeIds(out, lifetimes);
  if (bid) writeIds(out.uint(bid.round), bid.contender === undefined ? [] : [bid.contender]);
  if (award) writeIds(out.uint(award.round), award.winners);
  if (award) writeIds(out, award.losers);
  if (intent) out.text(intent.actor).uint(intent.base).bigUint(intent.plus).bigUint(intent.minus);
  if (!stock) return;
  writeAmount(out, stock.value);
  out.uint(stock.shares.length);
  for (const { name, version, amount } of stock.shares)
    writeAmount(out.text(name.actor).uint(name.seq).uint(version), amount);
}

export function readTombstone(input: Reader): TombstoneContent {
  const flags = input.u8();
  if (flags >= WITH_BID + WITH_AWARD) throw malformed();
  const ids = Array.from({ length: input.count(2) }, (): IdRange => {
    const first = input.uint();
    const last = first + input.uint();
    if (!Number.isSafeInteger(last)) throw malformed();
    return [first, last];
  });
  const elements = Array.from({ length: input.count(1) }, () => input.uint());
  const ranges = readRanges(input);
  const isLasting = (flags & LASTING) !== 0;
  return {
    kind: "tombstone",
    ids,
    elements,
    ranges,
    isLasting,
    ...(flags & WITH_REQUIRED && { required: readIds(input, Number.POSITIVE_INFINITY) }),
    ...(flags & WITH_LIFETIMES && { lifetimes: readIds(input, Number.POSITIVE_INFINITY) }),
    ...(flags & WITH_BID && { bid: readBid(input) }),
    ...(flags & WITH_AWARD && { award: readAward(input) }),
    ...(flags & WITH_INTENT && { seal: readIntent(input) }),
    ...(flags & WITH_STOCK && { stock: readStock(input) }),
  };
}

function readBid(input: Reader): Bid {
  const [round, contenders] = [input.uint(), input.count(1)];
  if (round === 0 || contenders > 1) throw malformed();
  return { round, contender: contenders === 0 ? undefined : input.uint() };
}

function readAward(input: Reader): Award {
  const round = input.uint();
  if (round === 0) throw malformed();
  const winners = readIds(input, Number.POSITIVE_INFINITY);
  return { round, winners, losers: Array.from({ length: input.count(1) }, () => input.uint()) };
}

function readIntent(input: Reader): SeenSums {
  return { actor: parseActorId(input.text()), base: input.uint(), plus: input.bigUint(), minus: input.bigUint() };
}

function readStock(input: Reader): RemovedStock {
  const amount = (): bigint => {
    const read = readAmount(input);
    if (read === null) throw malformed();
    return read;
  };
  const value = amount();
  const shares = Array.from({ length: input.count(6) }, () => ({
    name: { actor: parseActorId(input.text()), seq: input.uint() },
    version: input.uint(),
    amount: amount(),
  }));
  return { value, shares };
}

function malformed(): InputError {
  return new InputError("bad-encoding", "malformed tombstone");
}

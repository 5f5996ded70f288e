import type { Dot, DotKey, DuplicatedValue, OpenRow } from "../../../crdt/index.ts";
import { dotKey, letStand, tanglesIn } from "../../../crdt/index.ts";
import { groupsOf, type Receipt, type ReceiptDuplicate } from "./receipt-fields.ts";

// Cycle detection among duplicate requests that replaced each other at different nodes, so that not all of their values
// vanish.

/** How many receipts of a record are read to find out what replaced what. Higher: on busy records, a replaced value
 *  reappears as a sibling less often; but writers wait while the receipts are read. */
export const RECEIPTS_MAX = 5_000;

/** The entries of one request that have the same digest. */
type Group = readonly ReceiptDuplicate[];

interface Request {
  readonly group: Group;
  readonly duplicate: ReceiptDuplicate;
}

/** Decides which values are visible if one path has several live values whose other duplicates were removed or
 *  replaced. There are two cases. If each value was removed, or replaced by a later write, none is visible. If the
 *  values replaced each other, each at a different node, all are visible, because nobody removed all of them. Receipts
 *  distinguish the cases: a value is superseded if its chain of replacements leads to a removal, to a live value, or to
 *  a cycle that the value isn't part of.
 *  @param receipts the record's receipts; null if there are too many: then all such values are visible, and an operator
 *  sees a conflict */
export function resolveDuplicateCycles(row: OpenRow, receipts: readonly Receipt[] | null): void {
  const tangles = tanglesIn(row);
  const inCycles = new Set(tangles.flat());
  if (inCycles.size === 0) return;
  if (receipts === null) {
    letStand(row, (value) => inCycles.has(value));
    return;
  }
  const removers = new Map<DotKey, Request[]>();
  const all = receipts
    .flatMap(({ duplicates }) => groupsOf(duplicates))
    .flatMap((group) => group.map((duplicate): Request => ({ group, duplicate })));
  for (const request of all)
    for (const dot of request.duplicate.removed) {
      const known = removers.get(dotKey(dot));
      if (known) known.push(request);
      else removers.set(dotKey(dot), [request]);
    }
  const cycleDots = new Set([...inCycles].flatMap(({ dots }) => dots.map(dotKey)));
  const isLive = ({ actor, first, last }: ReceiptDuplicate): boolean => {
    for (let seq = first; seq <= last; seq++) {
      const key = dotKey({ actor, seq });
      if (row.cells.has(key) && !cycleDots.has(key)) return true;
    }
    return false;
  };
  /** The request and all that replaced it, directly or not. Null if that leads to a removal or a live value. */
  const chainOf = (group: Group): ReadonlySet<Group> | null => {
    const chain = new Set([group]);
    for (const link of chain)
      for (const key of link.flatMap(dotsOf).map(dotKey)) {
        if (row.cells.has(key)) continue;
        const by = removers.get(key);
        // A write without an idempotency key is in no cycle: its value is live, or was removed.
        if (!by || by.some(({ duplicate }) => !duplicate.adds || isLive(duplicate))) return null;
        for (const next of by) chain.add(next.group);
      }
    return chain;
  };
  const superseded = new Set<DuplicatedValue>();
  for (const tangle of tangles) {
    const rivals = tangle.flatMap((value) => {
      const group = all.find(({ duplicate }) => isOf(value, duplicate))?.group;
      return group ? { value, group, chain: chainOf(group) } : [];
    });
    for (const { value, group, chain } of rivals)
      if (!chain || rivals.some((rival) => chain.has(rival.group) && !rival.chain?.has(group))) superseded.add(value);
  }
  letStand(row, (value) => inCycles.has(value) && !superseded.has(value));
}

function dotsOf({ actor, first, last }: ReceiptDuplicate): Dot[] {
  return Array.from({ length: last - first + 1 }, (_, i) => ({ actor, seq: first + i }));
}

function isOf({ dots: [dot] }: DuplicatedValue, { actor, first, last }: ReceiptDuplicate): boolean {
  return dot !== undefined && dot.actor === actor && dot.seq >= first && dot.seq <= last;
}

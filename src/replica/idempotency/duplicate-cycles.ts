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
 *  distinguish the cases: a value is superseded if its chain of replacements leads to a removal or to a live value.
 *  @param receipts the record's receipts; null if there are too many: then all such values are visible, and an operator
 *  sees a conflict */
export function resolveDuplicateCycles(row: OpenRow, receipts: readonly Receipt[] | null): void {
  const inCycles = new Set(tanglesIn(row).flat());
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
  const isSuperseded = (group: Group, seen: Set<Group>): boolean => {
    seen.add(group);
    const removed = group.flatMap((duplicate) => dotsOf(duplicate).filter((dot) => !row.cells.has(dotKey(dot))));
    return removed.some((dot) => {
      const by = removers.get(dotKey(dot));
      // A write without an idempotency key is in no cycle: its value is live, or was removed.
      if (!by) return true;
      return by.some(
        ({ group: next, duplicate }) =>
          !duplicate.adds || isLive(duplicate) || (!seen.has(next) && isSuperseded(next, seen)),
      );
    });
  };
  letStand(row, (value) => {
    const request = all.find(({ duplicate }) => isOf(value, duplicate));
    return inCycles.has(value) && (!request || !isSuperseded(request.group, new Set()));
  });
}

function dotsOf({ actor, first, last }: ReceiptDuplicate): Dot[] {
  return Array.from({ length: last - first + 1 }, (_, i) => ({ actor, seq: first + i }));
}

function isOf({ dots: [dot] }: DuplicatedValue, { actor, first, last }: ReceiptDuplicate): boolean {
  return dot !== undefined && dot.actor === actor && dot.seq >= first && dot.seq <= last;
}

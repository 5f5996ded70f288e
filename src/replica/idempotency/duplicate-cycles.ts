import type { CopiedValue, Dot, DotKey, OpenRow } from "../../../crdt/index.ts";
import { dotKey, letStand, tanglesIn } from "../../../crdt/index.ts";
import type { Receipt, TakenCopy } from "./receipts.ts";

// Cycle detection among duplicate requests that replaced each other at different nodes, so that not all of their values vanish.

/** How many receipts of a record are read to find out what replaced what. More: requests of busy records show less often beside what
 *  replaced them; but writers wait while the receipts are read. */
export const RECEIPTS_MAX = 5_000;

interface Request {
  readonly receipt: Receipt;
  readonly copy: TakenCopy;
}

/** Decides which values show if one place has several live values of which other copies were removed or replaced. There are two
 *  possibilities. Each value may have been removed, or replaced by something later: then none shows. Or they replaced each other, each
 *  at another node: then all show, because nobody removed all of them. Receipts tell which is true: a value is over if a way from it
 *  leads to a removal, or to a value that stands.
 *  @param receipts those of the record; null if there are too many: then all such values show, and an operator sees the conflict */
export function resolveDuplicateCycles(row: OpenRow, receipts: readonly Receipt[] | null): void {
  const inCycles = new Set(tanglesIn(row).flat());
  if (inCycles.size === 0) return;
  if (receipts === null) {
    letStand(row, (value) => inCycles.has(value));
    return;
  }
  const removers = new Map<DotKey, Request[]>();
  const all = receipts.flatMap((receipt) => receipt.copies.map((copy): Request => ({ receipt, copy })));
  for (const request of all)
    for (const dot of request.copy.removed) {
      const known = removers.get(dotKey(dot));
      if (known) known.push(request);
      else removers.set(dotKey(dot), [request]);
    }
  const overDots = new Set([...inCycles].flatMap(({ dots }) => dots.map(dotKey)));
  const isLive = ({ actor, first, last }: TakenCopy): boolean => {
    for (let seq = first; seq <= last; seq++) {
      const key = dotKey({ actor, seq });
      if (row.cells.has(key) && !overDots.has(key)) return true;
    }
    return false;
  };
  const isOver = (receipt: Receipt, seen: Set<Receipt>): boolean => {
    seen.add(receipt);
    const gone = receipt.copies.flatMap((copy) => dotsOf(copy).filter((dot) => !row.cells.has(dotKey(dot))));
    return gone.some((dot) => {
      const by = removers.get(dotKey(dot));
      // Who didn't name its request took part in no exchange: something else stands, or was removed.
      if (!by) return true;
      return by.some(
        ({ receipt: next, copy }) => !copy.adds || isLive(copy) || (!seen.has(next) && isOver(next, seen)),
      );
    });
  };
  letStand(row, (value) => {
    const request = all.find(({ copy }) => isOf(value, copy));
    return inCycles.has(value) && (!request || !isOver(request.receipt, new Set()));
  });
}

function dotsOf({ actor, first, last }: TakenCopy): Dot[] {
  return Array.from({ length: last - first + 1 }, (_, i) => ({ actor, seq: first + i }));
}

function isOf({ dots: [dot] }: CopiedValue, { actor, first, last }: TakenCopy): boolean {
  return dot !== undefined && dot.actor === actor && dot.seq >= first && dot.seq <= last;
}

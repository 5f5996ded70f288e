import type { Unheard } from "../counter.ts";
import type { Side } from "./escrow-share.ts";
import { collected, free, giving, greater, isNamed, type Share, smaller, stillWaiting } from "./escrow-state.ts";

// Debts of shares: how a delivery is sold once although its duplicate appears after the sale.
//
// Rights from a request with an idempotency key wait until all owners have received the request, because no node
// accepts it again then. But a node whose disk is rolled back forgets the request, and may accept a retry. If the new
// duplicate is the one that counts (duplicate-shares.ts), the share that has spent the first one is left with a *debt*:
// it has less than nothing. Which duplicate counts can't depend on the sales, because all nodes and releases must agree
// on it in any order of arrival.
//
// Instead, the new duplicate's rights pay the debt when they stop waiting, by an ordinary transfer. By then the debtor
// knows of the duplicate and has stopped spending, and its sales have arrived at the payer. For example:
//
//   B accepts a delivery of 5, and sells it       B: 0
//   A is rolled back, and accepts the retry       B: 0     A: 5, waiting
//   they sync, and A's duplicate counts           B: -5    A: 5, waiting
//   A's next write gives 5 to B                   B: 0     A: 0
//
// A pays in whichever write comes first. If no client writes, that is a round of merging (escrow-merge.ts). One gap
// remains: if B is then rolled back, too, it forgets the duplicate, and can spend what it had left of the delivery.

/** Returns the share after its rights that no longer wait have paid the debts for its duplicates. Null if it pays nothing.
 *  @param share one of `shares`, with all waiting rights that it stores */
export function afterPayingDebts(share: Share, shares: readonly Share[], unheard: Unheard): Share | null {
  if (share.waiting.length === 0) return null;
  const isDebtor = (other: Share): boolean =>
    other !== share && other.id === share.id && other.uncounted.countedIn.some((name) => isNamed(name)(share));
  const released = stillWaiting(share, unheard);
  let payer = released;
  for (const debtor of shares.filter(isDebtor)) {
    // Rights that still wait don't cover a debt, because they may turn out to be duplicates, too.
    const held = free(collected(stillWaiting(debtor, unheard), shares));
    const due = (side: Side): bigint => {
      const left = (free(payer)[side] ?? 0n) - (free(share)[side] ?? 0n);
      return greater(smaller(left, -(held[side] ?? 0n)), 0n);
    };
    const rights = { down: due("down"), up: due("up") };
    if (debtor.name && rights.down + rights.up > 0n) payer = giving(payer, debtor.name, rights);
  }
  return payer === released ? null : payer;
}

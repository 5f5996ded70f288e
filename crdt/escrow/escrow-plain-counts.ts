import { isOfCounter } from "../content.ts";
import { counter } from "../counter.ts";
import { samePath } from "../path.ts";
import { type Cell, findCells, hasKind, type Row } from "../row.ts";
import { counting, isDeleted, sharesIn } from "./escrow-state.ts";

// Plain counts: how a counter with bounds includes the increments and decrements of nodes that didn't have it yet.
//
// Such a node creates a counter without bounds at the same path. If the sum of that counter leads towards a bound, it
// has used up stock that no share has paid for. Two rules then apply, and neither changes what is stored:
//
// 1. Readers see one counter, whose value includes the sum.
// 2. The sum is *reserved*: a node sells only if its own shares still hold that much afterwards. Transfers are free, so
//    one node can collect all shares and sell all that is left.
//
// For example, A and B hold 5 each, and C has decremented by 3. All read 7. A can sell 2 by itself, and 7 with B's share.
//
// Invariant: sales at nodes that have the plain counts leave the reserved amount unsold. Take a sale that no other sale
// follows. Its node held the reserved amount afterwards, and only a later sale could have spent that.
//
// A sum that leads to a side without a bound is in no share, so nobody could sell it. It stays a clash of two types.

/** The sum of the plain counts that belong to a counter with bounds. Null if none belong to it.
 *  @param cells of one path, as readers see them */
export function plainSumIn(cells: readonly Cell[]): bigint | null {
  const plain = cells.filter(({ content }) => isOfCounter(content));
  if (plain.length === 0) return null;
  const shares = sharesIn(cells).map(counting);
  if (isDeleted(shares)) return null;
  const sum = counter.show(plain);
  return sum === 0n || shares.every(({ down, up }) => (sum < 0n ? down : up) !== null) ? sum : null;
}

const PLAIN_KINDS = ["counter", "past", "ranges", "reset"] as const;

/** A quick check, which may be true for a row whose plain counts belong to no counter with bounds. */
export function mayHavePlainCounts(row: Row): boolean {
  return hasKind(row, "share") && PLAIN_KINDS.some((kind) => hasKind(row, kind));
}

/** The sum of the plain counts that belong to the counter with bounds at this path; 0 if there are none.
 *  @param shown a row as readers see it */
export function plainSumAt(shown: Row, path: readonly string[]): bigint {
  if (!mayHavePlainCounts(shown)) return 0n;
  return plainSumIn(findCells(shown, "share", ...PLAIN_KINDS).filter((cell) => samePath(cell.path, path))) ?? 0n;
}

/** The cells of the plain counts that belong to counters with bounds.
 *  @param all as readers see them */
export function plainCountsAmong(all: readonly Cell[]): readonly Cell[] {
  if (!all.some(({ content }) => content.kind === "share") || !all.some(({ content }) => isOfCounter(content)))
    return [];
  const byPath = new Map<string, Cell[]>();
  for (const cell of all) {
    const at = JSON.stringify(cell.path);
    if (!byPath.get(at)?.push(cell)) byPath.set(at, [cell]);
  }
  return [...byPath.values()].flatMap((cells) =>
    plainSumIn(cells) === null ? [] : cells.filter(({ content }) => isOfCounter(content)),
  );
}

import { type Cell, cellsMetBy, type Dot, hasKind, type Row, replacingOps, runsOf } from "../../../crdt/index.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { type ClientWrite, hasSeen } from "../types/records.ts";
import { mayRemoveCounts } from "./abridged-context.ts";

// Refuses a delete or reset that would leave counts which its writer saw, because nothing names them.
//
// A feed token has no counts, and neither has a context from below feature level 5. Both still show how far their
// reader had got in each run. If a sum began before that point and has another dot now, the reader saw a part of it,
// and the node can't tell which. For example, with a token that covers A:1 to A:7:
//
//   the sum began at A:5, and is at A:7     it was seen, and is removed
//   the sum began at A:8                    it was not seen, and stays
//   the sum began at A:5, and is at A:8     the write is refused

/** Throws ProblemError `seen-lost` for a feed token, and `bad-context` for a context.
 *  @param shown returns the row as readers see it now */
export function mustNotLeaveSeenCounts({ seen, ops }: ClientWrite, stored: Row, shown: () => Row): void {
  if (seen === "blind" || !seen.unnamed || !(hasKind(stored, "counter") || hasKind(stored, "past"))) return;
  const { source, dots, sums = [], hasMoved } = seen.unnamed;
  const isSeen = hasSeen(seen);
  const wasReached = (first: Dot): boolean =>
    ("vector" in seen && seen.vector.covers(first)) ||
    sums.some(({ actor, seq }) => actor === first.actor && seq === first.seq) ||
    dots.some(({ actor, seq }) => actor === first.actor && seq >= first.seq);
  // A move puts all sums into `past` cells, and a feed token of the old home doesn't show which of them it covers.
  const holdsSeenCounts = (cell: Cell): boolean =>
    hasMoved && source === "feed" && cell.content.kind === "past"
      ? firstDotsOf(cell).length > 0
      : firstDotsOf(cell).some(wasReached);
  const removals = replacingOps(ops).filter(mayRemoveCounts);
  if (removals.length === 0) return;
  const row = shown();
  const met = removals.flatMap((op) => cellsMetBy(op, row));
  if (!met.some((cell) => !isSeen(cell.dot) && holdsSeenCounts(cell))) return;
  const why = "a counter in this record has changed or moved since you saw it";
  const advice = "so nothing was written: read the record, and send its Starling-Context";
  throw source === "feed"
    ? new ProblemError("seen-lost", `${why}, and a feed token has no counts, ${advice} instead`, { status: 409 })
    : new ProblemError("bad-context", `${why}, and this context has no counts, ${advice}`);
}

/** The dots at which the sums of a cell began. Leaves out the sums that a reset has cancelled entirely. */
function firstDotsOf(cell: Cell): Dot[] {
  return runsOf([cell], null)
    .filter(({ plus, minus, cancelled }) => plus > cancelled.plus || minus > cancelled.minus)
    .map(({ actor, base }) => ({ actor, seq: base }));
}

import {
  type Cell,
  cellsMetBy,
  type Dot,
  dotKey,
  type Op,
  type Row,
  removesAllBelow,
  replacingOps,
  type VersionVector,
} from "../../../crdt/index.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { type ClientWrite, hasSeen } from "../types/records.ts";
import { MissingWrites } from "./causal-wait.ts";
import { earlierCounts } from "./earlier-sums.ts";

// Keeps a write exact although its context had no room for all that its writer saw.
//
// A full context lists dots, and names the counts behind them. An abridged one has a digest for some counts, no counts
// at all, or only a vector. If the row doesn't supply what is missing, the write can remove only the cells that are
// here under the dots that its writer saw. That is exact unless one of two things has happened:
//
// - A cell that the writer saw has not arrived. The write waits for it briefly, and is then refused.
// - A counter has changed. If a reader saw 210 under the dot A:7, and A then adds 1, the sum of 211 has the dot A:8.
//   The delete can't tell which part of it was seen, and is refused.
//
// Invariant: a write with a context removes all that its writer saw and nothing else, or it changes nothing.

type Context = Exclude<ClientWrite["seen"], "blind">;

export interface RowHere {
  /** Returns the row as readers see it now. */
  readonly shown: () => Row;
  readonly partition: number;
  /** The entries of the partition that this node has. */
  readonly here: VersionVector;
}

/** Returns the write with the names that its context has abridged, if the row has them. Throws MissingWrites or ProblemError
 *  `bad-context` if the write can't be exact without them. */
export function completed(request: ClientWrite, row: RowHere): ClientWrite {
  const { seen } = request;
  if (seen === "blind" || !("abridged" in seen && seen.abridged)) return request;
  const { compact } = seen.abridged;
  const earlier = compact && earlierCounts(row.shown(), compact.latest.ranges, compact.digest);
  if (compact && earlier)
    return {
      ...request,
      seen: { ...seen, names: { ...compact.latest, ranges: [...compact.latest.ranges, ...earlier] } },
    };
  mustBeExact(replacingOps(request.ops), seen, row);
  return request;
}

function mustBeExact(ops: readonly Op[], seen: Context, { shown, partition, here }: RowHere): void {
  const ofCounters = ops.filter(mayRemoveCounts);
  // An entry can list the dot of an absent value, and so remove it when it arrives. But a vector lists no dots.
  if (("vector" in seen ? ops : ofCounters).length === 0) return;
  const dots = "vector" in seen ? seen.vector.entries().map(([actor, seq]) => ({ actor, seq })) : seen.dots;
  const absent = dots.filter((dot) => !here.covers(dot));
  if (absent.length > 0) throw new MissingWrites(partition, absent);
  if (ofCounters.length === 0) return;
  const row = shown();
  const mayBeGone = "vector" in seen ? dots : dots.filter((dot) => !row.cells.has(dotKey(dot)));
  const isSeen = hasSeen(seen);
  const unseen = ofCounters.flatMap((op) => cellsMetBy(op, row)).filter(({ dot }) => !isSeen(dot));
  if (unseen.some((cell) => mayContinue(cell, mayBeGone)))
    throw new ProblemError(
      "bad-context",
      "a counter in this record has changed since your read, and Starling-Context had no room for its counts, so nothing was written: read the record again, and send the new context",
    );
}

export function mayRemoveCounts(op: Op): boolean {
  return ("slot" in op && op.slot.op === "reset") || removesAllBelow(op);
}

/** True if the cell may hold counts that were under one of these dots, or under an earlier dot of the same run. */
function mayContinue({ dot, content }: Cell, dots: readonly Dot[]): boolean {
  if (content.kind !== "counter") return (content.kind === "past" || content.kind === "share") && dots.length > 0;
  // A sum with the base 0 begins at its own dot.
  return content.base > 0 && dots.some(({ actor, seq }) => actor === dot.actor && seq >= content.base);
}

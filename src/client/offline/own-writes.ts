// Read-your-writes across a cut. A node on the other side tells records without the edits that the first node has confirmed.

import type { Op } from "../op.ts";
import { undoes } from "../places.ts";
import type { Typed } from "../typed-values.ts";
import { appliedIfFits } from "./apply.ts";
import type { BatchDot, Dot, DotRange, OwnOp, Told } from "./device.ts";

/** Returns the dot of the batch that has the edit with this number. */
export function dotOf(n: number, dots: readonly BatchDot[]): BatchDot | undefined {
  const [dot] = dots.filter((one) => one.n >= n).sort((a, b) => a.n - b.n);
  return unlessRepeated(dot, dots);
}

/** A batch whose answer was lost is sent again. If another node has taken it, too, a record may have its effect without its first dot. */
export function withoutRepeated(own: readonly OwnOp[], dots: readonly BatchDot[]): OwnOp[] {
  return own.map((one) => ({ ...one, dot: unlessRepeated(one.dot, dots) }));
}

function unlessRepeated(dot: BatchDot | undefined, dots: readonly BatchDot[]): BatchDot | undefined {
  return dots.some(({ n, writer }) => n === dot?.n && writer !== dot.writer) ? undefined : dot;
}

export function isAmong(ranges: readonly DotRange[] | undefined, dot: Dot | undefined): unknown {
  return ranges?.some(({ writer, from, to }) => writer === dot?.writer && from < dot.seq && dot.seq <= to);
}

/** Returns the confirmed operations of this device that the record lacks, and the later ones that these would undo. */
function lackedOps({ lacks, own }: Partial<Told> = {}): Op[] {
  const ops: Op[] = [];
  for (const { op, dot } of (lacks && own) ?? []) {
    if (isAmong(lacks, dot) || ops.some((earlier) => undoes(earlier, op))) ops.push(op);
  }
  return ops;
}

export function withLackedOps(told: Told | undefined): Typed | undefined {
  // The other side may have written another type there, which will be a conflict.
  return lackedOps(told).reduce(appliedIfFits, told?.type ? (told as Typed) : undefined);
}

/** True if the record exists at its node, or by this device's edits that the node lacks. */
export function exists(told: Told): boolean {
  return Boolean(told.type ?? withLackedOps(told));
}

/** True if these operations would remove or replace what the record lacks. */
export function undoesLacked(told: Told | undefined, ops: readonly Op[]): boolean {
  return lackedOps(told).some((lacked) => ops.some((op) => undoes(op, lacked)));
}

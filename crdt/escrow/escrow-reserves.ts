import { samePath } from "../path.ts";
import type { Row } from "../row.ts";
import type { SlotOp } from "../types.ts";
import { mayHavePlainCounts, plainSumAt } from "./escrow-plain-counts.ts";

// Rule 2 of escrow-plain-counts.ts, for the operations of a request.

type AnyOp = { readonly path: readonly string[]; readonly slot?: SlotOp };

/** Tells each increment of a counter with bounds what is reserved on its side. */
export function withReserves<T extends AnyOp>(stored: Row, shown: () => Row, ops: readonly T[]): readonly T[] {
  if (!ops.some((op) => op.slot?.op === "increment") || !mayHavePlainCounts(stored)) return ops;
  const row = shown();
  const recreated = ops.flatMap((op) => (op.slot?.op === "bound" ? [op.path] : []));
  return ops.map((op) => {
    if (op.slot?.op !== "increment" || recreated.some((path) => samePath(path, op.path))) return op;
    const sum = plainSumAt(row, op.path);
    return sum * op.slot.by > 0n ? { ...op, slot: { ...op.slot, reserved: sum < 0n ? -sum : sum } } : op;
  });
}

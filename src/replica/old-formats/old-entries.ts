import type { Add, BackOp, Op, Row, Sums } from "../../../crdt/index.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { ReceiptCount } from "../idempotency/receipt-fields.ts";

// A receipt records what its request added to each counter. Entries that were written below feature level 3 don't say
// that (they have no `alike`), so it is derived here.

/** What an entry added to a counter, computed from the previous sums. Null if those are gone. */
export function addedSince(
  before: Row,
  actor: ActorId,
  { path, content }: Add & { readonly content: Sums },
): Sums | null {
  const base = "base" in content ? content.base : 0;
  if (base === 0) return { plus: content.plus, minus: content.minus };
  const at = JSON.stringify(path);
  for (const { dot, path: place, content: last } of before.cells.values())
    if (
      last.kind === "counter" &&
      dot.actor === actor &&
      JSON.stringify(place) === at &&
      (last.base || dot.seq) === base
    )
      return { plus: content.plus - last.plus, minus: content.minus - last.minus };
  return null;
}

/** What a request that changed a bounded counter added, as its operations say. Compensation subtracts these amounts. */
export function owedIn(ops: readonly (Op | BackOp)[]): ReceiptCount[] {
  return ops.flatMap((op): ReceiptCount[] => {
    if (!("slot" in op) || (op.slot.op !== "increment" && op.slot.op !== "bound")) return [];
    const by = op.slot.op === "increment" ? op.slot.by : op.slot.value;
    const added = by < 0n ? { plus: 0n, minus: -by } : { plus: by, minus: 0n };
    return [{ path: op.path, base: 0, plus: 0n, minus: 0n, added }];
  });
}

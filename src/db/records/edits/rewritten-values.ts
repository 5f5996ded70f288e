import type { Cell, Op } from "../../../../crdt/index.ts";
import type { Policy } from "../../../core/conflicts/policy.ts";
import { type Known, outlives } from "../../../core/conflicts/settled.ts";
import { RESTORED } from "../../../kernel/restore-reason.ts";

// Pure: detects values that a restore or a policy rewrote under a new dot. An offline writer's removal or TTL would miss such values.

/** `restored`: a restore of the bucket rewrote the value. `settled`: a conflict policy rewrote it. */
export type Rewrite = "restored" | "settled";

export function isRestored({ stamp }: Cell): boolean {
  return stamp.reason?.startsWith(RESTORED) ?? false;
}

/** Why the operation would leave the value of this unseen cell, although its writer may have seen that value. */
export function rewriteOf(cell: Cell, op: Op, known: Known, policy: Policy): Rewrite | null {
  if (isRestored(cell)) return "restored";
  return outlives(cell, op, known, policy) ? "settled" : null;
}

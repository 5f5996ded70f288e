import type { Cell, Op } from "../../../crdt/index.ts";
import type { Policy } from "../../core/conflicts/policy.ts";
import { type Known, outlives } from "../../core/conflicts/settled.ts";
import { RESTORED } from "../../core/kernel/restore-reason.ts";

// Pure: a restore or a policy writes a value anew, under a dot that no offline writer has seen. That writer's removal or TTL misses it.

/** `restored`: a restore of the bucket has written the value anew. `settled`: a policy has. */
export type Rewrite = "restored" | "settled";

export function isRestored({ stamp }: Cell): boolean {
  return stamp.reason?.startsWith(RESTORED) ?? false;
}

/** Why the operation would leave the value of this unseen cell, although its writer may have seen that value. */
export function rewriteOf(cell: Cell, op: Op, known: Known, policy: Policy): Rewrite | null {
  if (isRestored(cell)) return "restored";
  return outlives(cell, op, known, policy) ? "settled" : null;
}

import type { Cell, Dot, Op } from "../../../crdt/index.ts";
import { compareDots, tickHlc } from "../../../crdt/index.ts";
import { equalBytes } from "../kernel/bytes.ts";
import { originOf } from "./orderings.ts";
import type { Policy } from "./policy.ts";
import { showRegister } from "./resolution-rules.ts";

// Recognizes a device's superseded value that automatic resolution has written again. A region delivers only the last of its values, but
// a device's queue may take several batches. Between two of them, a policy may settle a conflict with a value that the device has long
// replaced. The settled value has a new dot, so the next batch can't remove it.

/** The author of a write with which a policy settles a conflict is this, followed by the policy's name. */
export const POLICY_AUTHOR = "policy ";

export function isSettled({ stamp, content }: Cell): boolean {
  return content.kind === "register" && stamp.author.startsWith(POLICY_AUTHOR);
}

/** True if a policy has kept one of the writer's earlier values in this cell, and that value would still show after the operation.
 *  @param gone the writer's own values that the record no longer has */
export function outlives(cell: Cell, op: Op, gone: readonly Dot[], policy: Policy): boolean {
  if (!isSettled(cell)) return false;
  const origin = originOf(cell);
  const isMerged = policy.name === "union" || policy.name === "json-merge";
  if (!gone.some((dot) => isMerged || compareDots(dot, origin.dot) === 0)) return false;
  if (!("slot" in op) || op.slot.op !== "assign") return true;
  // The traces of both values say which fields the writer has changed since.
  if (policy.name === "json-merge") return false;
  const { contentType, bytes } = op.slot;
  const later = { ...origin, hlc: tickHlc(origin.hlc, 0) };
  const next: Cell = { ...cell, content: { kind: "register", contentType, bytes, origin: later } };
  return !equalBytes(showRegister([cell, next], policy).bytes, bytes);
}

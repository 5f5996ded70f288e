import type { Cell, Dot, Op } from "../../../crdt/index.ts";
import { tickHlc } from "../../../crdt/index.ts";
import { equalBytes } from "../../kernel/bytes.ts";
import { originOf } from "./orderings.ts";
import { type Policy, policyAt } from "./policy.ts";
import { showRegister } from "./resolution-rules.ts";

// Recognizes a value that a device has replaced or removed, and that automatic resolution has written again. A policy may resolve a
// conflict while the device is offline, or between two of its batches. The resolved value has a new dot, so the device's edit misses it.

/** The author of an automatic resolution is this prefix, followed by the names of the policies that it applied. */
export const POLICY_AUTHOR = "policy ";

export function isSettled({ stamp, content }: Cell): boolean {
  return content.kind === "register" && stamp.author.startsWith(POLICY_AUTHOR);
}

export interface Known {
  readonly isSeen: (dot: Dot) => boolean;
  /** True if the record no longer has one of the writer's own values. */
  readonly hasLostOwn: boolean;
}

/** True if a policy has kept a value that the writer saw in this cell, and that value would still win after the operation. */
export function outlives(cell: Cell, op: Op, { isSeen, hasLostOwn }: Known, ofRecord: Policy): boolean {
  if (!isSettled(cell)) return false;
  const policy = policyAt(ofRecord, cell.path);
  const origin = originOf(cell);
  const isMerged = policy.name === "union" || policy.name === "json-merge";
  if (!isSeen(origin.dot) && !(isMerged && hasLostOwn)) return false;
  if (!("slot" in op) || op.slot.op !== "assign") return true;
  // The traces of both values say which fields the writer has changed since.
  if (policy.name === "json-merge") return false;
  const { contentType, bytes } = op.slot;
  const later = { ...origin, hlc: tickHlc(origin.hlc, 0) };
  const next: Cell = { ...cell, content: { kind: "register", contentType, bytes, origin: later } };
  return !equalBytes(showRegister([cell, next], policy).bytes, bytes);
}

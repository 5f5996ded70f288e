import { equalBytes } from "../src/kernel/bytes.ts";
import { samePath, startsWith } from "./path.ts";
import type { Cell } from "./row.ts";
import type { BackOp, Op } from "./write.ts";

// Which values a request's operations would remove if its writer had seen them.

const ONLY_REMOVES: ReadonlySet<string> = new Set(["remove", "clear", "disable", "reset"]);

/** True if the operation adds no value, and so can't conflict with a value that it didn't see. */
export function onlyRemoves(op: Op | BackOp): boolean {
  return "removeAll" in op || ("slot" in op && ONLY_REMOVES.has(op.slot.op));
}

/** The operations that remove or replace values. */
export function removalsOf(ops: readonly (Op | BackOp)[]): Op[] {
  return ops.filter((op): op is Op => onlyRemoves(op) || ("slot" in op && op.slot.op === "assign"));
}

/** True if one of `removalsOf` acts on this cell. */
export function meets(op: Op, { path, content }: Cell): boolean {
  if ("removeAll" in op || (op.slot.op === "assign" && op.path.length === 0)) return startsWith(path, op.path);
  if (!samePath(path, op.path)) return false;
  if (op.slot.op !== "remove") return true;
  return content.kind === "element" && op.slot.elements.some((element) => equalBytes(element, content.element));
}

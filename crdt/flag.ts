import type { CrdtType } from "./contract.ts";

// The enable-wins flag: an observed-remove set with one possible element.

export interface FlagOp {
  readonly op: "enable" | "disable";
}

/** A flag where enabling wins: a disable removes only the enables that it saw. A flag without dots is off, and its key
 *  is absent. */
export const flag: CrdtType<FlagOp, boolean> = {
  name: "flag",
  plan: (op, slot) => ({ adds: op.op === "enable" ? [{ kind: "flag" }] : [], removes: slot.seen }),
  show: (cells) => cells.length > 0,
};

import { assertNever, InputError } from "../src/kernel/assert.ts";
import type { Plan, SlotView } from "./contract.ts";
import { type CounterOp, counter } from "./counter.ts";
import { document, type EditOp } from "./document.ts";
import { type BoundedOp, bounded, NoBounds } from "./escrow/escrow-counter.ts";
import { type FlagOp, flag } from "./flag.ts";
import { type AssignOp, register } from "./register.ts";
import { type SetOp, set } from "./set.ts";
import type { SlotType } from "./type-names.ts";

// The CRDT types that a slot can hold, and the dispatch of operations to them.

export { bounded, counter, document, flag, register, set };

export type SlotOp = AssignOp | CounterOp | BoundedOp | FlagOp | SetOp | EditOp;

/** True for operations that add values, which a bucket's type or quota may forbid. All other operations remove values,
 *  or are used by nodes to manage the shares of counters with bounds. */
export const BRINGS_VALUES: Readonly<Record<SlotOp["op"], boolean>> = {
  assign: true,
  increment: true,
  reset: false,
  bound: true,
  unbound: false,
  release: false,
  end: false,
  hold: false,
  give: false,
  merge: false,
  open: false,
  inherit: false,
  enable: true,
  disable: false,
  add: true,
  remove: false,
  clear: false,
  edit: true,
};

/** What an operation does to a slot of a type. */
export function planSlot(op: SlotOp, type: SlotType, slot: SlotView): Plan {
  switch (op.op) {
    case "assign":
      return register.plan(op, slot);
    case "increment":
      if (type === "bounded") return bounded.plan(op, slot);
      if (op.needsBounds) throw new NoBounds(slot.path);
      return counter.plan(op, slot);
    case "reset":
      if (type === "bounded")
        throw new InputError("wrong-type", "a counter with bounds has no reset: decrement it, or delete it first");
      return counter.plan(op, slot);
    case "bound":
    case "unbound":
    case "release":
    case "end":
    case "hold":
    case "give":
    case "merge":
    case "open":
    case "inherit":
      return bounded.plan(op, slot);
    case "enable":
    case "disable":
      return flag.plan(op, slot);
    case "add":
    case "remove":
    case "clear":
      return set.plan(op, slot);
    case "edit":
      return document.plan(op, slot);
    default:
      return assertNever(op);
  }
}

export function slotTypeOfOp(op: SlotOp): SlotType {
  switch (op.op) {
    case "assign":
      return "register";
    case "increment":
    case "reset":
      return "counter";
    case "bound":
    case "unbound":
    case "release":
    case "end":
    case "hold":
    case "give":
    case "merge":
    case "open":
    case "inherit":
      return "bounded";
    case "enable":
    case "disable":
      return "flag";
    case "add":
    case "remove":
    case "clear":
      return "set";
    case "edit":
      return "document";
    default:
      return assertNever(op);
  }
}

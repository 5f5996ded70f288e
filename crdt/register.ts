import { assert } from "../src/kernel/assert.ts";
import { compareBytes, compareText, equalBytes } from "../src/kernel/bytes.ts";
import type { Origin, RegisterContent } from "./content.ts";
import type { CrdtType } from "./contract.ts";
import type { Cell } from "./row.ts";

// The multi-value register, which keeps concurrent writes as siblings (I4).

export interface AssignOp {
  readonly op: "assign";
  readonly contentType: string;
  readonly bytes: Uint8Array;
  readonly origin?: Origin;
  /** The id of a value that a policy writes again. */
  readonly id?: number;
}

/** One value of a register, with every cell that holds it: equal siblings are no conflict. */
export interface Sibling {
  readonly contentType: string;
  readonly bytes: Uint8Array;
  readonly cells: readonly Cell[];
}

/** A multi-value register: a write adds one dot and removes those it saw. Shows its different values, in byte order. */
export const register: CrdtType<AssignOp, readonly Sibling[]> = {
  name: "register",
  plan: (op, slot) => ({
    adds: [assigned(op)],
    removes: slot.seen,
  }),
  show: (cells) => {
    const siblings: { contentType: string; bytes: Uint8Array; cells: Cell[] }[] = [];
    for (const cell of cells) {
      const { contentType, bytes } = registerContent(cell);
      const same = siblings.find((s) => s.contentType === contentType && equalBytes(s.bytes, bytes));
      if (same) same.cells.push(cell);
      else siblings.push({ contentType, bytes, cells: [cell] });
    }
    return siblings.sort((a, b) => compareText(a.contentType, b.contentType) || compareBytes(a.bytes, b.bytes));
  },
};

/** The value that an assignment adds. */
export function assigned({ contentType, bytes, origin, id }: AssignOp): RegisterContent {
  if (id !== undefined) return { kind: "register", contentType, bytes, ...(origin && { origin }), id };
  return origin ? { kind: "register", contentType, bytes, origin } : { kind: "register", contentType, bytes };
}

function registerContent(cell: Cell): RegisterContent {
  assert(cell.content.kind === "register", "a register slot holds registers only");
  return cell.content;
}

import type { Cell, Row, SlotType } from "../../../crdt/index.ts";
import { register } from "../../../crdt/index.ts";
import { LWW, type Policy } from "./policy.ts";
import { cellsOf, fieldsOf, nameOfType, placeOf, typeAt, winnerAt } from "./projection.ts";
import { policyOver, showRegister } from "./resolution-rules.ts";

// Explains why each value of a row wins or loses, for users who inspect a conflict.

/** One live dot of a row, and whether its value is visible under the policy. */
export interface ExplainedCell {
  readonly cell: Cell;
  readonly type: SlotType;
  readonly isShown: boolean;
  /** Why the value is visible: it is the `only` value at its path; it is the `latest` or equals the latest (under `lww`); another policy
   *  has `chosen` it; it is `merged` with others; or it is returned `beside` all its siblings.
   *  Why it is hidden: the winner is later (`older`), has a trustworthy clock while this value doesn't (`clock-suspect`), is preferred by
   *  the policy (`passed-over`), or has another type or library (`other-type`). */
  readonly why:
    | "only"
    | "latest"
    | "chosen"
    | "merged"
    | "beside"
    | "older"
    | "clock-suspect"
    | "passed-over"
    | "other-type";
}

/** Explains all live dots of a row, sorted by path. */
export function explainRow(row: Row, policy: Policy = LWW): ExplainedCell[] {
  const cells = cellsOf(row);
  return cells.length === 0 ? [] : explainAt(cells, 0, true, policy);
}

function explainAt(cells: readonly Cell[], depth: number, isVisible: boolean, policy: Policy): ExplainedCell[] {
  const { slots } = placeOf(cells, depth);
  const shownType = typeAt(winnerAt(cells, depth, policy), depth);
  return [...slots].flatMap(([placeType, inside]) => {
    const isSlotVisible = isVisible && placeType === shownType;
    const type = nameOfType(placeType);
    if (type === "map")
      return fieldsOf(inside, depth).flatMap(([, below]) => explainAt(below, depth + 1, isSlotVisible, policy));
    if (placeType !== shownType)
      return inside.map((cell) => ({ cell, type, isShown: false, why: "other-type" as const }));
    return explainSlot(type, inside, isSlotVisible, policyOver(inside, policy));
  });
}

function explainSlot(type: SlotType, cells: readonly Cell[], isVisible: boolean, policy: Policy): ExplainedCell[] {
  const all = (why: ExplainedCell["why"]): ExplainedCell[] =>
    cells.map((cell) => ({ cell, type, isShown: isVisible, why }));
  if (cells.length === 1) return all("only");
  if (type !== "register") return all("merged");
  if (policy.name === "siblings") return all("beside");
  const { cell: winner } = showRegister(cells, policy);
  if (winner === null) return all("merged");
  const same = register.show(cells).find((sibling) => sibling.cells.includes(winner))?.cells ?? [];
  return cells.map((cell) => {
    const isSame = same.includes(cell);
    const why = policy.name === "lww" ? whyByTime(cell, isSame, winner) : isSame ? "chosen" : "passed-over";
    return { cell, type, isShown: isVisible && isSame, why };
  });
}

function whyByTime(cell: Cell, isSame: boolean, winner: Cell): ExplainedCell["why"] {
  if (isSame) return "latest";
  return cell.stamp.suspect && !winner.stamp.suspect ? "clock-suspect" : "older";
}

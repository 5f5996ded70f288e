import type { BackOp, Cell, Row } from "../../../crdt/index.ts";
import { dotKey, isOfCounter, samePath, type TombstoneCell } from "../../../crdt/index.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { bringBack } from "./undo.ts";

// The conflict between a delete and the remainder that concurrent edits have left (crdt/remainder.ts). The delete takes
// part as a value of its own, JSON's null, so that the conflict is listed, shown and resolved like any other.

const NULL = { kind: "register", contentType: "application/json", bytes: utf8("null") } as const;

/** True for the value that stands for a delete. It is never stored. */
export function isDelete(cell: Cell): boolean {
  return "isDelete" in cell;
}

/** Returns the row with a value for each of these deletes. The same object if there are none. */
export function withDeletes(values: Row, deletes: readonly TombstoneCell[]): Row {
  if (deletes.length === 0 || values.cells.size === 0) return values;
  const cells = new Map(values.cells);
  for (const { dot, stamp } of deletes) {
    const cell: Cell & { isDelete: true } = { dot, path: [], content: NULL, stamp, isDelete: true };
    cells.set(dotKey(dot), cell);
  }
  return { cells, stubs: values.stubs };
}

/** The operations that complete a remainder to the whole record.
 *  @param earlier the values that a node had when the delete arrived there */
export function restoringOps(remainder: readonly Cell[], earlier: readonly Cell[]): BackOp[] {
  const live = new Set(remainder.map(({ dot }) => dotKey(dot)));
  const isReplaced = ({ path, content }: Cell): boolean =>
    content.kind === "register" && remainder.some((cell) => samePath(cell.path, path));
  // The delete has cancelled a part of each sum that an edit has continued.
  return bringBack(
    earlier.filter((cell) => isOfCounter(cell.content) || !(live.has(dotKey(cell.dot)) || isReplaced(cell))),
  );
}

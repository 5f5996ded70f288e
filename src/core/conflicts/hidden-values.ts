import { type Cell, type DotKey, dotKey, filterRow, type Row, register } from "../../../crdt/index.ts";
import { type Conflict, conflictsOf } from "./conflict.ts";
import { latest } from "./orderings.ts";
import { isLeftToUsers, type Policy } from "./policy.ts";
import { placeOf, typeAt } from "./projection.ts";
import { mergesAll, showRegister } from "./resolution-rules.ts";

// The concurrent values that a plain read doesn't show. A write that is based on such a read leaves them in the record,
// because its author hasn't seen them (I18).

/** The dots of the conflict's values that are no part of its winner. */
export function hiddenIn({ path, cells, shown }: Conflict, policy: Policy): DotKey[] {
  const type = shown ? typeAt(shown, path.length) : "register";
  const ofType = placeOf(cells, path.length).slots.get(type) ?? [];
  const visible = new Set(type === "register" ? visibleRegisters(ofType, policy) : ofType);
  return cells.filter((cell) => !visible.has(cell)).map(({ dot }) => dotKey(dot));
}

function visibleRegisters(cells: readonly Cell[], policy: Policy): readonly Cell[] {
  if (mergesAll(cells, policy)) return cells;
  // In the fields in which a merge had to choose, it shows the latest value.
  const chosen = showRegister(cells, policy).cell ?? latest(cells);
  return register.show(cells).find((sibling) => sibling.cells.includes(chosen))?.cells ?? [];
}

/** True if a plain read returns all concurrent values of the record, because one of its conflicts has no winner. */
export function showsAllValues(conflicts: readonly Conflict[], policy: Policy): boolean {
  return conflicts.some((conflict) => isLeftToUsers(policy, conflict));
}

/** The row without the values that a plain read doesn't show. The same object if there are none. */
export function asReadPlainly(
  row: Row,
  policy: Policy,
  conflicts: readonly Conflict[] = conflictsOf(row, policy),
): Row {
  if (conflicts.length === 0 || showsAllValues(conflicts, policy)) return row;
  const hidden = new Set(conflicts.flatMap((conflict) => hiddenIn(conflict, policy)));
  return hidden.size === 0 ? row : filterRow(row, ({ dot }) => !hidden.has(dotKey(dot)));
}

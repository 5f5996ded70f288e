import { type Cell, incarnationsOf } from "../../../crdt/index.ts";
import type { Conflict } from "../../core/conflicts/conflict.ts";
import { latest, originOf } from "../../core/conflicts/orderings.ts";
import type { Policy } from "../../core/conflicts/policy.ts";
import { cellsOf, placeOf, projectSlot, type Shown } from "../../core/conflicts/projection.ts";
import { UNDOES } from "../../core/conflicts/undo.ts";
import type { RowKey } from "../../storage/store.ts";
import type { RecordNames } from "../records/edits/names.ts";
import { forReaders } from "../values/file-values.ts";
import { toJson, type View } from "../values/json.ts";
import { isHidden, laterPhases, type Members, type PhaseView } from "../values/record-line.ts";
import type { RecordView } from "../values/record-view.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { typedView } from "../values/typed-values.ts";
import { exactValue } from "../values/values.ts";
import { namesView } from "./edit-events.ts";

// Formats a record as the JSON of a change feed's `record` event.

/** The members of a record event that only devices receive. */
export interface DeviceFields {
  readonly revision?: string | undefined;
  readonly names?: RecordNames | undefined;
  /** If the record's values expire at different times. */
  readonly phases?: readonly PhaseView[];
}

/** The JSON of a record event. It equals a line of an export, except that a file is only its reference, and that siblings have authors
 *  and may be of other types. */
export function recordEvent({ bucket, key }: RowKey, record: RecordView, forDevice: DeviceFields): string {
  const { names, phases = [], ...members } = forDevice;
  return toJson({
    bucket,
    key,
    ...valuesOf(record, names),
    conflict: record.conflict ?? undefined,
    expires: record.expires,
    ...members,
    // An offline device gets no event when a part of the record expires.
    ...laterPhases(phases, (later) => ({ ...valuesOf(later, names), expires: later.expires })),
  });
}

function valuesOf(record: RecordView, names: RecordNames | undefined): Members {
  const values = { ...typedView(record.shown, forReaders), siblings: siblingsWithAuthors(record, names) };
  if (!names) return values;
  const { row, shown } = record;
  return { ...values, names: namesView(shown, cellsOf(row), 0, names), incarnations: incarnationsOf(row) };
}

/** Each sibling has its author and time, and those of the winner at its path. All of this is nested inside the siblings, because an import
 *  refuses a line with other members. */
function siblingsWithAuthors(
  { conflicts, policy }: Pick<RecordView, "conflicts" | "policy">,
  names: RecordNames | undefined,
): View[] | undefined {
  if (conflicts.length === 0) return undefined;
  const views = conflicts
    .filter((conflict) => !isHidden(conflict, conflicts))
    .flatMap((conflict) => {
      const path = conflict.path.length > 0 ? conflict.path : undefined;
      const clash = conflict.kind === "clash" || undefined;
      const shown = conflict.shown ? authorOf(conflict.shown) : undefined;
      return valuesOfAllTypes(conflict, policy)
        .filter(({ cells }) => conflict.shown === null || !cells.includes(conflict.shown))
        .map(({ view, cells, value }) => ({
          path,
          ...view,
          clash,
          ...authorOf(latest(cells)),
          shown,
          names: names && (value ? namesView(value, cells, conflict.path.length, names) : names.ofRegister(cells, " ")),
        }));
    });
  return views.length > 0 ? views : undefined;
}

interface Value {
  readonly view: { readonly [name: string]: View | undefined };
  readonly cells: readonly Cell[];
  /** Absent for a register. */
  readonly value?: Shown;
}

/** Each value of a register, and one value for each other type. */
function valuesOfAllTypes({ path, cells: all, siblings }: Conflict, policy: Policy): Value[] {
  return [...placeOf(all, path.length).slots].flatMap(([type, cells]): Value[] => {
    if (type === "register")
      return siblings.map((sibling) => ({ view: exactValue(forReaders(sibling)), cells: sibling.cells }));
    const value = projectSlot(type, cells, path.length, policy);
    return [{ view: typedView(value, forReaders), cells, value }];
  });
}

/** Uses the time that policies compare: for a device's value, the time of the edit and not of its arrival. An undo uses its own time,
 *  because its author wrote nothing at the original time. */
function authorOf(cell: Cell): { readonly by: string; readonly at: string } {
  const { author, reason } = cell.stamp;
  const { hlc } = reason?.startsWith(UNDOES) ? cell.stamp : originOf(cell);
  return { by: author, at: rfc3339(hlc.ms) };
}

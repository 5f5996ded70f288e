import { compareDots, dotKey } from "./dot.ts";
import type { Entry } from "./entry.ts";
import { type Cell, findCells, isTombstone, type Row, type TombstoneCell } from "./row.ts";
import { EMPTY_TOMBSTONE } from "./tombstone.ts";
import { lifetimeIdsOf } from "./ttl/lifetime.ts";
import { idOfText, type ValueId } from "./value-id.ts";

// A delete removes only what it saw, so a concurrent edit leaves a *remainder*: {"done":true} of a task. If the record's
// schema has required fields, both orders of the two end with no record, because the edit alone can't create one. So
// readers must not see the remainder (I16).
//
// The delete of such a record leaves a tombstone that lists the required fields. While the row has that tombstone,
// its values are a remainder if they lack one of those fields. A merge patch stores the whole value, but its author has
// sent only a part. So it is a remainder if it continues a lifetime that the tombstone lists.
//
// Only readers are affected (replica/expiry/expiry-filter.ts). The values stay in the row as a conflict, and move with
// it. The next write that adds a value has passed the schema, and removes the tombstone. A tombstone without a remainder
// is collected like any other.

type Plan = Pick<Entry, "adds" | "removes">;

/** The tombstones of the deletes that have listed required fields. */
export function deletesWithRequiredFields(row: Row): TombstoneCell[] {
  return findCells(row, "tombstone")
    .filter(isTombstone)
    .filter(({ content }) => content.required !== undefined);
}

/** True if these values are only edits of a record that one of the deletes has removed. */
export function isRemainder(values: readonly Cell[], deletes: readonly TombstoneCell[]): boolean {
  const deleted = new Set(deletes.flatMap(({ content }) => content.lifetimes ?? []));
  const isEdit = (cell: Cell): boolean =>
    cell.path.length > 0 || (isPatch(cell) && lifetimeIdsOf(cell).every((id) => deleted.has(id)));
  if (values.length === 0 || !values.every(isEdit)) return false;
  const fields = new Set(values.flatMap(({ path: [field] }) => field ?? []));
  const ids = new Set([...fields].map(idOfText));
  return deletes.some(({ content }) => content.required?.some((id) => !ids.has(id)));
}

function isPatch({ content }: Cell): boolean {
  return content.kind === "register" && content.isPatch === true;
}

/** Adds the tombstone to the plan of a delete, in place of those of earlier deletes.
 *  @param seen the values at the key itself that the delete has seen, in this or an earlier version */
export function withRequiredFields<T extends Plan>(
  stored: Row,
  plan: T,
  fields: readonly string[],
  seen: readonly Cell[],
): T {
  const inOrder = (ids: readonly ValueId[]): ValueId[] => [...new Set(ids)].sort((a, b) => a - b);
  const earlier = deletesWithRequiredFields(stored).flatMap(({ content }) => content.lifetimes ?? []);
  const lifetimes = inOrder([...earlier, ...seen.flatMap(lifetimeIdsOf)]);
  const content = {
    ...EMPTY_TOMBSTONE,
    required: inOrder(fields.map(idOfText)),
    ...(lifetimes.length > 0 && { lifetimes }),
  };
  const tombstone = { path: [], content };
  // A later write may remove the entry's last dot (exact-removal.ts).
  const others = plan.adds.length > 0 ? plan.adds : [{ path: [], content: EMPTY_TOMBSTONE }];
  return { ...withoutEarlierDeletes(stored, plan), adds: [tombstone, ...others] };
}

/** Lets a plan remove the tombstones that list required fields. */
export function withoutEarlierDeletes<T extends Plan>(stored: Row, plan: T): T {
  const deletes = deletesWithRequiredFields(stored);
  if (deletes.length === 0) return plan;
  const dots = new Map([...plan.removes, ...deletes.map(({ dot }) => dot)].map((dot) => [dotKey(dot), dot]));
  return { ...plan, removes: [...dots.values()].sort(compareDots) };
}

import { type Cell, type Row, startsWith } from "../../../crdt/index.ts";
import { UNCHANGED } from "../../core/metadata/field-rules.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { COUNT_PREFIX } from "../../kernel/redis-fields.ts";
import type { FilledField } from "../../security/auth/key-rules.ts";
import type { WriteRule } from "../../security/auth/principal.ts";
import { type ReadMembers, valuesAt } from "./field-values.ts";

// Pure: evaluates a rule's conditions on fields. A write changes a field if it adds a value that no sibling had there, or if an existing
// value is gone once the write's own values win. In a map, writing an equal value is also a change: the new value would outlast a
// concurrent removal, and win against a concurrent change.

/** A rule on a field also guards the counter that Redis clients read as a part of the field. */
function guardedPaths(rule: FilledField): { readonly rule: FilledField; readonly path: readonly string[] }[] {
  return [rule.field, COUNT_PREFIX + rule.field].map((field) => ({ rule, path: field.split(".") }));
}

/** Null if the conditions allow a write that creates or updates a record.
 *  @param outcomes the record if the write's values win */
export function whyNotChanged(
  { verb, fields }: WriteRule,
  before: Row,
  outcomes: () => readonly Row[],
  read: ReadMembers,
): ProblemError | null {
  for (const { rule, path } of fields.flatMap(guardedPaths)) {
    // Under `write`, such a field is set once, when its record is created. Under `create`, it stays as it was: absent.
    if (rule.is === UNCHANGED && verb === "write" && before.cells.size === 0) continue;
    const old = valuesAt(before, path, read);
    for (const row of outcomes()) {
      const now = valuesAt(row, path, read);
      const added = newCellsIn(row, before, path);
      const written = valuesAt(added, path, read);
      const gained = [...now].filter((value) => !old.has(value)).concat([...written]);
      const lost = [...old].filter((value) => !now.has(value));
      // A null counts as no value, but as a field of a map it would hide a concurrent value.
      const setsNull = before.cells.size > 0 && [...added.cells.values()].some((cell) => startsWith(cell.path, path));
      if (gained.length + lost.length === 0 && setsNull) gained.push("null");
      if (gained.length + lost.length === 0) continue;
      if (rule.is === UNCHANGED && verb === "create") return refusal(rule, "must be absent in a new record");
      if (rule.is === UNCHANGED)
        return refusal(rule, "must stay as it is, and this write would change it, or set it again");
      if (!gained.every((value) => isClaimed(rule, value)))
        return refusal(rule, `can only be set to ${claimText(rule)}`);
      if (!lost.every((value) => isClaimed(rule, value)))
        return refusal(
          rule,
          `has a value that this write would replace, remove or hide, and that is not ${claimText(rule)}`,
        );
    }
  }
  return null;
}

/** The cells that a write added at or inside this field of a map, including a JSON value above the field that replaces another type. */
function newCellsIn({ cells, stubs }: Row, before: Row, path: readonly string[]): Row {
  const above = [...before.cells.values()].filter((cell) => isRegisterAbove(cell, path));
  const setsField = (cell: Cell): boolean =>
    startsWith(cell.path, path) ||
    (isRegisterAbove(cell, path) && !above.some((old) => old.path.length === cell.path.length));
  return { cells: new Map([...cells].filter(([dot, cell]) => !before.cells.has(dot) && setsField(cell))), stubs };
}

function isRegisterAbove(cell: Cell, path: readonly string[]): boolean {
  return cell.content.kind === "register" && startsWith(path, cell.path);
}

/** Null if the conditions allow this record to be deleted. A record without the field, as a merge can leave it, belongs to nobody. */
export function whyNotDeleted(fields: readonly FilledField[], row: Row, read: ReadMembers): ProblemError | null {
  for (const rule of fields) {
    if (rule.is === UNCHANGED) continue;
    const values = [...valuesAt(row, rule.field.split("."), read)];
    if (!values.every((value) => isClaimed(rule, value)))
      return refusal(rule, `must be ${claimText(rule)} for the caller to delete the record, or to give it a TTL`);
  }
  return null;
}

/** Null unless a delete removes a field that its conditions require, and leaves other values. */
export function whyNotLeft(
  fields: readonly FilledField[],
  before: Row,
  left: Row,
  read: ReadMembers,
): ProblemError | null {
  const has = (row: Row, field: string): boolean => valuesAt(row, field.split("."), read).size > 0;
  const lost = fields.find(({ field, is }) => is !== UNCHANGED && has(before, field) && !has(left, field));
  return lost ? partialDelete(`they would lack the field ${lost.field}`) : null;
}

/** Null unless a delete removes some values of these fields, and leaves others. An edit chooses the values that its delete names, so it could
 *  otherwise change one guarded field, and keep the rest of the record. */
export function whyNotSplit(
  fields: readonly FilledField[],
  before: Row,
  left: Row,
  read: ReadMembers,
): ProblemError | null {
  const valuesOf = (row: Row, { field }: FilledField): Set<string> => valuesAt(row, field.split("."), read);
  const kept = fields.find((rule) => valuesOf(left, rule).size > 0);
  const loses = (rule: FilledField): boolean => {
    const now = valuesOf(left, rule);
    return [...valuesOf(before, rule)].some((value) => !now.has(value));
  };
  const changed = kept && fields.find(loses);
  return changed ? partialDelete(`they would have the field ${kept.field}, while ${changed.field} would change`) : null;
}

export function partialDelete(why: string): ProblemError {
  return new ProblemError(
    "partial-delete",
    `the record has values that the writer of this delete or TTL has not seen. These would stay, and ${why}: look at the record, and repeat the write if it should still be removed`,
    { status: 409 },
  );
}

/** A whole number stands for its digits, as in keys. */
function isClaimed({ values = [] }: FilledField, json: string): boolean {
  return values.some((value) => json === JSON.stringify(value) || (json === value && /^-?\d+$/.test(json)));
}

const VALUES_SHOWN = 3;

function claimText({ is, values = [], problem }: FilledField): string {
  if (values.length === 0) return `the caller's claim ${is} (${problem ?? "it has no value"})`;
  const shown = values.slice(0, VALUES_SHOWN).map((value) => JSON.stringify(value));
  return `the caller's claim ${is} (${shown.join(" or ")}${values.length > VALUES_SHOWN ? " or another" : ""})`;
}

function refusal({ field }: FilledField, why: string): ProblemError {
  return new ProblemError("forbidden-field", `field ${field} ${why}`, { status: 422, members: { field } });
}

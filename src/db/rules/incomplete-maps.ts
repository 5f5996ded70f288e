import { startsWith } from "../../../crdt/index.ts";
import type { Policy } from "../../core/conflicts/policy.ts";
import { project } from "../../core/conflicts/projection.ts";
import type { ClientWrite, WriteEffect } from "../../replica/api.ts";
import { countSteps } from "../../runtime/async/counted-work.ts";
import { jsonOfRecord, type MayLack } from "../schemas/record-check.ts";
import { type FieldPath, lacksField } from "../schemas/required-fields.ts";

// Decides which required fields of nested maps may be missing after a write (schemas/required-fields.ts). A write must
// not create a nested map without such a field, nor remove the field from a map that stays. It isn't refused for what a
// merge has caused.

/** Undefined for an edit of a device, which the device has checked against the record that it saw. A removal leaves no
 *  trace, so a node can't tell the edit of an entry that was dropped since from the creation of an incomplete entry. */
export function mayLackAfter(
  { ops, offline }: Pick<ClientWrite, "ops" | "offline">,
  { before, after }: Pick<WriteEffect, "before" | "after">,
  policy: Policy,
): MayLack | undefined {
  if (offline) return undefined;
  let earlier: readonly [json: unknown] | undefined;
  let added: readonly FieldPath[] | undefined;
  return (field) => {
    earlier ??= [jsonOfRecord(project(before, policy))];
    if (lacksField(earlier[0], field)) return true;
    // The drop of a whole map leaves the values that its writer has not seen.
    added ??= [...after.cells].flatMap(([dot, { path }]) => (before.cells.has(dot) ? [] : [path]));
    countSteps(added.length + ops.length);
    const map = field.slice(0, -1);
    const isWritten = added.some((path) => startsWith(path, map) || startsWith(map, path));
    return !isWritten && !ops.some(({ path }) => startsWith(path, field));
  };
}

import type { DotKey, Op, Row } from "../../../crdt/index.ts";
import { samePath, startsWith } from "../../../crdt/index.ts";
import { conflictsOf } from "../../core/conflicts/conflict.ts";
import { hiddenIn, showsAllValues } from "../../core/conflicts/hidden-values.ts";
import type { Policy } from "../../core/conflicts/policy.ts";
import { project, type Shown } from "../../core/conflicts/projection.ts";
import { InputError } from "../../kernel/assert.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { isJsonType } from "../../kernel/content-types.ts";
import { asReference, fileIn, forReaders } from "../values/file-values.ts";
import { isObject, type JsonObject, member, parseToStore } from "../values/json.ts";
import { deeper } from "../values/ops.ts";
import { type Content, contentFrom, JSON_TYPE } from "../values/values.ts";

/** The operations that apply an RFC 7386 patch to a record. In a map each member of the patch is one field (null removes it, an
 *  object is merged into a map there). A JSON register is read, patched and assigned. An absent key becomes a map. Other types
 *  are refused with 415. Fields are counted before their operations are built. */
export function mergePatchOps(row: Row, patch: unknown, policy: Policy, opsMax: number): Patched {
  const merges: (readonly string[])[] = [];
  const shown = project(row, policy);
  if ((shown === null || shown.type === "map") && isObject(patch) && countFields(shown?.fields, patch) > opsMax)
    throw new InputError("too-many-ops", `a patch changes at most ${opsMax} fields`);
  const ops = opsOf(shown, patch, merges);
  const conflicts = conflictsOf(row, policy);
  const assignments = showsAllValues(conflicts, policy) ? [] : ops.filter((op) => op.path.length > 0 && "slot" in op);
  const isChanged = (path: readonly string[]): boolean =>
    merges.some((at) => samePath(at, path)) || assignments.some((op) => startsWith(path, op.path));
  return {
    ops,
    merges,
    hasOwnValues: (shown !== null && shown.type !== "map") || !isFlat(patch),
    unseen: new Set(conflicts.filter(({ path }) => isChanged(path)).flatMap((conflict) => hiddenIn(conflict, policy))),
  };
}

export interface Patched {
  readonly ops: Op[];
  /** The paths of the JSON values that the patch is merged into. Such a value may be absent. */
  readonly merges: readonly (readonly string[])[];
  /** False if the operations follow from the patch alone, so that every node that has a map there makes the same ones. */
  readonly hasOwnValues: boolean;
  /** The dots of the hidden siblings of the values that the patch changes, which stay. The removal of a field is a plain delete:
   *  if its hidden values stayed, one of them would become the field's value. */
  readonly unseen: ReadonlySet<DotKey>;
}

/** A nested object is merged into what the node has. All other members replace or remove their field. */
function isFlat(patch: unknown): boolean {
  return isObject(patch) && !Object.values(patch).some(isObject);
}

/** @param merges receives the places of values that the patch changes only in part */
function opsOf(shown: Shown | null, patch: unknown, merges: (readonly string[])[]): Op[] {
  if (shown === null || shown.type === "map") {
    if (!isObject(patch))
      throw new InputError("bad-patch", "a merge patch for a map is a JSON object: its members are fields");
    return fieldOps(shown?.fields ?? new Map(), patch, [], merges);
  }
  const json = jsonOf(shown);
  if (json) {
    const value = keepingFile(shown, merged(parseToStore(json.bytes), patch));
    if (isObject(patch)) merges.push([]);
    return [{ path: [], slot: { op: "assign", contentType: json.contentType, bytes: utf8(JSON.stringify(value)) } }];
  }
  throw new InputError(
    "unsupported-type",
    `a merge patch works on maps and JSON registers; this is a ${shown.type}: use its operations`,
  );
}

/** The JSON that readers get of a register; null for any other value. */
function jsonOf(shown: Shown | undefined): Content | null {
  const content = shown?.type === "register" ? forReaders(shown) : null;
  return content && isJsonType(content.contentType) ? content : null;
}

/** How many operations `fieldOps` would build. */
function countFields(fields: ReadonlyMap<string, Shown> | undefined, patch: JsonObject): number {
  return Object.keys(patch).reduce((count, field) => {
    const [value, inside] = [member(patch, field), fields?.get(field)];
    return count + (isObject(value) && inside?.type === "map" ? countFields(inside.fields, value) : 1);
  }, 0);
}

function fieldOps(
  fields: ReadonlyMap<string, Shown>,
  patch: JsonObject,
  path: readonly string[],
  merges: (readonly string[])[],
): Op[] {
  return Object.keys(patch).flatMap((field): Op[] => {
    const value = member(patch, field);
    const inside = fields.get(field);
    const at = deeper(path, field);
    if (value === null) return [{ path: at, removeAll: true }];
    if (isObject(value) && inside?.type === "map") return fieldOps(inside.fields, value, at, merges);
    const json = jsonOf(inside);
    if (isObject(value) && (json || !inside)) merges.push(at);
    const next = isObject(value) ? keepingFile(inside, merged(json && parseToStore(json.bytes), value)) : value;
    return [{ path: at, slot: { op: "assign", ...contentFrom(next, JSON_TYPE) } }];
  });
}

/** A patch may change a file's reference, but must not turn it into plain JSON that still looks like a reference. */
function keepingFile(before: Shown | undefined, after: unknown): unknown {
  const isInvalidReference = isObject(after) && Object.hasOwn(after, "$file") && !asReference(after);
  if (!isInvalidReference || before?.type !== "register" || !fileIn(before)) return after;
  throw new InputError(
    "bad-value",
    "this patch would leave an invalid file reference: a file has only the members $file (its id), size, type and optionally name",
  );
}

/** Merges as RFC 7386, section 2, says. It never sets a member by assignment, because `__proto__` is a name like any other. */
function merged(target: unknown, patch: unknown): unknown {
  if (!isObject(patch)) return patch;
  const members = new Map(isObject(target) ? Object.entries(target) : []);
  for (const [name, value] of Object.entries(patch)) {
    if (value === null) members.delete(name);
    else members.set(name, merged(members.get(name), value));
  }
  return Object.fromEntries(members); // defines own members, whatever their names
}

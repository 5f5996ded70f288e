import type { BackOp, Cell, DotKey, Op, Row, Sibling, TypeName } from "../../../crdt/index.ts";
import { compareDots, dotKey, parseDotKey, register, samePath, startsWith, writeDots } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromBase64Url, toBase64Url, Writer } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { isKnownConflictFree, noteConflictFree } from "./conflict-free-cache.ts";
import { isDelete } from "./deleted-records.ts";
import { LWW, type Policy } from "./policy.ts";
import { cellsInFields, cellsOf, fieldsOf, nameOfType, placeOf, winnerAt } from "./projection.ts";
import { isKeyCount, isSetNumber } from "./redis-numbers.ts";
import { showRegister } from "./resolution-rules.ts";

// Conflict detection and manual resolution. Conflicts are derived from a row's siblings, so all replicas find the same ones.

/** One path of a row that has concurrent writes. */
export interface Conflict {
  readonly path: readonly string[];
  /** "siblings": different values of a register. "clash": more than one type, or documents of two libraries.
   *  "deleted": a delete and an edit (deleted-records.ts). It is the only conflict of its row. */
  readonly kind: "siblings" | "clash" | "deleted";
  readonly types: readonly TypeName[];
  readonly siblings: readonly Sibling[];
  /** All cells that take part in the conflict. */
  readonly cells: readonly Cell[];
  /** The winner under the policy; null if the current value was merged from several cells. */
  readonly shown: Cell | null;
  /** Only for JSON objects that were merged by fields: the fields that several writers had changed. */
  readonly contested?: readonly (readonly string[])[];
}

/** All conflicts of a row, sorted by path. They depend only on the row, so nodes with equal rows have equal conflicts. The policy decides
 *  only which value wins. */
export function conflictsOf(row: Row, policy: Policy = LWW): Conflict[] {
  if (row.cells.size < 2 || isKnownConflictFree(row)) return [];
  const conflicts = isPlainMap(row) ? [] : conflictsAmong(cellsOf(row), policy);
  if (conflicts.length === 0) noteConflictFree(row);
  return conflicts;
}

/** True for a map with exactly one cell per field, and no Redis number: the most common map, and never in conflict. */
function isPlainMap({ cells }: Row): boolean {
  const fields = new Set<string>();
  for (const cell of cells.values()) {
    const [field] = cell.path;
    if (cell.path.length !== 1 || field === undefined || fields.has(field)) return false;
    if (isSetNumber(cell) || isKeyCount(cell)) return false;
    fields.add(field);
  }
  return true;
}

function conflictsAmong(cells: readonly Cell[], policy: Policy): Conflict[] {
  const shown = cells.find(isDelete);
  if (!shown) return conflictsAt(cells, [], policy);
  const { slots } = placeOf(cells, 0);
  const types = [...new Set([...slots.keys()].map(nameOfType))].sort();
  return [{ path: [], kind: "deleted", types, siblings: register.show(slots.get("register") ?? []), cells, shown }];
}

function conflictsAt(cells: readonly Cell[], path: readonly string[], policy: Policy): Conflict[] {
  const place = placeOf(cells, path.length);
  const { slots } = place;
  const conflicts: Conflict[] = [];
  const registers = slots.get("register") ?? [];
  const siblings = registers.length > 0 ? register.show(registers) : [];
  const types = [...new Set([...slots.keys()].map(nameOfType))].sort();
  if (slots.size > 1)
    conflicts.push({ path, kind: "clash", types, siblings, cells, shown: winnerAt(cells, path.length, policy) });
  else if (siblings.length > 1) {
    const { cell: shown, contested } = showRegister(registers, policy);
    conflicts.push({
      path,
      kind: "siblings",
      types,
      siblings,
      cells: registers,
      shown,
      ...(contested && { contested }),
    });
  }
  for (const [field, inside] of fieldsOf(cellsInFields(place), path.length))
    conflicts.push(...conflictsAt(inside, [...path, field], policy));
  return conflicts;
}

/** Base64url may begin with a dash, which command lines take for an option. */
const ID_PREFIX = "c";

/** The id of a record's conflicts: the key's hash (16 bytes) and a hash of the sibling dots (8 bytes). So the id is the same wherever the
 *  same siblings are seen. If the siblings have changed, the id still finds the key (docs/internals/data.md, Conflicts). */
export function conflictId(sha256: Sha256, keyHash: Uint8Array, conflicts: readonly Pick<Conflict, "cells">[]): string {
  const dots = new Map<DotKey, Cell["dot"]>();
  for (const { cells } of conflicts) for (const { dot } of cells) dots.set(dotKey(dot), dot);
  const out = new Writer();
  writeDots(out, [...dots.values()]);
  return ID_PREFIX + toBase64Url(new Writer().raw(keyHash).raw(sha256(out.finish()).slice(0, 8)).finish());
}

/** The key's hash in a conflict id. Throws InputError `bad-conflict-id`. */
export function keyHashOfConflict(id: string): Uint8Array {
  let bytes: Uint8Array;
  try {
    bytes = id.startsWith(ID_PREFIX) ? fromBase64Url(id.slice(ID_PREFIX.length)) : new Uint8Array(0);
  } catch {
    bytes = new Uint8Array(0);
  }
  if (bytes.length !== 24)
    throw new InputError(
      "bad-conflict-id",
      "a conflict id is c and 32 characters of base64url, as GET /v1/conflicts lists them",
    );
  return bytes.slice(0, 16);
}

interface NewValue {
  readonly contentType: string;
  readonly bytes: Uint8Array;
}

/** How a user wants to resolve a record's conflicts: at most one choice for each path. */
export type Choice =
  /** The value for the only path in conflict. */
  | { readonly value: NewValue }
  | {
      /** The dots whose values stay. */
      readonly choose: readonly string[];
      readonly values: readonly { readonly path: readonly string[]; readonly value: NewValue }[];
    };

export interface Settling {
  readonly ops: readonly (Op | BackOp)[];
  /** The dots that the write removes. */
  readonly dots: readonly Cell["dot"][];
  /** The values whose expiry the written values keep: the chosen one, or all that a new value replaces. */
  readonly repeats: readonly Cell[];
}

/** Plans the ordinary write that resolves a conflict. The write removes exactly the siblings that it saw, and writes the chosen value
 *  again. So if two users choose differently at the same time, there is a new conflict, and neither choice is lost. If types clash and a
 *  counter, set, map or flag is chosen, that value stays unchanged, and only the other types are removed. */
export function planResolution(conflicts: readonly Conflict[], choice: Choice): Settling {
  if ("value" in choice) {
    const [only] = conflicts;
    if (!only || conflicts.length > 1)
      throw new InputError(
        "ambiguous-value",
        "several fields of this record are in conflict, so one value is ambiguous: choose a dot or give a value for each field",
      );
    return resolvePath(only, { op: "assign", ...choice.value }, () => true);
  }
  const parts = [...choose(conflicts, choice.choose), ...assign(conflicts, choice.values)];
  const places = parts.map(({ conflict }) => conflict);
  for (const { path } of choice.values)
    if (places.filter((conflict) => samePath(conflict.path, path)).length > 1)
      throw new InputError("bad-resolve", `${nameOf(path)} is resolved twice: name it once`);
  return {
    ops: parts.flatMap(({ settling }) => settling.ops),
    dots: parts.flatMap(({ settling }) => settling.dots).sort(compareDots),
    repeats: parts.flatMap(({ settling }) => settling.repeats),
  };
}

interface Part {
  readonly conflict: Conflict;
  readonly settling: Settling;
}

function assign(
  conflicts: readonly Conflict[],
  values: Extract<Choice, { values: unknown }>["values"],
): readonly Part[] {
  return values.map(({ path, value }) => {
    const conflict = conflicts.find((place) => samePath(place.path, path));
    if (!conflict) throw unknownPlace(conflicts, path);
    return { conflict, settling: resolvePath(conflict, { op: "assign", ...value }, () => true) };
  });
}

function unknownPlace(conflicts: readonly Conflict[], path: readonly string[]): InputError {
  const enclosing = conflicts.find((place) => place.path.length < path.length && startsWith(path, place.path));
  const problem = enclosing
    ? `part of a value that is resolved as a whole: choose for ${nameOf(enclosing.path)}, or pick fields in the console`
    : "not in conflict";
  return new InputError("unknown-place", `${nameOf(path)} is ${problem}`);
}

function nameOf(path: readonly string[]): string {
  return path.length === 0 ? "the record itself" : `field ${JSON.stringify(path.join("/"))}`;
}

function choose(conflicts: readonly Conflict[], dots: readonly string[]): readonly Part[] {
  const chosenAt = new Map<Conflict, Cell>();
  return dots.map((text) => {
    const key = dotKey(parseDotKey(text));
    const conflict = conflicts.find(({ cells }) => cells.some(({ dot }) => dotKey(dot) === key));
    const chosen = conflict?.cells.find(({ dot }) => dotKey(dot) === key);
    if (!conflict || !chosen) throw new InputError("unknown-dot", `${text} is not a sibling of this conflict`);
    const isHere = chosen.path.length === conflict.path.length;
    const value = isHere && chosen.content.kind === "register" ? chosen.content : null;
    const other = chosenAt.get(conflict);
    if (other && other !== chosen && (value || !sameSlot(conflict, other, chosen)))
      throw new InputError(
        "bad-resolve",
        `${dotKey(other.dot)} and ${text} are values of the same field or record: choose one of them`,
      );
    chosenAt.set(conflict, chosen);
    if (isDelete(chosen)) return { conflict, settling: resolvePath(conflict, null, () => true) };
    if (value) {
      const { contentType, bytes } = value;
      const settling = resolvePath(conflict, { op: "assign", contentType, bytes }, () => true);
      const equal = conflict.siblings.find(({ cells }) => cells.includes(chosen))?.cells;
      return { conflict, settling: { ...settling, repeats: conflict.cells.filter((cell) => equal?.includes(cell)) } };
    }
    return { conflict, settling: resolvePath(conflict, null, (cell) => !sameSlot(conflict, cell, chosen)) };
  });
}

function sameSlot(conflict: Conflict, a: Cell, b: Cell): boolean {
  const { slots } = placeOf(conflict.cells, conflict.path.length);
  return [...slots.values()].some((slot) => slot.includes(a) && slot.includes(b));
}

type Assign = { op: "assign"; contentType: string; bytes: Uint8Array };

function resolvePath(
  { path, kind, cells }: Conflict,
  assign: Assign | null,
  shouldRemove: (cell: Cell) => boolean,
): Settling {
  // An assignment replaces a field's siblings by itself. If they were removed first, it would find only the counter of a
  // Redis number there, and be refused.
  const ops: Op[] = assign && kind === "siblings" && path.length > 0 ? [] : [{ path, removeAll: true }];
  if (assign) ops.push({ path, slot: assign });
  return { ops, dots: cells.filter(shouldRemove).map(({ dot }) => dot), repeats: assign ? cells : [] };
}

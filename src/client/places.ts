// Paths inside a record: where an operation acts, whether it removes values there, and what a value contains there.

import { type Op, onlyRemoves } from "./op.ts";

/** The fields or members that lead to a value. */
export type Path = readonly string[];

/** Returns the innermost operation, and the fields that lead to its place. To attach a file is to assign a register. */
export function placeOf(op: Op, path: Path = []): readonly [op: Op, path: Path] {
  const inside = op.field === undefined ? path : [...path, op.field as string];
  if (op.op === "attach") return [{ op: "assign", upload: op.upload }, path];
  return op.op === "update" ? placeOf((op.ops as [Op])[0], inside) : [op, inside];
}

/** True if the operation removes or replaces values. */
export function removes(op: Op): boolean {
  return onlyRemoves(op) || placeOf(op)[0].op === "assign";
}

/** True if `path` is at or below `above`. */
export function isInside(path: Path, above: Path): boolean {
  return above.every((field, at) => field === path[at]);
}

/** True if one operation's path is at or below the other's. */
export function areAlong(a: Op, b: Op): boolean {
  const other = placeOf(b)[1];
  return placeOf(a)[1].every((field, at) => at >= other.length || field === other[at]);
}

/** True if the operation removes or replaces what the other one wrote. */
export function undoes(op: Op, other: Op): boolean {
  const [elements, otherElements] = [op, other].map((item) => placeOf(item)[0].elements as unknown[] | undefined);
  return (
    removes(op) &&
    areAlong(op, other) &&
    (!elements || !otherElements || elements.some((item) => otherElements.includes(item)))
  );
}

export function memberOf(value: unknown, name: string): unknown {
  return isObject(value) && Object.hasOwn(value, name) ? value[name] : undefined;
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

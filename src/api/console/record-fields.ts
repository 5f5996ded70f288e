import { isObject, type Json, ownField } from "./json.ts";
import type { DeclaredField } from "./schema-summary.ts";

// Chooses the fields that a page of records shows as columns.

export const FIELD_COLUMNS_MAX = 20;

export interface FileValue {
  readonly size: number;
  readonly type: string;
  readonly name: string | undefined;
}

/** Undefined unless the value is a reference to a file. */
export function asFile(value: Json | undefined): FileValue | undefined {
  const [id, size, type, name] = ["$file", "size", "type", "name"].map((member) => ownField(value, member));
  if (typeof id !== "string" || typeof size !== "number" || typeof type !== "string") return undefined;
  return { size, type, name: typeof name === "string" ? name : undefined };
}

/** Undefined unless the value stands for bytes. The bytes in a set have no type. */
export function asBytes(value: Json | undefined): FileValue | undefined {
  const [base64, type] = [ownField(value, "$b64"), ownField(value, "contentType")];
  if (typeof base64 !== "string") return undefined;
  const padding = base64.endsWith("==") ? 2 : Number(base64.endsWith("="));
  return {
    size: Math.floor(((base64.length - padding) * 3) / 4),
    type: typeof type === "string" ? type : "bytes",
    name: undefined,
  };
}

/** The names of a value's fields. Files and bytes are sent as objects, but have no fields. */
export function fieldNamesOf(value: Json | undefined): string[] {
  return isObject(value) && !asFile(value) && !asBytes(value) ? Object.keys(value) : [];
}

export interface FieldColumns {
  readonly names: readonly string[];
  /** The number of fields that have no column. */
  readonly leftOut: number;
}

/** Declared fields come first, in their schema's order. The others follow by the number of records that have them, so that one record
 *  with many fields doesn't displace the common ones. */
export function fieldColumns(values: readonly (Json | undefined)[], declared: readonly DeclaredField[]): FieldColumns {
  const counts = new Map<string, number>();
  for (const value of values) for (const name of fieldNamesOf(value)) counts.set(name, (counts.get(name) ?? 0) + 1);
  if (counts.size === 0) return { names: [], leftOut: 0 };
  const first = declared.filter((field) => counts.has(field.name) || field.default !== undefined);
  const byCount = [...counts].sort(([, a], [, b]) => b - a).map(([name]) => name);
  const names = [...new Set([...first.map(({ name }) => name), ...byCount])];
  return { names: names.slice(0, FIELD_COLUMNS_MAX), leftOut: Math.max(0, names.length - FIELD_COLUMNS_MAX) };
}

import type { KeysSchema, TypedColumn } from "../framework/schema-fields.ts";

// Finds the type of a column that was declared without one. There is no default: a text column would sort 9 after 100. Pure.

interface FieldSchema {
  readonly type?: unknown;
  readonly properties?: Readonly<Record<string, unknown>>;
  readonly enum?: unknown;
  readonly const?: unknown;
  readonly anyOf?: unknown;
  readonly oneOf?: unknown;
}

export const COLUMN_TYPES = "text, integer, real, boolean or json";

const BY_JSON_TYPE: ReadonlyMap<unknown, string> = new Map([
  ["string", "text"],
  ["integer", "integer"],
  ["number", "real"],
  ["boolean", "boolean"],
  ["array", "json"],
  ["object", "json"],
]);

/** The type that the column has in the stored table, or else the one type that the schema allows at its path. Undefined if there is none.
 *  @param stored the columns of the stored table, if it is over the same bucket */
export function knownType(
  { name, path }: Omit<TypedColumn, "type">,
  stored: readonly TypedColumn[],
  { schema, hasExceptions }: KeysSchema,
): string | undefined {
  const old = stored.find((column) => column.name === name && JSON.stringify(column.path) === JSON.stringify(path));
  if (old) return old.type;
  // The other schemas of these keys may give the field another type.
  if (hasExceptions) return undefined;
  const types = new Set(jsonTypesAt(schema, path).filter((type) => type !== "null"));
  if (types.has("number")) types.delete("integer");
  return types.size === 1 ? BY_JSON_TYPE.get([...types][0]) : undefined;
}

/** Contains undefined if the schema leaves the type open. */
function jsonTypesAt(schema: unknown, path: readonly string[]): unknown[] {
  const { type, properties, anyOf, oneOf, ...values }: FieldSchema = Object(schema);
  const [name, ...rest] = path;
  if (type === "null" || (name === undefined && type !== undefined)) return [type].flat();
  if (name !== undefined && properties && Object.hasOwn(properties, name)) return jsonTypesAt(properties[name], rest);
  const listed = "const" in values ? [values.const] : values.enum;
  if (name === undefined && Array.isArray(listed))
    return listed.map((value) => (value === null ? "null" : typeof value));
  const branches = anyOf ?? oneOf;
  return Array.isArray(branches) ? branches.flatMap((branch) => jsonTypesAt(branch, path)) : [undefined];
}

// Derives the columns of an SQL table from the shape of its records: `createdAt: z.int()` becomes the integer column `created_at`.

import type { Path } from "../places.ts";
import type { ColumnConfiguration } from "./configuration.ts";
import { valueSchemaOf } from "./json-schema.ts";
import { defaultOf, type Shape } from "./shape.ts";

const COLUMN_TYPES: Readonly<Record<string, ColumnConfiguration["type"]>> = {
  string: "text",
  integer: "integer",
  number: "real",
  boolean: "boolean",
  counter: "integer",
  flag: "boolean",
};

/** A record that is no map has the one column `value`. */
export function columnsOf(shape: Shape, place: string): ColumnConfiguration[] {
  if (shape.type !== "map") return [{ name: "value", type: typeOf(shape, place), path: [] }];
  const columns = columnsAt(shape, [], [], place);
  const names = new Set(columns.map(({ name }) => name));
  // The queries of older versions use the old name of a renamed field.
  const oldNames = columns.map((column) => ({ ...column, name: columnName(column.path ?? []) }));
  return [...columns, ...oldNames.filter(({ name }) => !names.has(name))];
}

/** The fields of a nested map become columns such as `address_city`. */
function columnsAt(shape: Shape, names: Path, path: Path, place: string): ColumnConfiguration[] {
  if (shape.type === "map")
    return shape.fields.flatMap((field) =>
      columnsAt(field.shape, [...names, field.name], [...path, field.stored], place),
    );
  const fallback = defaultOf(shape) ?? undefined;
  const column = { name: columnName(names), type: typeOf(shape, place), path };
  return [fallback === undefined ? column : { ...column, default: fallback }];
}

function columnName(names: Path): string {
  return names
    .join("_")
    .replace(/([a-z\d])([A-Z])/g, "$1_$2")
    .replace(/\W/g, "_")
    .toLowerCase();
}

function typeOf(shape: Shape, place: string): NonNullable<ColumnConfiguration["type"]> {
  if (shape.type !== "register") return COLUMN_TYPES[shape.type] ?? "json";
  const schema = valueSchemaOf(shape.schema, place);
  // A nullable value, or a union of literals.
  const choices = (schema.anyOf ?? [schema]) as readonly { readonly type?: string | readonly string[] }[];
  const [type = "", ...others] = new Set(choices.flatMap(({ type }) => type ?? "").filter((name) => name !== "null"));
  return (others.length === 0 && COLUMN_TYPES[type]) || "json";
}

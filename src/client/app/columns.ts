// Derives the columns of an SQL table from the shape of its records: `createdAt: z.int()` becomes the integer column `created_at`.

import { isObject, type Path } from "../places.ts";
import type { ColumnConfiguration } from "./configuration.ts";
import { outputSchemaOf } from "./json-schema.ts";
import { DeclarationError, defaultOf, placeIn, type Shape } from "./shape.ts";

const COLUMN_TYPES: Readonly<Record<string, ColumnConfiguration["type"]>> = {
  string: "text",
  integer: "integer",
  number: "real",
  boolean: "boolean",
  counter: "integer",
  "bounded counter": "integer",
  flag: "boolean",
};

// The rules of nodes for tables (src/core/metadata/tables.ts). They are checked here too, so that an error names the field, and
// not a column that the user never wrote.
const OWN_COLUMNS = ["key", "conflict", "expires"];
const COLUMNS_MAX = 32;
const DEPTH_MAX = 4;
const NAME_CHARS_MAX = 63;

interface Derived {
  readonly column: ColumnConfiguration & { readonly path: Path };
  /** The place of the column's field in the declaration. */
  readonly place: string;
}

/** A record that is no map has the one column `value`. Throws a DeclarationError if nodes would refuse a column. */
export function columnsOf(shape: Shape, place: string): ColumnConfiguration[] {
  if (shape.type !== "map") return [{ name: "value", type: typeOf(shape, place), path: [] }];
  const derived = columnsAt(shape, [], [], place);
  const columns = new Map<string, ColumnConfiguration>();
  for (const { column, place } of derived) {
    const problem = problemOfName(column.name, columns);
    if (problem)
      throw new DeclarationError(
        place,
        `this field's column would be ${JSON.stringify(column.name)}, but ${problem}: rename the field with storedAs, or give the table its columns`,
      );
    columns.set(column.name, column);
  }
  // The queries of older versions use the old name of a renamed field, unless no column could have that name.
  for (const { column } of derived) {
    const name = columnName(column.path);
    if (!problemOfName(name, columns)) columns.set(name, { ...column, name });
  }
  if (columns.size > COLUMNS_MAX)
    throw new DeclarationError(
      place,
      `a table can have ${COLUMNS_MAX} columns, but these fields and their old names need ${columns.size}: give the table the columns that your queries use`,
    );
  return [...columns.values()];
}

/** Adds a text column for each segment of the key. @param place the place of the table */
export function withSegments(
  columns: readonly ColumnConfiguration[],
  segments: Readonly<Record<string, number>>,
  place: string,
): ColumnConfiguration[] {
  if (!isObject(segments)) throw new DeclarationError(`${place}.segments`, "expected an object such as { tenant: 2 }");
  const added = Object.entries(segments).map(([name, segment]): ColumnConfiguration => {
    if (OWN_COLUMNS.includes(name) || columns.some((column) => column.name === name))
      throw new DeclarationError(
        placeIn(`${place}.segments`, name),
        "the table has this column already: choose another name",
      );
    return { name, type: "text", path: [], segment };
  });
  return [...columns, ...added];
}

function problemOfName(name: string, others: ReadonlyMap<string, ColumnConfiguration>): string | undefined {
  if (OWN_COLUMNS.includes(name)) return "every table has that column already";
  if (others.has(name)) return `that is the column of ${others.get(name)?.path?.join(".")}`;
  if (!/^[a-z_]/.test(name)) return "a column's name must begin with a letter or _";
  return name.length > NAME_CHARS_MAX ? `a column's name can have ${NAME_CHARS_MAX} characters` : undefined;
}

/** The fields of a nested map become columns such as `address_city`. */
function columnsAt(shape: Shape, names: Path, path: Path, place: string): Derived[] {
  if (shape.type === "map")
    return shape.fields.flatMap((field) =>
      columnsAt(field.shape, [...names, field.name], [...path, field.stored], placeIn(place, field.name)),
    );
  if (path.length > DEPTH_MAX)
    throw new DeclarationError(place, `a column's path can have ${DEPTH_MAX} names: give the table its columns`);
  const fallback = shape.type === "mapOf" ? {} : (defaultOf(shape) ?? undefined);
  const column = { name: columnName(names), type: typeOf(shape, place), path };
  return [{ column: fallback === undefined ? column : { ...column, default: fallback }, place }];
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
  const schema = outputSchemaOf(shape.schema, place);
  // A nullable value, or a union of literals.
  const choices = (schema.anyOf ?? [schema]) as readonly { readonly type?: string | readonly string[] }[];
  const [type = "", ...others] = new Set(choices.flatMap(({ type }) => type ?? "").filter((name) => name !== "null"));
  return (others.length === 0 && COLUMN_TYPES[type]) || "json";
}

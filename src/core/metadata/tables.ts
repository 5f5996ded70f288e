import { z } from "zod";
import { bucketName, count, keyPrefix, MAX, text } from "./schemas.ts";

// The declarations of tables, which expose a bucket's records as rows for SQL (src/db/sql).

export const TABLES_MAX = 256;
/** More tables than this need the feature `manyTables`, and their declarations may take at most MANY_BYTES_MAX together. */
export const FEW_TABLES_MAX = 32;
export const COLUMNS_MAX = 32;
const DEPTH_MAX = 4;
export const INDEXES_MAX = 8;
/** Limit for all paths of a table together. */
export const PATH_CHARS_MAX = 2_000;
/** Limit for the JSON of all defaults of a table together. */
export const DEFAULT_CHARS_MAX = 2_000;

/** Columns that every table has. */
export const OWN_COLUMNS = ["key", "conflict", "expires"] as const;
/** Names that SQLite reserves. */
const TAKEN = /^(?:main|temp|sqlite_.*)$/;

const SQL_NAME = /^[a-z_][a-z0-9_]{0,62}$/;
const sqlName = z.string().regex(SQL_NAME, "must be at most 63 of a-z, 0-9 and _, and not begin with a digit");
export const tableName = sqlName.refine((name) => !TAKEN.test(name), "is a name that SQLite reserves");

const columnFields = z.strictObject({
  name: sqlName,
  type: z.enum(["text", "integer", "real", "boolean", "json"]),
  /** Names of map fields, then of members of their JSON, from the outside in; a number names an element. Empty: the whole
   *  value. */
  path: z.array(text(128).min(1)).max(DEPTH_MAX),
  /** The column has this segment of the key, counted from 1, instead of a value of the record. Its path is empty. */
  segment: z
    .int()
    .min(1)
    .max(MAX.segment)
    .exactOptional()
    .describe("Takes the value from this segment of the key, counted from 1. Segments are separated by `/`."),
});

export const columnSchema = columnFields.extend({
  /** The default as JSON text, because the state's canonical encoding has no fractions. */
  defaultJson: z
    .string()
    .max(DEFAULT_CHARS_MAX)
    .refine(isJsonText, { error: "must be JSON", abort: true })
    .exactOptional(),
});
export type Column = z.infer<typeof columnSchema>;

/** A column as clients declare it and read it. */
const columnRequestSchema = columnFields.extend({
  default: z.unknown().exactOptional().describe("The column's value if a record has nothing at the path."),
});
/** A client may leave out the path of a column that has a segment. */
const columnInputSchema = columnRequestSchema.extend({ path: columnFields.shape.path.exactOptional() });
type ColumnInput = z.infer<typeof columnInputSchema>;

const tableFields = z.strictObject({
  bucket: bucketName,
  /** The table has only keys with this prefix. */
  prefix: keyPrefix.exactOptional(),
  columns: z.array(columnRequestSchema).max(COLUMNS_MAX),
  /** Lists of columns. Queries find rows by them without a scan of the table. */
  indexes: z.array(z.array(sqlName).min(1).max(4)).max(INDEXES_MAX),
});
/** The members of a declaration as clients read it. */
export const TABLE_SHAPE = tableFields.shape;
type TableRequest = z.infer<typeof tableFields>;
type TableInput = Omit<TableRequest, "columns"> & { readonly columns: readonly ColumnInput[] };

function checkTable({ columns, indexes }: TableInput, context: z.RefinementCtx): void {
  const refuse = (path: (string | number)[], message: string): void =>
    context.addIssue({ code: "custom", path, message });
  const names = new Set<string>(OWN_COLUMNS);
  for (const [i, column] of columns.entries()) {
    if (names.has(column.name)) refuse(["columns", i, "name"], `there is a column ${column.name} already`);
    names.add(column.name);
    const [member, why] = problemOfSource(column) ?? [];
    if (member) refuse(["columns", i, member], `column ${column.name} ${why}`);
    const problem = member ? null : problemOfDefault(column);
    if (problem !== null) refuse(["columns", i, "default"], `the default of column ${column.name} ${problem}`);
  }
  if (columns.flatMap(({ path = [] }) => path).join("").length > PATH_CHARS_MAX)
    refuse(["columns"], `all paths together may have at most ${PATH_CHARS_MAX} characters`);
  if (
    columns.map((column) => (isJson(column.default) ? JSON.stringify(column.default) : "")).join("").length >
    DEFAULT_CHARS_MAX
  )
    refuse(["columns"], `all defaults together may have at most ${DEFAULT_CHARS_MAX} characters as JSON`);
  for (const [i, index] of indexes.entries())
    for (const name of index) if (!names.has(name)) refuse(["indexes", i], `there is no column ${name}`);
}

/** Checks that a column has its value either from a path or from a segment of the key. */
function problemOfSource({ type, path, segment, default: value }: ColumnInput): [member: string, why: string] | null {
  if (segment === undefined) return path ? null : ["path", "needs a path into the value, or a segment of the key"];
  if (path?.length) return ["path", "has a segment of the key, so it can't have a path, too"];
  if (value !== undefined) return ["default", "has a segment of the key, so it can't have a default"];
  return type === "text" || type === "integer"
    ? null
    : ["type", "has a segment of the key, so it must be text or integer"];
}

const DEFAULTS_OF_TYPE: Readonly<Record<Column["type"], readonly [fits: (value: unknown) => boolean, what: string]>> = {
  text: [(value) => typeof value === "string", "a string"],
  integer: [Number.isSafeInteger, "an integer of less than 2^53"],
  real: [Number.isFinite, "a number"],
  boolean: [(value) => typeof value === "boolean", "true or false"],
  json: [isJson, "JSON with finite numbers"],
};

function problemOfDefault({ type, path = [], default: value }: ColumnInput): string | null {
  if (value === undefined) return null;
  if (value === null) return "can't be null: leave it out, and an absent value is NULL";
  if (path.length === 0) return "would never apply, because an empty path selects the whole value";
  const [fits, what] = DEFAULTS_OF_TYPE[type];
  return fits(value) ? null : `must be ${what}, because the column has the type ${type}`;
}

/** False for a value that JSON.stringify would change or refuse, such as the Infinity that 1e999 is parsed to. */
function isJson(value: unknown): boolean {
  if (typeof value === "object") return value === null || Object.values(value).every(isJson);
  return typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
}

function isJsonText(json: string): boolean {
  try {
    JSON.parse(json);
    return true;
  } catch {
    return false;
  }
}

/** A table as a client declares it. */
export const tableRequestSchema = tableFields
  .extend({ columns: z.array(columnInputSchema).max(COLUMNS_MAX), indexes: tableFields.shape.indexes.default([]) })
  .superRefine(checkTable);

const declarationFields = tableFields.extend({ columns: z.array(columnSchema).max(COLUMNS_MAX) });
/** A table as the control plane stores it. */
export type Declaration = z.infer<typeof declarationFields>;
export const tableSchema = declarationFields.superRefine((table, context) => checkTable(requestOf(table), context));

export function declarationOf(request: TableInput): Declaration {
  const columns = request.columns.map(({ name, type, path = [], segment, default: value }) => ({
    name,
    type,
    path,
    ...(segment !== undefined && { segment }),
    ...(value !== undefined && { defaultJson: JSON.stringify(value) }),
  }));
  return { ...request, columns };
}

export function requestOf(declaration: Declaration): TableRequest {
  const columns = declaration.columns.map(({ defaultJson, ...column }) =>
    defaultJson === undefined ? column : { ...column, default: JSON.parse(defaultJson) },
  );
  return { ...declaration, columns };
}

export const agreedTableSchema = z.strictObject({ table: tableName, version: count, declaration: tableSchema });
export type AgreedTable = z.infer<typeof agreedTableSchema>;

import { CliError, EXIT } from "../framework/exit.ts";
import { type KeysSchema, nullColumns, type TypedColumn } from "../framework/schema-fields.ts";
import { listOf, merged, NONE } from "../framework/stored-options.ts";
import { type Column, defaultsFrom, withDefaults } from "./column-defaults.ts";
import { COLUMN_TYPES, knownType } from "./column-types.ts";

// Merges the options of `starling table set` into the stored declaration. Pure.

export interface TableOptions {
  readonly bucket?: string;
  readonly prefix?: string;
  readonly column?: readonly string[];
  readonly default?: readonly string[];
  readonly index?: readonly string[];
}

interface Keys {
  readonly bucket: string;
  readonly prefix?: string | undefined;
}

export interface Declaration extends Keys {
  readonly columns: readonly Column[];
  readonly indexes: readonly (readonly string[])[];
}

/** The keys whose records become rows. */
export function keysOf(table: string, options: TableOptions, stored: Declaration | null): Keys {
  return { bucket: options.bucket ?? stored?.bucket ?? table, prefix: merged(options.prefix, stored?.prefix, String) };
}

/** True if the options leave nothing to be taken from the stored declaration. */
export function namesEverything({ bucket, prefix, column, index, default: defaults }: TableOptions): boolean {
  return [bucket, prefix, column, index].every((given) => given !== undefined) && defaults?.includes(NONE) === true;
}

/** @param schema the schema of `keys` */
export function declarationOf(
  keys: Keys,
  options: TableOptions,
  stored: Declaration | null,
  schema: KeysSchema,
): Declaration {
  const { columns: before = [], indexes: storedIndexes = [] } = stored ?? {};
  const ofBucket = stored?.bucket === keys.bucket ? before : [];
  const columns = options.column
    ? listOf("--column", options.column).map((text) => columnFrom(text, ofBucket, schema))
    : before.map(({ default: _, ...column }) => column);
  mustHaveValues(valueColumns(columns), valueColumns(ofBucket), schema);
  const named = (options.default ?? []).filter((text) => text !== NONE);
  const indexes = options.index ? listOf("--index", options.index).map((index) => index.split(",")) : storedIndexes;
  const removed = before.filter((old) => !columns.some(({ name }) => name === old.name));
  const orphan = storedIndexes.find((index) => removed.some(({ name }) => index.includes(name)));
  if (orphan && !options.index)
    throw new CliError(
      EXIT.usage,
      `the index ${orphan.join()} needs a column that would be removed: name the remaining indexes with --index, or add --index none`,
    );
  const kept = options.default?.includes(NONE) ? [] : before;
  return { ...keys, columns: withDefaults(columns, defaultsFrom(named, columns), kept), indexes };
}

/** The columns that come from the value of a record, and not from its key. A schema describes only these. */
export function valueColumns(columns: readonly Column[]): Column[] {
  return columns.filter(({ segment }) => segment === undefined);
}

function columnFrom(text: string, stored: readonly Column[], schema: KeysSchema): Column {
  if (/^[^=]*@/.test(text)) return segmentColumnFrom(text, stored);
  const [, name = "", given, dotted] = /^([^:=]+)(?::([^=]*))?(?:=(.*))?$/s.exec(text) ?? [];
  if (name === "")
    throw new CliError(EXIT.usage, `${JSON.stringify(text)} is not a valid column: write name:type or name:type=path`);
  const path = dotted === undefined ? [name] : dotted === "" ? [] : dotted.split(".");
  const type = given ?? knownType({ name, path }, valueColumns(stored), schema);
  if (type !== undefined) return { name, type, path };
  const example = `--column ${name}:TYPE${dotted === undefined ? "" : `=${dotted}`}`;
  throw new CliError(
    EXIT.usage,
    `column ${name} needs a type, because no schema or stored table gives it one: write ${example}, with ${COLUMN_TYPES}`,
  );
}

function segmentColumnFrom(text: string, stored: readonly Column[]): Column {
  const [, name, given, digits] = /^([^:@]+)(?::([^@]*))?@(\d{1,3})$/.exec(text) ?? [];
  const segment = Number(digits);
  const type = given ?? stored.find((column) => column.name === name && column.segment === segment)?.type;
  if (name !== undefined && type !== undefined) return { name, type, path: [], segment };
  throw new CliError(
    EXIT.usage,
    `${JSON.stringify(text)} is not a valid column: for a segment of the key, write name:type@number, such as tenant:text@2`,
  );
}

/** Refuses a new column that would be null in every valid record. */
function mustHaveValues(columns: readonly TypedColumn[], stored: readonly TypedColumn[], schema: KeysSchema): void {
  const added = columns.filter((column) => knownType(column, stored, {}) !== column.type);
  const problems = schema.hasExceptions ? [] : nullColumns(schema, added);
  if (problems.length > 0) throw new CliError(EXIT.usage, [...problems, "nothing was changed"]);
}

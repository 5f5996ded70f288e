import { InputError } from "../../../kernel/assert.ts";
import { KINDS, RANGES, type Target } from "./cast-types.ts";
import { refused } from "./terms.ts";
import { quoted } from "./tokens.ts";
import type { Kind, Type, Typed, TypeName } from "./type-inference.ts";

export interface Cast {
  readonly sql: string;
  readonly kind: Kind;
  readonly type?: Type;
}

/** Translates a cast. A value that doesn't fit is an error, as in Postgres; SQLite's own cast would return 0 or the nearest value. */
export function castTo({ said: typeName, name, digits }: Target, sql: string, from: Typed): Cast {
  if (typeName === "regclass") return classOf(sql, from.kind);
  if (typeName === "regtype") return { sql: lookedUp("_pg_type", "typname", "oid", sql), kind: "text" };
  if (name === null)
    throw refused(`::${typeName}`, "Tables have text, bigint, float8, boolean and json; dates are texts.");
  const size = sizeOf(name, digits, from);
  return { sql: once(sql, (x) => converted(name, digits, x, from)), kind: KINDS[name], type: { name, size } };
}

function sizeOf(name: TypeName, digits: readonly number[], { type }: Typed): number | undefined {
  if (name === "bpchar") return digits[0];
  if (name !== "numeric") return undefined;
  return digits.length > 0 ? (digits[1] ?? 0) : type?.name === "numeric" ? type.size : undefined;
}

function converted(name: TypeName, digits: readonly number[], x: string, from: Typed): string {
  const kind = KINDS[name];
  if (kind === "integer") return asInteger(name, x, from);
  if (kind === "real") return asReal(name, digits, x, from);
  if (kind === "boolean") return asBoolean(x, from.kind);
  if (kind === "json")
    return from.kind === "json"
      ? x
      : `json(${choice([`NOT json_valid(${x}) AND ${x} NOTNULL`, invalid("json", x)], x)})`;
  if (name === "uuid") return asUuid(x);
  const length = name === "char" ? 1 : name === "name" ? NAME_CHARS : digits[0];
  const text = length === undefined ? asText(x, from) : `substr(${asText(x, from)}, 1, ${length})`;
  // Trailing spaces of a char(n) are insignificant. They are added back when the value is sent.
  return name === "bpchar" ? `rtrim(${text})` : text;
}

const NAME_CHARS = 63;
const REPEATED_CHARS_MAX = 100;
/** In a subquery, these would see only its one row, or have the same value for all rows. */
const OF_ROWS = /\b(?:(?:count|sum|total|avg|min|max|group_concat|string_agg|jsonb?_group_\w+|random\w*)\s*\(|over\b)/i;

/** A cast repeats its operand, so casts of casts would grow fast. A subquery gives a long operand a short name. */
function once(sql: string, cast: (operand: string) => string): string {
  if (sql.length <= REPEATED_CHARS_MAX || OF_ROWS.test(sql)) return cast(sql);
  const named = cast("_operand");
  // JSON that leaves a subquery is plain text to the surrounding functions.
  if (named.split("_operand").length <= 2 || named.startsWith("json(")) return cast(sql);
  return `(SELECT ${named} FROM (SELECT ${sql} AS _operand))`;
}

type Branch = readonly [when: string, then: string] | false;

function choice(...parts: [...Branch[], string]): string {
  const branches = (parts.slice(0, -1) as Branch[]).flatMap((branch) =>
    branch ? `WHEN ${branch[0]} THEN ${branch[1]}` : [],
  );
  return branches.length === 0 ? String(parts.at(-1)) : `CASE ${branches.join(" ")} ELSE ${parts.at(-1)} END`;
}

/** A SQLite query can't raise its own error. But SQLite's error for a bad JSON path quotes the path, so the path carries the message. */
const failure = (slug: string, message: string): string => `json_extract('0', 'cast ${slug} ' || ${message})`;
const FAILURE = /JSON path[^']*'cast (bad-params|out-of-range) (.*)'$/s;

const invalid = (type: string, x: string): string =>
  failure("bad-params", `'invalid input syntax for type ${type}: "' || substr(${x}, 1, 40) || '"'`);
const outOfRange = (type: string): string => failure("out-of-range", quoted(`${type} out of range`));

/** Extracts a failed cast's error from SQLite's message; null if the message is about something else. */
export function castErrorIn(message: string): InputError | null {
  const [, slug, text = ""] = FAILURE.exec(message) ?? [];
  return slug === undefined ? null : new InputError(slug, text.replaceAll("''", "'"));
}

const isNumber = (kind: Kind | null): boolean => kind === "integer" || kind === "real" || kind === "boolean";

/** In a comparison with a number, SQLite converts a text to a number only if the entire text is numeric. */
const isNotNumeric = (x: string): string => `cast(${x} AS numeric) <> ${x}`;

function asText(x: string, { kind, type }: Typed): string {
  if (kind === "boolean") return `CASE ${x} WHEN 1 THEN 'true' WHEN 0 THEN 'false' END`;
  if (type?.name === "numeric" && type.size) return `iif(${x} ISNULL, NULL, printf('%.${type.size}f', ${x}))`;
  // SQLite writes 2.0 where Postgres writes 2.
  return kind === "real" ? `trim(replace(cast(${x} AS text) || ' ', '.0 ', ' '))` : `cast(${x} AS text)`;
}

function asInteger(name: TypeName, x: string, { kind, type }: Typed): string {
  if (kind === "boolean") return x;
  const range = RANGES.get(name);
  const typeName = range?.said ?? "bigint";
  const n = isNumber(kind) ? x : `cast(${x} AS numeric)`;
  const isText = kind === "text" ? "" : kind === null ? `typeof(${x}) = 'text' AND ` : null;
  const hasFraction = isText === null ? "" : ` OR ${isText}${x} GLOB '*[.eE]*'`;
  // Postgres rounds the halves of a float to the even number, and those of a numeric away from zero.
  const isFloat = (kind === "real" || kind === null) && type?.name !== "numeric";
  return choice(
    !isNumber(kind) && [`${isNotNumeric(x)}${hasFraction}`, invalid(typeName, x)],
    range !== undefined && [`round(${n}) NOT BETWEEN ${range.min} AND ${range.max}`, outOfRange(typeName)],
    range === undefined && [`typeof(${n}) = 'integer'`, n],
    range === undefined && [`abs(${n}) >= ${2n ** 63n}.0`, outOfRange(typeName)],
    isFloat && [`abs(${n} - round(${n})) = 0.5`, `cast(2 * round(${n} / 2) AS integer)`],
    `cast(round(${n}) AS integer)`,
  );
}

const FLOAT4_MAX = "3.4028235677973366e38";
/** The number of digits that a float is guaranteed to preserve. */
const FLOAT8_DIGITS = 15;

function asReal(name: TypeName, [precision, scale = 0]: readonly number[], x: string, { kind }: Typed): string {
  const typeName = name === "numeric" ? name : name === "float4" ? "real" : "double precision";
  const real = `cast(${x} AS real)`;
  const n = isNumber(kind) ? x : `cast(${x} AS numeric)`;
  const isRounded = name === "numeric" && precision !== undefined;
  // The float that is nearest to 2.675 lies just below it, and would be rounded down.
  const nudged = `${real} * iif(abs(${real}) < 1e${FLOAT8_DIGITS - 1 - scale}, 1.0000000000000004, 1)`;
  const value = isRounded ? `round(${nudged}, ${scale})` : real;
  const max = isRounded ? `1e${precision - scale}` : name === "float4" ? FLOAT4_MAX : isNumber(kind) ? null : "9e999";
  return choice(
    !isNumber(kind) && [isNotNumeric(x), invalid(typeName, x)],
    max !== null && [`abs(${value}) >= ${max}`, outOfRange(typeName)],
    // A float would lose the last digits of a large integer.
    name === "numeric" && [`typeof(${n}) = 'integer' AND abs(${real}) >= ${2 ** 53}`, n],
    value,
  );
}

function asBoolean(x: string, from: Kind | null): string {
  if (from === "boolean") return x;
  if (isNumber(from)) return `(${x} <> 0)`;
  const isOneOf = (words: string): string => `lower(trim(${x})) IN (${words.split(" ").map(quoted).join()})`;
  return choice(
    from === null && [`typeof(${x}) <> 'text'`, `${x} <> 0`],
    [isOneOf("t tr tru true y ye yes on 1"), "1"],
    [isOneOf("f fa fal fals false n no of off 0"), "0"],
    // The path is NULL for NULL, and so is the result.
    invalid("boolean", x),
  );
}

function asUuid(x: string): string {
  const hex = `lower(replace(trim(${x}, '{}'), '-', ''))`;
  const parts = ["1, 8", "9, 4", "13, 4", "17, 4", "21"].map((part) => `substr(${hex}, ${part})`);
  const isWrong = `length(${hex}) <> 32 OR ${hex} GLOB '*[^0-9a-f]*'`;
  return choice([isWrong, invalid("uuid", x)], parts.join(" || '-' || "));
}

/** Looks up a value in a system table. The columns are renamed, so that they can't be confused with columns of the query. */
export function lookedUp(table: string, column: string, by: string, sql: string): string {
  return `(SELECT _found FROM (SELECT ${column} AS _found, ${by} AS _by FROM ${table}) WHERE _by = ${sql})`;
}

/** Turns a table's OID into its name, or the name into the OID. */
function classOf(sql: string, from: Kind | null): Cast {
  if (from === "integer") return { sql: lookedUp("_pg_class", "relname", "oid", sql), kind: "text" };
  const name = `replace(replace(${sql}, 'pg_catalog.', ''), 'public.', '')`;
  return { sql: lookedUp("_pg_class", "oid", "relname", name), kind: "integer" };
}

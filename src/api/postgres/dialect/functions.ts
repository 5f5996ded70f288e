import { InputError } from "../../../kernel/assert.ts";
import { otherRole } from "../settings.ts";
import { lookedUp } from "./casts.ts";
import { refused } from "./terms.ts";
import { quoted } from "./tokens.ts";
import type { Kind } from "./type-inference.ts";

// The signatures of SQLite's functions, which type inference needs, and the translations of functions that only Postgres has.

/** The result type of a SQLite function. "all" and "number": the common type of its arguments; "first": the type of the first
 *  one. */
export interface Signature {
  readonly gives: Kind | "all" | "number" | "first" | "sum" | null;
  /** The type that each argument must have; the last entry also holds for all further arguments. "all": the same type as the
   *  others; null: any type. */
  readonly takes: readonly (Kind | "all" | null)[];
}

const signature = (gives: Signature["gives"], ...takes: Signature["takes"]): Signature => ({ gives, takes });

const TEXT = signature("text", "text");
const ANYTHING_AS_TEXT = signature("text", null);
const NUMBER = signature("real", "real");
const SAME = signature("all", "all");
const COUNT = signature("integer", null);
const JSON_MADE = signature("json", null);
const DATED = signature("text", "text");

const SIGNATURES: ReadonlyMap<string, Signature> = new Map([
  ...named("count row_number rank dense_rank ntile random json_array_length sign", COUNT),
  ...named("length octet_length unicode", signature("integer", "text")),
  ...named("instr", signature("integer", "text")),
  ...named("unixepoch", signature("integer", "text")),
  ...named("avg total", signature("real", null)),
  ...named("percent_rank cume_dist", signature("real", null)),
  ...named("sqrt exp ln log log10 log2 pow power pi sin cos tan asin acos atan atan2 degrees radians", NUMBER),
  ...named("round", signature("real", "real", "integer")),
  ...named("julianday", signature("real", "text")),
  ...named("sum", signature("sum", null)),
  ...named("min max coalesce ifnull nullif", SAME),
  ...named("abs ceil ceiling floor trunc mod", signature("number", "all")),
  ...named("iif if", signature("all", "boolean", "all")),
  ...named("lag lead nth_value", signature("first", null, "integer")),
  ...named("first_value last_value", signature("first", null)),
  ...named("lower upper fold trim ltrim rtrim replace", TEXT),
  ...named("substr substring", signature("text", "text", "integer")),
  ...named("strftime date time datetime", DATED),
  ...named("hex quote typeof char printf format concat concat_ws json_type", ANYTHING_AS_TEXT),
  ...named("group_concat string_agg", signature("text", null, "text")),
  ...named("json jsonb json_array json_object json_group_array json_group_object json_set json_insert", JSON_MADE),
  ...named("json_replace json_remove json_patch", JSON_MADE),
  ...named("json_extract", signature(null, null, "text")),
]);

const UNKNOWN = signature(null, null);

function named(names: string, shared: Signature): [string, Signature][] {
  return names.split(" ").map((name) => [name, shared]);
}

export function signatureOf(name: string): Signature {
  return SIGNATURES.get(name) ?? UNKNOWN;
}

export interface TranslatedCall {
  readonly sql: string;
  readonly kind: Kind | null;
}

type Writer = (args: readonly string[]) => TranslatedCall;

const constant =
  (sql: string, kind: Kind): Writer =>
  () => ({ sql, kind });
const NOTHING = constant("NULL", "text");
const YES = constant("1", "boolean");
const NO = constant("0", "boolean");

/** The values that Postgres-only functions, such as `version()`, return. */
export interface SessionInfo {
  readonly version: string;
  readonly database: string;
  readonly settings: ReadonlyMap<string, string>;
  /** The names of types, by OID. */
  readonly types: ReadonlyMap<number, string>;
}

const many = (names: string, writer: Writer): [string, Writer][] => names.split(" ").map((name) => [name, writer]);

/** Functions for lists. In system tables each list has one element here, and is stored as that element. */
export const ONLY_OF_CATALOGUE: ReadonlySet<string> = new Set([
  ..."unnest array_to_string string_to_array _pg_expandarray".split(" "),
  ..."generate_subscripts array_upper array_lower array_length parse_ident".split(" "),
]);
/** The index of a list's only element. */
export const firstOf = (list: string): TranslatedCall => ({ sql: `iif(${list} IS NULL, NULL, 1)`, kind: "integer" });
/** The result of `parse_ident` is the only list with several elements. It is an array of JSON. */
const isParsed = (list: string): boolean => /^\(*json_array\(/.test(list);
export const elementOf = (list: string, index: string): string =>
  isParsed(list) ? `json_extract(${list}, '$[' || (${index} - 1) || ']')` : `CASE ${index} WHEN 1 THEN ${list} END`;
const lengthOf = (list: string): TranslatedCall =>
  isParsed(list) ? { sql: `json_array_length(${list})`, kind: "integer" } : firstOf(list);
/** Each table has one index, for its primary key. */
const INDEX = "'CREATE UNIQUE INDEX pkey ON t USING btree (key)'";

export function writersOf({ version, database, settings, types }: SessionInfo): ReadonlyMap<string, Writer> {
  const typeCases = [...types].map(([oid, name]) => `WHEN ${oid} THEN ${quoted(name)}`).join(" ");
  const databaseName = constant(quoted(database), "text");
  return new Map([
    ...many("version", constant(quoted(`PostgreSQL ${version}`), "text")),
    ...many("current_schema", constant("'public'", "text")),
    ...many("current_schemas", constant("'public'", "text")),
    ...many("current_database current_catalog current_user session_user user pg_get_userbyid", databaseName),
    ...many("pg_table_is_visible pg_type_is_visible pg_function_is_visible pg_collation_is_visible", YES),
    ...many("has_table_privilege has_schema_privilege has_column_privilege has_database_privilege", YES),
    ...many("has_any_column_privilege", YES),
    ...many("pg_is_in_recovery pg_relation_is_publishable pg_is_other_temp_schema", NO),
    ...many("pg_get_expr pg_get_viewdef pg_get_serial_sequence", NOTHING),
    ...many("pg_get_function_result pg_get_function_arguments pg_get_partkeydef pg_get_triggerdef", NOTHING),
    ...many("pg_get_function_identity_arguments pg_get_statisticsobjdef_columns pg_tablespace_location", NOTHING),
    ...many("obj_description col_description shobj_description pg_advisory_unlock_all", NOTHING),
    ...many("unnest array_to_string string_to_array _pg_expandarray", ([list = "NULL"]) => ({ sql: list, kind: null })),
    ...many("generate_subscripts array_lower", ([list = "NULL"]) => firstOf(list)),
    ...many("array_upper array_length", ([list = "NULL"]) => lengthOf(list)),
    ["parse_ident", ([name = ""]) => ({ sql: `json_array(${partsOfName(name).map(quoted).join()})`, kind: null })],
    ["pg_get_constraintdef", constant("'PRIMARY KEY (key)'", "text")],
    ["pg_get_indexdef", ([, column = "0"]) => ({ sql: column === "0" ? INDEX : "'key'", kind: "text" })],
    ...many("pg_encoding_to_char", constant("'UTF8'", "text")),
    ...many("pg_backend_pid", constant("0", "integer")),
    ["format_type", ([oid = "NULL"]) => ({ sql: `CASE ${oid} ${typeCases} END`, kind: "text" })],
    ["to_regtype", ([name = "NULL"]) => ({ sql: lookedUp("_pg_type", "oid", "typname", name), kind: "integer" })],
    ["to_regclass", ([name = "NULL"]) => ({ sql: lookedUp("_pg_class", "oid", "relname", name), kind: "integer" })],
    ["current_setting", ([name = ""]) => ({ sql: settingOf(name, settings), kind: "text" })],
    [
      "set_config",
      ([name = "", value = "NULL"]) => {
        if (/^'(?:role|session_authorization)'$/i.test(name) && value !== "'none'") throw otherRole();
        return { sql: value, kind: "text" };
      },
    ],
    ["quote_ident", ([name = "NULL"]) => ({ sql: identifier(name), kind: "text" })],
    ["quote_literal", ([text = "NULL"]) => ({ sql: `quote(cast(${text} AS text))`, kind: "text" })],
    ...renamed("bool_and every", "min", "boolean"),
    ...renamed("bool_or", "max", "boolean"),
    ...renamed("json_build_object jsonb_build_object", "json_object", "json"),
    ...renamed("json_build_array jsonb_build_array", "json_array", "json"),
    ...renamed("json_agg jsonb_agg array_agg", "json_group_array", "json"),
    ...renamed("char_length character_length", "length", "integer"),
    ...renamed("btrim", "trim", "text"),
    ...renamed("strpos", "instr", "integer"),
  ]);
}

function renamed(names: string, to: string, kind: Kind): [string, Writer][] {
  return many(names, (args) => ({ sql: `${to}(${args.join(", ")})`, kind }));
}

function settingOf(name: string, settings: ReadonlyMap<string, string>): string {
  const value = settings.get(name.replaceAll("'", "").toLowerCase());
  return value === undefined ? "NULL" : quoted(value);
}

const NAME_PART = /\s*(?:"((?:[^"]|"")+)"|([a-z_\u0080-\uffff][\w$\u0080-\uffff]*))\s*(\.|$)/giy;

/** Splits a name such as `public."Shop"`, which the statement gives as a string literal. */
function partsOfName(sql: string): string[] {
  const text = /^'((?:[^']|'')*)'$/.exec(sql)?.[1]?.replaceAll("''", "'");
  if (text === undefined) throw refused("parse_ident of a computed name", "Write the name as a text.");
  const parts = [...text.matchAll(NAME_PART)];
  if (parts.at(-1)?.[3] !== "")
    throw new InputError("bad-params", `string is not a valid identifier: ${JSON.stringify(text.slice(0, 40))}`);
  return parts.map(([, quotedPart, plain = ""]) => quotedPart?.replaceAll('""', '"') ?? plain.toLowerCase());
}

/** Puts a name in quotes if it needs them. */
function identifier(name: string): string {
  return `CASE WHEN ${name} GLOB '[a-z_]*' AND ${name} NOT GLOB '*[^a-z0-9_]*' THEN ${name} ELSE '"' || replace(${name}, '"', '""') || '"' END`;
}

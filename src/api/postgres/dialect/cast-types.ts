import type { Rewriter } from "./rewriter.ts";
import { refused } from "./terms.ts";
import type { Kind, Type, Typed, TypeName } from "./type-inference.ts";

// The types that casts name, and how they pass through expressions (PostgreSQL's manual, "Type Conversion").

/** The kind of value that SQLite stores for each type. */
export const KINDS: Readonly<Record<TypeName, Kind>> = {
  int2: "integer",
  int4: "integer",
  int8: "integer",
  oid: "integer",
  numeric: "real",
  float4: "real",
  float8: "real",
  text: "text",
  varchar: "text",
  bpchar: "text",
  char: "text",
  name: "text",
  uuid: "text",
  bool: "boolean",
  json: "json",
  jsonb: "json",
};

/** The types of tables' columns, and of all other values that no cast has touched. */
export const USUAL: Readonly<Record<Kind, TypeName>> = {
  integer: "int8",
  real: "float8",
  text: "text",
  boolean: "bool",
  json: "json",
};

export const RANGES: ReadonlyMap<TypeName, { readonly said: string; readonly min: number; readonly max: number }> =
  new Map([
    ["int2", { said: "smallint", min: -(2 ** 15), max: 2 ** 15 - 1 }],
    ["int4", { said: "integer", min: -(2 ** 31), max: 2 ** 31 - 1 }],
    ["oid", { said: "oid", min: 0, max: 2 ** 32 - 1 }],
  ]);

const SPELLINGS: ReadonlyMap<string, TypeName> = new Map([
  ...(Object.keys(KINDS) as TypeName[]).map((name) => [name, name] as const),
  ["smallint", "int2"],
  ["int", "int4"],
  ["integer", "int4"],
  ["bigint", "int8"],
  ["decimal", "numeric"],
  ["dec", "numeric"],
  ["real", "float4"],
  ["float", "float8"],
  ["double precision", "float8"],
  ["character varying", "varchar"],
  ["char varying", "varchar"],
  ["character", "bpchar"],
  ["boolean", "bool"],
  ["regproc", "text"],
  ["regnamespace", "text"],
]);

/** The largest precision of a `numeric`, as in Postgres. */
const DIGITS_MAX = 1_000;
/** The node pads each value of a `char(n)`, outside the limits on a result's size. */
const PADDED_MAX = 256;
const FLOAT4_BITS = 24;

/** A type as a statement writes it. */
export interface Target {
  readonly said: string;
  /** Null if results can't have this type. */
  readonly name: TypeName | null;
  /** The numbers in `numeric(10, 2)`. */
  readonly digits: readonly number[];
  /** The index of the token after the type. */
  readonly end: number;
}

/** Reads the type of a cast. Lists exist only in system tables, as texts. */
export function targetAt(rewriter: Rewriter, from: number, isCatalogue: boolean): Target {
  let at = rewriter.isSymbol(from + 1, ".") ? from + 2 : from;
  const token = rewriter.tokens[at++];
  let spelling = token?.value.toLowerCase() ?? "";
  if (rewriter.isWord(at, "precision", "varying")) spelling += ` ${rewriter.tokens[at++]?.value}`;
  // Only the quoted name "char" means the one-byte type.
  if (spelling === "char" && token?.kind === "word") spelling = "character";
  const digits: number[] = [];
  if (rewriter.isSymbol(at, "(")) {
    const close = rewriter.closes(at);
    for (const { value } of rewriter.tokens.slice(at + 1, close)) if (value !== ",") digits.push(Number(value));
    at = Math.min(close + 1, rewriter.tokens.length);
  }
  if (rewriter.isSymbol(at, "[")) {
    if (!isCatalogue) throw refused(`::${spelling}[]`, "Lists are for = ANY and <> ALL.");
    return { said: "text", name: "text", digits: [], end: at + 2 };
  }
  if (spelling === "character" && digits.length === 0) digits.push(1);
  const name =
    spelling === "float" && (digits[0] ?? Infinity) <= FLOAT4_BITS ? "float4" : (SPELLINGS.get(spelling) ?? null);
  const max = name === "numeric" ? DIGITS_MAX : name === "bpchar" ? PADDED_MAX : 2 ** 31;
  if (digits[0] === 0 || !digits.every((n) => Number.isInteger(n) && n <= max))
    throw refused(`This size of ${spelling}`, `Sizes are whole numbers up to ${max}.`);
  return { said: spelling, name, digits, end: at };
}

/** The type of NULL, and of a string literal or parameter whose context decides its type. */
export const UNKNOWN: Type = { name: null, isImplied: true };

export function typeOfNumber(text: string): Type | undefined {
  if (/^\d+$/.test(text)) return { name: Number(text) < 2 ** 31 ? "int4" : "int8", isImplied: true };
  const fraction = /^\d*\.(\d*)$/.exec(text)?.[1];
  return /x/i.test(text) ? undefined : { name: "numeric", size: fraction?.length, isImplied: true };
}

/** Each of these types widens to those after it. */
const WIDENING: readonly (TypeName | null)[] = ["int2", "int4", "int8", "numeric", "float4", "float8"];

/** The common type of several values, as in a CASE or a UNION. Undefined if only their kind is known.
 *  @param kind the kind that was found for them */
export function commonType(values: readonly Typed[], kind: Kind | null): Type | undefined {
  const known = values.filter(({ type }) => type?.name !== null);
  const names = known.map(nameOf);
  const [first = null] = names;
  const areNumbers = names.every((candidate) => WIDENING.includes(candidate));
  const name = areNumbers
    ? WIDENING.findLast((candidate) => names.includes(candidate))
    : names.every((candidate) => candidate === first) && first;
  if (!name || KINDS[name] !== kind) return undefined;
  const isImplied = known.every(({ type }) => type === undefined || type.isImplied);
  const sizes = known.map(sizeOf);
  const size = sizes.every((entry) => entry !== undefined) ? sizes.reduce((a, b) => Math.max(a, b)) : undefined;
  return { name, size, isImplied };
}

/** The type of a sum, a product and the like. */
export function typeOfArithmetic(operator: string, sides: readonly Typed[], kind: Kind | null): Type | undefined {
  const type = commonType(sides, kind);
  if (type?.name === "float4" && sides.some((side) => (nameOf(side) ?? "float4") !== "float4"))
    return { ...type, name: "float8" };
  if (type?.name !== "numeric" || type.size === undefined) return type;
  if (operator === "/" || sides.some((side) => side.type?.name === null)) return { ...type, size: undefined };
  return operator === "*" ? { ...type, size: sides.reduce((sum, side) => sum + (sizeOf(side) ?? 0), 0) } : type;
}

const KEEP_TYPE = new Set(["min", "max", "coalesce", "ifnull", "abs", "mod"]);
const KEEP_FIRST = new Set(["nullif", "lag", "lead", "nth_value", "first_value", "last_value"]);

/** The type of a function's result.
 *  @param second the text of the second argument */
export function typeOfCall(name: string, args: readonly Typed[], kind: Kind | null, second: string): Type | undefined {
  if (KEEP_TYPE.has(name)) return commonType(args, kind);
  const type = commonType(args.slice(0, 1), args[0]?.kind ?? null);
  if (KEEP_FIRST.has(name)) return type?.name && KINDS[type.name] === kind ? type : undefined;
  if (name === "avg" && args[0]?.kind === "integer") return { name: "numeric", isImplied: true };
  if (name === "sum" && type?.name === "float4") return type;
  if (type?.name !== "numeric") return undefined;
  if (name === "sum") return type;
  if (name === "avg") return { ...type, size: undefined };
  if (!["round", "trunc", "ceil", "ceiling", "floor"].includes(name)) return undefined;
  return { ...type, size: /^\d{0,3}$/.test(second) ? Number(second) : undefined };
}

function nameOf({ kind, type }: Typed): TypeName | null {
  return type ? type.name : kind && USUAL[kind];
}

function sizeOf({ kind, type }: Typed): number | undefined {
  return kind === "integer" ? 0 : type?.size;
}

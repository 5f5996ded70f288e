import { integerOf, type SqlValue } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { KINDS, RANGES, USUAL } from "./dialect/cast-types.ts";
import { itemsOf } from "./dialect/operators.ts";
import { booleanFrom, isNumeral } from "./dialect/terms.ts";
import { commonKind, type Kind, type Param, type TypeName } from "./dialect/type-inference.ts";
import { numericBytes, numericDigits, numericFrom, numericText } from "./numeric.ts";

// Encodes result values and decodes parameters in Postgres' text and binary formats.

/** The OIDs of Postgres' types (pg_type.dat). */
const OID: Readonly<Record<ColumnType["name"], number>> = {
  bool: 16,
  bytea: 17,
  char: 18,
  name: 19,
  int8: 20,
  int2: 21,
  int4: 23,
  text: 25,
  oid: 26,
  json: 114,
  float4: 700,
  float8: 701,
  bpchar: 1042,
  varchar: 1043,
  numeric: 1700,
  uuid: 2950,
  jsonb: 3802,
};
const LIST_OID: Readonly<Record<Kind, number>> = { boolean: 1000, integer: 1016, text: 1009, json: 199, real: 1022 };
/** The bytes of the shorter integers. */
const INTEGERS: ReadonlyMap<number, number> = new Map([
  [OID.int2, 2],
  [OID.int4, 4],
  [OID.oid, 4],
]);
/** Types whose binary format is the same as text. */
const TEXTS = new Set([0, OID.char, OID.name, OID.text, 705, OID.bpchar, OID.varchar, OID.json]);
/** The byte before the text of a `jsonb` in binary format. */
const JSONB_VERSION = 1;

/** Types for dates and times. Their texts may differ from the texts in a table, so they are refused. */
const DATED: ReadonlyMap<number, string> = new Map([
  [1082, "date"],
  [1083, "time"],
  [1114, "timestamp"],
  [1184, "timestamptz"],
  [1186, "interval"],
  [1266, "timetz"],
]);

/** The type of a result column, as reported to the client. It stays the same for all runs of the statement. */
export interface ColumnType {
  readonly name: TypeName | "bytea";
  /** The digits after the point of a `numeric`; the length of a `bpchar`. */
  readonly size?: number | undefined;
}

type StoredKind = Kind | "bytes";

export const defaultColumnType = (kind: StoredKind): ColumnType => ({ name: kind === "bytes" ? "bytea" : USUAL[kind] });
export const oidOf = ({ name }: ColumnType): number => OID[name];
export const oidOfParam = ({ kind, isList, cast }: Param): number =>
  isList ? LIST_OID[kind] : OID[cast ?? USUAL[kind]];

/** The type that a client says it sends, if that is a number or a boolean. Text may stand for any type. */
export function kindSent(oid: number): Kind | null {
  if (oid === OID.int8 || INTEGERS.has(oid)) return "integer";
  if (oid === OID.float8 || oid === OID.float4 || oid === OID.numeric) return "real";
  return oid === OID.bool ? "boolean" : null;
}

/** The type that fits all of these values. */
export function commonKindOf(values: Iterable<SqlValue>): StoredKind {
  let common: StoredKind | null = null;
  for (const value of values) {
    if (value === null) continue;
    const kind: StoredKind = value instanceof Uint8Array ? "bytes" : kindOfValue(value);
    if (common === null || common === kind) common = kind;
    else if (common === "bytes" || kind === "bytes") return "text";
    else common = commonKind([common, kind]) ?? "text";
  }
  return common ?? "text";
}

function kindOfValue(value: string | number | bigint): Kind {
  return typeof value === "string" ? "text" : isInteger(value) ? "integer" : "real";
}

const isInteger = (value: SqlValue): boolean => typeof value === "bigint" || Number.isSafeInteger(value);

/** Encodes a value for a DataRow message. Throws InputError `other-type` if the value doesn't have the type that was reported to the
 *  client, and `out-of-range` if it is too large for that type. */
export function encode(value: SqlValue, { name, size }: ColumnType, isBinary: boolean): Buffer | null {
  if (value === null) return null;
  const kind = name === "bytea" ? "bytes" : KINDS[name];
  if (!isOf(value, kind) || (name === "uuid" && !UUID.test(String(value)))) {
    const shown = String(value).slice(0, 40);
    throw new InputError("other-type", `a column was described as ${name}, and holds ${shown}: cast it, as in x::text`);
  }
  if (value instanceof Uint8Array)
    return isBinary ? Buffer.from(value) : Buffer.from(`\\x${Buffer.from(value).toString("hex")}`);
  if (name === "bool") return isBinary ? Buffer.of(Number(value)) : Buffer.from(value ? "t" : "f");
  if (typeof value !== "string" && (kind === "integer" || kind === "real"))
    return encodeNumber(value, name as TypeName, size, isBinary);
  const text = String(value);
  if (name === "bpchar") return Buffer.from(text + " ".repeat(Math.max(0, (size ?? 0) - [...text].length)));
  if (isBinary && name === "uuid") return Buffer.from(text.replaceAll("-", ""), "hex");
  return isBinary && name === "jsonb"
    ? Buffer.concat([Buffer.of(JSONB_VERSION), Buffer.from(text)])
    : Buffer.from(text);
}

const UUID = /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i;

function encodeNumber(value: number | bigint, name: TypeName, size: number | undefined, isBinary: boolean): Buffer {
  const range = RANGES.get(name);
  const float = name === "float4" ? Math.fround(Number(value)) : Number(value);
  const fits = range ? value >= range.min && value <= range.max : name === "float8" || Number.isFinite(float);
  if (!fits) throw new InputError("out-of-range", `${range?.said ?? name} out of range`);
  if (name === "numeric") {
    const text = numericText(value, size);
    return isBinary ? numericBytes(text) : Buffer.from(text);
  }
  if (!isBinary) return Buffer.from(name === "float4" ? float4Text(float) : String(value));
  const bytes = Buffer.alloc(8);
  if (name === "float4") return bytes.subarray(0, bytes.writeFloatBE(float));
  if (name === "float8") bytes.writeDoubleBE(float);
  else bytes.writeBigInt64BE(BigInt(value));
  return bytes.subarray(-(INTEGERS.get(OID[name]) ?? 8));
}

/** The fewest digits that are read as the same float of four bytes. */
function float4Text(float: number): string {
  let digits = 1;
  while (Math.fround(Number(float.toPrecision(digits))) !== float) digits += 1;
  return String(Number(float.toPrecision(digits)));
}

function isOf(value: SqlValue, kind: StoredKind): boolean {
  if (kind === "text") return true;
  if (kind === "json") return typeof value === "string";
  if (kind === "bytes") return value instanceof Uint8Array;
  if (kind === "boolean") return value === 0 || value === 1;
  return kind === "integer" ? isInteger(value) : typeof value === "number" || typeof value === "bigint";
}

/** The most digits in the binary numerics of one message: twice as many as it could spell out. */
export const DIGITS_MAX: number = 2 ** 23;

/** Counts for all parameters of one message. */
export interface Decoded {
  digits: number;
}

/** Decodes a parameter to the type that its use in the statement needs. Throws InputError `bad-params`.
 *  @param oid the type that the client says it sends; 0 if it is the needed one */
export function decode(bytes: Buffer, oid: number, isBinary: boolean, param: Param, decoded: Decoded): SqlValue {
  const dated = DATED.get(oid);
  if (dated !== undefined) throw bad(`a parameter of type ${dated}: dates are texts in tables, so send it as a text`);
  if (param.isList) return listFrom(isBinary ? itemsIn(bytes, decoded) : itemsOf(bytes.toString("utf8")), param.kind);
  const value = isBinary ? decodeBinary(bytes, oid || oidOfParam(param), decoded) : textFrom(bytes, oid);
  if (oid === 0 && param.cast && param.kind === "integer" && !/^\s*[+-]?\d+\s*$/.test(String(value)))
    throw bad(`${JSON.stringify(String(value).slice(0, 40))} is not an integer`);
  return as(value, param.kind);
}

function textFrom(bytes: Buffer, oid: number): SqlValue {
  const text = bytes.toString("utf8");
  if (oid === OID.bool) return as(text, "boolean");
  return oid === OID.bytea && text.startsWith("\\x") ? new Uint8Array(Buffer.from(text.slice(2), "hex")) : text;
}

function as(value: SqlValue, kind: Kind): SqlValue {
  if (value === null || value instanceof Uint8Array) return value;
  if (kind === "text" || kind === "json") return String(value);
  if (typeof value !== "string") return kind === "boolean" ? Number(Boolean(value)) : value;
  if (kind === "boolean") {
    const parsed = booleanFrom(value);
    if (parsed === null) throw bad(`${JSON.stringify(value.slice(0, 40))} is not a boolean`);
    return Number(parsed);
  }
  if (!isNumeral(value)) throw bad(`${JSON.stringify(value.slice(0, 40))} is not a number`);
  const digits = /^\s*([+-]?\d{1,19})\s*$/.exec(value)?.[1];
  const integer = digits === undefined ? null : BigInt(digits.replace("+", ""));
  return integer !== null && BigInt.asIntN(64, integer) === integer ? integerOf(integer) : Number(value);
}

function listFrom(items: readonly SqlValue[], kind: Kind): string {
  const values = items.map((item) => as(item, kind));
  const literals = values.map((value) => (typeof value === "string" ? JSON.stringify(value) : String(value)));
  return `[${literals.join()}]`;
}

/** Decodes a list in binary format: its number of dimensions, whether it contains NULL, the type of its items; then length and
 *  start of each dimension; then the items. */
function itemsIn(bytes: Buffer, decoded: Decoded): SqlValue[] {
  if (bytes.length < 12) throw bad("a list of this length can't be read");
  const [dimensions, oid] = [bytes.readInt32BE(0), bytes.readInt32BE(8)];
  if (dimensions === 0) return [];
  if (dimensions !== 1) throw bad("a parameter can't be a list of lists");
  const items: SqlValue[] = [];
  for (let at = 20; at + 4 <= bytes.length;) {
    const length = bytes.readInt32BE(at);
    at += 4;
    items.push(length < 0 ? null : decodeBinary(bytes.subarray(at, at + length), oid, decoded));
    at += Math.max(0, length);
  }
  return items;
}

function decodeBinary(bytes: Buffer, oid: number, decoded: Decoded): SqlValue {
  const length = INTEGERS.get(oid);
  if (oid === OID.oid && bytes.length === length) return bytes.readUInt32BE();
  if (length !== undefined && bytes.length === length) return bytes.readIntBE(0, length);
  if (oid === OID.int8 && bytes.length === 8) return integerOf(bytes.readBigInt64BE());
  if (oid === OID.float8 && bytes.length === 8) return bytes.readDoubleBE();
  if (oid === OID.float4 && bytes.length === 4) return bytes.readFloatBE();
  if (oid === OID.bool && bytes.length === 1) return bytes[0] === 0 ? 0 : 1;
  if (oid === OID.bytea) return new Uint8Array(bytes);
  if (oid === OID.numeric) {
    if (bytes.length >= 8) decoded.digits += numericDigits(bytes);
    if (decoded.digits > DIGITS_MAX) throw bad(`the numeric parameters have more than ${DIGITS_MAX} digits together`);
    const text = bytes.length < 8 ? null : numericFrom(bytes);
    if (text === null) throw bad("a numeric parameter must be a number");
    return text;
  }
  if (oid === OID.jsonb && bytes[0] === JSONB_VERSION) return bytes.toString("utf8", 1);
  if (TEXTS.has(oid)) return bytes.toString("utf8");
  if (oid === OID.uuid && bytes.length === 16)
    return bytes.toString("hex").replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  throw bad(`a parameter of type ${DATED.get(oid) ?? oid} is taken as text only`);
}

function bad(why: string): InputError {
  return new InputError("bad-params", why);
}

import { decodeRow, lifeOf, mayHide, type PlainValue, plainValues, type Row } from "../../../crdt/index.ts";
import { conflictsOf } from "../../core/conflicts/conflict.ts";
import { LWW, type Policy } from "../../core/conflicts/policy.ts";
import { project, type Shown } from "../../core/conflicts/projection.ts";
import type { ShownRegister } from "../../core/conflicts/register-merge.ts";
import type { Column, Declaration } from "../../core/metadata/tables.ts";
import { fromUtf8 } from "../../kernel/bytes.ts";
import { isJsonType, isTextType } from "../../kernel/content-types.ts";
import { isMarkKey } from "../../kernel/device-mark-keys.ts";
import { VALUE_FIELD } from "../../kernel/redis-fields.ts";
import type { RowRead } from "../../storage/store.ts";
import { forReaders } from "../values/file-values.ts";
import { integerOf, type SqlValue } from "./api.ts";

// Maps a record to the columns of its table.

/** A record as a row of a table. */
export interface TableRow {
  readonly key: string;
  /** The values of the columns, in the order of the declaration. */
  readonly values: readonly SqlValue[];
  readonly conflict: boolean;
  readonly expiresMs: number | null;
}

export interface Found {
  readonly row: Row;
  readonly expiresMs?: number;
}

/** Makes a row from a record; null if the record has no visible value. */
export function tableRow(declaration: Declaration, key: string, found: Found, policy: Policy): TableRow | null {
  const shown = project(found.row, policy);
  if (shown === null) return null;
  return {
    key,
    values: cellsOf(declaration, key, shown),
    conflict: found.row.cells.size > 1 && conflictsOf(found.row, policy).length > 0,
    expiresMs: found.expiresMs ?? null,
  };
}

/** Makes a row from a stored record, for a process without access to the replica. `unclear` means that only the replica
 *  can determine the current value: the record is damaged, is in conflict, can expire, or has duplicates of a value. */
export function storedRow(declaration: Declaration, { key, body, conflict }: RowRead): TableRow | null | "unclear" {
  if (isMarkKey(key)) return null;
  if (body === null || conflict) return "unclear";
  const plain = plainValues(body);
  // A Redis number clashes with other fields, though an earlier release may have stored the row without a conflict.
  if (plain && (plain.length === 1 || plain.every(({ field }) => field !== VALUE_FIELD)))
    return { key, values: cellsOf(declaration, key, shownOf(plain)), conflict: false, expiresMs: null };
  const row = decodeRow(body);
  if (lifeOf(row) !== null || mayHide(row)) return "unclear";
  const made = tableRow(declaration, key, { row }, LWW);
  return made?.conflict ? "unclear" : made;
}

function shownOf(values: readonly PlainValue[]): Shown {
  const fields = new Map<string, Shown>();
  for (const { field, contentType, bytes } of values) {
    const shown = { type: "register", contentType, bytes, cell: null } as const;
    if (field === null) return shown;
    fields.set(field, shown);
  }
  return { type: "map", fields };
}

function cellsOf({ columns }: Declaration, key: string, shown: Shown): readonly SqlValue[] {
  const values = new Values();
  return columns.map((column) => {
    if (column.segment !== undefined) return cellOf(column, segmentOf(key, column.segment, column.type));
    const value = values.at(shown, column.path);
    return cellOf(
      column,
      value === undefined && column.defaultJson !== undefined ? JSON.parse(column.defaultJson) : value,
    );
  });
}

/** A segment of a key, counted from 1. An integer column takes decimal digits, which may be padded with zeros so that keys sort. */
function segmentOf(key: string, segment: number, type: Column["type"]): Plain {
  const text = key.split("/", segment)[segment - 1];
  return type === "integer" && text !== undefined && /^-?\d+$/.test(text) ? BigInt(text) : text;
}

/** JSON, or a counter's number. Undefined if there is no value, and null for a value that no column can show, such as bytes. */
type Plain = unknown;

/** Parses each register once, however many columns use it. */
class Values {
  readonly #known = new Map<ShownRegister, Plain>();

  at(shown: Shown, path: readonly string[]): Plain {
    let place: Shown | undefined = shown;
    let depth = 0;
    for (; place?.type === "map" && depth < path.length; depth++) place = place.fields.get(path[depth] ?? "");
    return place && path.slice(depth).reduce<Plain>(inside, this.#plain(place));
  }

  #plain(shown: Shown): Plain {
    switch (shown.type) {
      case "register":
        if (!this.#known.has(shown)) this.#known.set(shown, valueIn(shown));
        return this.#known.get(shown);
      case "set":
        return shown.elements.map((element) => (element instanceof Uint8Array ? null : element));
      case "document":
        return null;
      case "map":
        return Object.fromEntries([...shown.fields].map(([name, field]) => [name, this.#plain(field)]));
      default:
        return shown.value;
    }
  }
}

/** JSON.parse would round such an integer. */
const LARGE_INTEGER = /^-?[1-9]\d{15,}$/;

function valueIn(shown: ShownRegister): Plain {
  const { contentType, bytes } = forReaders(shown);
  const isJson = isJsonType(contentType);
  if (!isJson && !isTextType(contentType)) return null;
  try {
    const text = fromUtf8(bytes);
    if (!isJson) return text;
    return LARGE_INTEGER.test(text) ? BigInt(text) : JSON.parse(text);
  } catch {
    return null; // clients may store any bytes under these types
  }
}

function inside(value: Plain, name: string): Plain {
  if (typeof value !== "object" || value === null || !Object.hasOwn(value, name)) return undefined;
  return Array.isArray(value) && name === "length" ? undefined : (value as Record<string, Plain>)[name];
}

/** The value for a column; null if it doesn't have the column's type. Values are never invented. */
function cellOf({ type }: Column, value: Plain): SqlValue {
  if (value === undefined || value === null) return null;
  switch (type) {
    case "text":
      return typeof value === "object" ? null : String(value);
    case "boolean":
      return typeof value === "boolean" ? Number(value) : null;
    case "json":
      if (typeof value === "bigint") return String(value);
      return JSON.stringify(value, (_, inner: Plain) => (typeof inner === "bigint" ? safeOf(inner) : inner));
    case "integer":
      if (typeof value === "bigint") return BigInt.asIntN(64, value) === value ? integerOf(value) : null;
      return Number.isSafeInteger(value) ? (value as number) : null;
    case "real":
      return typeof value === "bigint" || typeof value === "number" ? Number(value) : null;
  }
}

/** JSON.stringify can't write larger integers. */
function safeOf(value: bigint): number | null {
  const integer = integerOf(value);
  return typeof integer === "number" ? integer : null;
}

import {
  type Cell,
  cellsMetBy,
  decodeElement,
  type ElementValue,
  encodeElement,
  type Op,
} from "../../../crdt/index.ts";
import type { Policy } from "../../core/conflicts/policy.ts";
import {
  cellsOf,
  fieldsOf,
  joinedCells,
  project,
  projectAt,
  type Shown,
  typeAt,
  typeShown,
  winnerAt,
} from "../../core/conflicts/projection.ts";
import { isApartFromHash, isOfNumber } from "../../core/conflicts/redis-numbers.ts";
import { firstExpiry } from "../../core/conflicts/shown-expiry.ts";
import { forReaders, type RecordState, shownView, toJson } from "../../db/api.ts";
import { isJsonType } from "../../kernel/content-types.ts";
import { BINARY_TYPE, COUNT_FIELD, integerIn, TEXT_TYPE, VALUE_FIELD } from "../../kernel/redis-fields.ts";
import { binaryOf, binaryOfText, bytesOf, ReplyError, textOf } from "./replies.ts";

// How Redis' values are stored as records. A string is a register, a hash is a map, and a set is a set, as `starling import` writes them.
//
// Applications SET a number and then INCR it. A register can't be incremented, and a counter can't be set: two regions that each set it to
// 24 would read 48. So such a number has two parts, a register and a counter, and a read adds them:
//
//   a string         {"$value": "5", "$count": 2}
//   a hash's field   {"age": "5", "$count:age": 2}
//
// A number that was only ever incremented is a plain counter. src/core/conflicts/redis-numbers.ts says how all readers
// see a key at which concurrent commands have left two of these layouts.

export type Kind = "none" | "string" | "hash" | "set" | "document";

/** If concurrent writes have left several types, the policy chooses one, as it does over HTTP. */
export function kindOf(record: RecordState): Kind {
  const { row, policy } = record;
  if (row.cells.size === 0) return "none";
  const known = typeShown(row);
  if (known === "register") return "string";
  const hasNumber = (): boolean => cellsAt(record, VALUE_FIELD).length + cellsAt(record, COUNT_FIELD).length > 0;
  if (known === "map" && !hasNumber()) return "hash";
  const cells = known === null || known === "map" ? cellsOf(row) : [];
  const type = cells.length > 0 ? typeAt(winnerAt(cells, 0, policy), 0) : known;
  if (type === "map") return hasNumber() && isNumber(cells) ? "string" : "hash";
  if (type === "set") return type;
  return type === "document" || type === "yjs" || type === "automerge" ? "document" : "string";
}

/** True if the map that a row shows is a number: it has `$value`, or nothing but `$count`. */
function isNumber(cells: readonly Cell[]): boolean {
  const inMap = cells.filter((cell) => cell.path.length > 0 && !isApartFromHash(cell));
  return inMap.some(({ path }) => path[0] === VALUE_FIELD) || inMap.every(isOfNumber);
}

/** False if the key is absent. Throws WRONGTYPE if it has another kind. */
export function exists(record: RecordState, wanted: Kind): boolean {
  const kind = kindOf(record);
  if (kind === "none" || kind === wanted) return kind === wanted;
  throw new ReplyError("WRONGTYPE Operation against a key holding the wrong kind of value");
}

export function removal(...path: string[]): Op {
  return { path, removeAll: true };
}

export function assignment(binary: string, ...path: string[]): Op {
  const contentType = textOf(binary) === null ? BINARY_TYPE : TEXT_TYPE;
  return { path, slot: { op: "assign", contentType, bytes: bytesOf(binary) } };
}

export function increment(by: bigint, ...path: string[]): Op {
  return { path, slot: { op: "increment", by } };
}

/** The cells of a field. In a large map, this is a search and not a scan. */
export function cellsAt({ row }: RecordState, field: string): Cell[] {
  return cellsMetBy(removal(field), row);
}

export function isRegister({ content }: Cell): boolean {
  return content.kind === "register";
}

/** The cells at the key itself, and not in a field. */
export function cellsAtKey({ row }: RecordState): Cell[] {
  return [...row.cells.values()].filter(({ path }) => path.length === 0);
}

/** The value of a string or a field: its bytes, or a number if it has a counter. */
export type Scalar = string | bigint;

/** Null if the key is absent. Throws WRONGTYPE. */
export function stringOf(record: RecordState): string | null {
  return scalarOf(record)?.toString() ?? null;
}

/** Null if the key is absent. Throws WRONGTYPE. */
export function scalarOf(record: RecordState): Scalar | null {
  if (!exists(record, "string")) return null;
  const shown = project(record.row, record.policy);
  const parts = shown?.type === "map" ? [shown.fields.get(VALUE_FIELD), shown.fields.get(COUNT_FIELD)] : [shown];
  return valueOfParts(parts, false);
}

/** True if the visible value is a map, as that of a number in two parts is. */
export function showsMap({ row, policy }: RecordState): boolean {
  return project(row, policy)?.type === "map";
}

/** When the value that a read returns expires (wall ms); undefined if it never does. */
export function expiresMsOf(record: RecordState): number | undefined {
  if (!record.phases || kindOf(record) !== "string") return record.expiresMs;
  // A text wins over concurrent increments, so their expiry changes nothing.
  const now = stringOf(record);
  return firstExpiry(
    record.phases,
    (row) => kindOf({ ...record, row }) !== "string" || stringOf({ ...record, row }) !== now,
  );
}

/** The value of a hash's field, from the cells of the field and of its counter. Null if there are none. */
export function fieldValueOf(own: readonly Cell[], counted: readonly Cell[], policy: Policy): Scalar | null {
  const parts = fieldsOf(joinedCells([...own, ...counted]), 0).map(([, cells]) => projectAt(cells, 1, policy));
  return valueOfParts(parts, true);
}

/** The register plus the counters, among the visible parts of a value. If the register is no integer, a SET was
 *  concurrent with the increments, and wins. Values of other types, which only HTTP can write, read as their JSON.
 *  @param isField true if a JSON string reads without its quotes: that is how maps have their texts */
function valueOfParts(parts: readonly (Shown | null | undefined)[], isField: boolean): Scalar | null {
  let register: Extract<Shown, { type: "register" }> | null = null;
  let [count, other]: [bigint | null, string | null] = [null, null];
  for (const shown of parts) {
    if (shown?.type === "register") register ??= shown;
    else if (shown?.type === "counter") count = (count ?? 0n) + shown.value;
    else if (shown) other = binaryOfText(toJson(shownView(shown)));
  }
  if (!register) return count ?? other;
  const { contentType, bytes } = forReaders(register);
  const value = isField && isJsonType(contentType) ? unquoted(binaryOf(bytes)) : binaryOf(bytes);
  const base = count === null ? null : integerIn(value);
  return base === null ? value : base + (count ?? 0n);
}

function unquoted(json: string): string {
  try {
    return json.startsWith('"') ? binaryOfText(JSON.parse(textOf(json) ?? "")) : json;
  } catch {
    return json; // whatever its content type says, the value is not JSON
  }
}

/** The element that stores a member of a set. */
export function elementOf(member: string): Uint8Array {
  return encodeElement(textOf(member) ?? bytesOf(member));
}

/** All elements that read as this member. HTTP can add the number 5 as well as the text "5". */
export function elementsLike(member: string): Uint8Array[] {
  const values: ElementValue[] = [bytesOf(member)];
  const text = textOf(member);
  if (text !== null) values.push(text);
  if (Number.isFinite(Number(member)) && String(Number(member)) === member) values.push(Number(member));
  if (member === "true" || member === "false") values.push(member === "true");
  return values.map(encodeElement);
}

/** Undefined if the cell is no member of the set at the key. */
export function memberIn({ path, content }: Cell): string | undefined {
  if (content.kind !== "element" || path.length > 0) return undefined;
  const value = decodeElement(content.element);
  return value instanceof Uint8Array ? binaryOf(value) : binaryOfText(String(value));
}

export function membersIn(cells: Iterable<Cell>): Set<string> {
  const members = new Set<string>();
  for (const cell of cells) {
    const member = memberIn(cell);
    if (member !== undefined) members.add(member);
  }
  return members;
}

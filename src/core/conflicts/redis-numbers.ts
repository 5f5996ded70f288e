import type { BackOp, Cell, Op, Row } from "../../../crdt/index.ts";
import { cellsMetBy, isOfCounter, onlyRemoves, samePath, startsWith } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import {
  BINARY_TYPE,
  COUNT_FIELD,
  COUNT_PREFIX,
  integerIn,
  TEXT_TYPE,
  VALUE_FIELD,
} from "../../kernel/redis-fields.ts";

// How all readers see the numbers of the Redis protocol (src/api/redis/layout.ts). A writer chooses a number's layout
// by what its node has, so concurrent commands can store one number as two types, or two types as one map:
//
//   commands                      stored                          read as
//   INCRBY k 7 ‖ SET k 100        7, and {"$value": "100"}        {"$value": "100", "$count": 7}
//   HINCRBY k n 7 ‖ HSET k n 100  {"n": 7}, and {"n": "100"}      {"n": "100", "$count:n": 7}
//   SET k 5 ‖ HSET k f v          {"$value": "5", "f": "v"}       a clash of {"$value": "5"} and {"f": "v"}
//   INCR k ‖ DEL k; HSET k f v    {"$count": 1, "f": "v"}         a clash of {"$count": 1} and {"f": "v"}
//
// The rules depend only on the row, and change nothing that is stored. They apply only to what the Redis protocol
// writes: a JSON value beside a counter remains a clash, and a map with a JSON field `$value` remains one map.

/** A part of a number whose key is also a hash. */
interface NumberCell extends Cell {
  readonly isApart: true;
}

/** True for the cells of a number that clashes with a hash. Only `cellsAsRead` returns such cells. */
export function isApartFromHash(cell: Cell): boolean {
  return "isApart" in cell;
}

/** The cells of a row, each at the path where readers see it. Returns its argument if no rule applies. */
export function cellsAsRead(cells: readonly Cell[]): readonly Cell[] {
  if (cells.length < 2) return cells;
  const hasHash = hasNumberAndHash(cells);
  const joined = withFieldCounts(withKeyCount(cells, hasHash));
  return hasHash ? joined.map((cell) => (isOfNumber(cell) ? apart(cell) : cell)) : joined;
}

/** Counters alone don't show that Redis clients wrote a map: `{"$count": 1, "n": 2}` may be the map of an HTTP client. */
function hasNumberAndHash(cells: readonly Cell[]): boolean {
  if (cells.some(isSetNumber)) return cells.some(isOfHash);
  return cells.some(isKeyCount) && cells.some((cell) => isOfHash(cell) && isString(cell));
}

/** The cells of a row that can win a clash at its key. An increment fails on a text and on a hash, so it doesn't win
 *  against the write that put one in the place of its number, however late it is. */
export function contendersAtKey(cells: readonly Cell[]): readonly Cell[] {
  const hasText = cells.some((cell) => cell.path.length === 0 && isString(cell));
  const loses = (cell: Cell): boolean =>
    cell.path.length === 0 ? hasText && isCounter(cell) : isApartFromHash(cell) && isKeyCount(cell);
  return cells.some(loses) ? cells.filter((cell) => !loses(cell)) : cells;
}

/** True for what INCR writes beside a number that was SET. */
export function isKeyCount(cell: Cell): boolean {
  return cell.path.length === 1 && cell.path[0] === COUNT_FIELD && isCounter(cell);
}

/** True for a cell in the field `$value` or `$count`. */
export function isOfNumber({ path: [field] }: Cell): boolean {
  return field === VALUE_FIELD || field === COUNT_FIELD;
}

function apart(cell: Cell): NumberCell {
  return { ...cell, isApart: true };
}

/** A counter at the key reads as `$count` if the key also has a number in two parts. */
function withKeyCount(cells: readonly Cell[], hasHash: boolean): readonly Cell[] {
  const isAtKey = (cell: Cell): boolean => cell.path.length === 0 && isCounter(cell);
  if (!cells.some(isAtKey)) return cells;
  const inFields = cells.filter(({ path }) => path.length > 0);
  const parts = inFields.filter(isOfNumber);
  const isNumber = parts.length > 0 && parts.every(isInLayout) && (hasHash || parts.length === inFields.length);
  return isNumber ? cells.map((cell) => (isAtKey(cell) ? { ...cell, path: [COUNT_FIELD] } : cell)) : cells;
}

function isInLayout(cell: Cell): boolean {
  return cell.path.length === 1 && (cell.path[0] === COUNT_FIELD ? isCounter(cell) : cell.content.kind === "register");
}

/** A counter in a field reads as `$count:FIELD` if HSET has also written the field. A field stays as it is if it, or
 *  the field of its count, has any other type. */
function withFieldCounts(cells: readonly Cell[]): readonly Cell[] {
  const counted = new Set<string | undefined>();
  for (const cell of cells) if (cell.path.length === 1 && isCounter(cell)) counted.add(cell.path[0]);
  if (counted.size === 0) return cells;
  const fields = new Set(
    cells.filter((cell) => counted.has(cell.path[0]) && isOfHash(cell) && isString(cell)).map(({ path }) => path[0]),
  );
  if (fields.size === 0) return cells;
  for (const cell of cells) {
    const [field] = cell.path;
    if (field === undefined || (cell.path.length === 1 && isCounter(cell))) continue;
    if (field.startsWith(COUNT_PREFIX)) fields.delete(field.slice(COUNT_PREFIX.length));
    if (cell.path.length > 1 || cell.content.kind !== "register") fields.delete(field);
  }
  if (fields.size === 0) return cells;
  return cells.map((cell) =>
    fields.has(cell.path[0]) && isCounter(cell) ? { ...cell, path: [COUNT_PREFIX + cell.path[0]] } : cell,
  );
}

/** True for what SET writes for an integer. */
export function isSetNumber(cell: Cell): boolean {
  const { path, content } = cell;
  if (path.length !== 1 || path[0] !== VALUE_FIELD || content.kind !== "register" || !isString(cell)) return false;
  return content.bytes.length <= INTEGER_BYTES_MAX && integerIn(String.fromCharCode(...content.bytes)) !== null;
}

/** A sign and 19 digits. */
const INTEGER_BYTES_MAX = 20;

/** True for what HSET and HINCRBY write. */
function isOfHash(cell: Cell): boolean {
  return cell.path.length === 1 && !isOfNumber(cell) && (isString(cell) || isCounter(cell));
}

/** True for a register with a content type that the Redis protocol writes. */
function isString({ content }: Cell): boolean {
  return content.kind === "register" && (content.contentType === TEXT_TYPE || content.contentType === BINARY_TYPE);
}

function isCounter({ content }: Cell): boolean {
  return isOfCounter(content);
}

/** Refuses to remove or reset a count that is read in another field than it is stored in, because the operation would
 *  not reach it. Throws InputError `wrong-type`. */
export function mustReachCounts(shown: () => Row, ops: readonly (Op | BackOp)[]): void {
  for (const op of ops) {
    const [field = ""] = op.path;
    const isCount = op.path.length === 1 && (field === COUNT_FIELD || field.startsWith(COUNT_PREFIX));
    if (!isCount || !onlyRemoves(op)) continue;
    const row = shown();
    const stored = field === COUNT_FIELD ? [] : [field.slice(COUNT_PREFIX.length)];
    const isLeft = (cell: Cell): boolean => samePath(cell.path, stored) && isCounter(cell);
    const left = cellsMetBy({ path: stored, removeAll: true }, row).find(isLeft);
    if (!left || ops.some((other) => onlyRemoves(other) && startsWith(stored, other.path))) continue;
    if (!cellsAsRead([...row.cells.values()]).includes(left))
      throw new InputError(
        "wrong-type",
        `field ${JSON.stringify(field)} has increments from before its number was set: increment it, or replace the whole number`,
      );
  }
}

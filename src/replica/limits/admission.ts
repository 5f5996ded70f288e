import type { BackOp, Cell, Op, Row } from "../../../crdt/index.ts";
import { cellsBelow, countBelow, largeCells, MAX_DEPTH, MAX_STEP, register, samePath } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { isWellFormed, utf8Length } from "../../kernel/bytes.ts";
import type { Limits } from "../../runtime/config/types.ts";
import type { ClientWrite } from "../types/records.ts";

// Admission control: the limits on keys, values and siblings. They refuse only local writes, because a merge never
// refuses (I3).

const BUCKET = /^[a-z0-9._-]{1,64}$/;

/** Refuses bad requests before a write is planned. A merge never refuses (I3). */
export function checkRequest(request: ClientWrite, limits: Limits): void {
  checkKey(request.bucket, request.key, limits);
  if (request.ops.length > limits.opsPerRequest && !request.hasOwnOpsLimit)
    throw new InputError(
      "too-many-ops",
      `a request has ${request.ops.length} ops; the limit is ${limits.opsPerRequest} (limits.ops_per_request)`,
    );
  if (request.reason !== undefined && request.reason.length > 256)
    throw new InputError("reason-too-long", "a reason has at most 256 characters");
  for (const op of request.ops) checkOp(op, limits);
}

export function checkKey(bucket: string, key: string, limits: Limits): void {
  if (!BUCKET.test(bucket))
    throw new InputError(
      "bad-bucket",
      `a bucket's name is 1 to 64 of a-z 0-9 . _ -; this is ${JSON.stringify(bucket.slice(0, 80))}`,
    );
  if (!isWellFormed(key))
    throw new InputError("bad-key", "a key must be valid Unicode: it holds half of a surrogate pair");
  const keyBytes = utf8Length(key);
  if (keyBytes < 1) throw new InputError("bad-key", "a key has at least one byte");
  if (keyBytes > limits.keyBytes)
    throw new InputError(
      "key-too-large",
      `key is ${keyBytes} bytes; the limit is ${limits.keyBytes} (limits.key_bytes)`,
    );
}

function checkOp(op: Op | BackOp, limits: Limits): void {
  if (op.path.length > MAX_DEPTH)
    throw new InputError("too-deep", `maps nest at most ${MAX_DEPTH} deep; this path has ${op.path.length} fields`);
  for (const field of op.path) {
    if (!isWellFormed(field)) throw new InputError("bad-field", "a field's name must be valid Unicode");
    checkSize("field name", utf8Length(field), limits.keyBytes, "limits.key_bytes", "field-too-large");
  }
  if (!("slot" in op)) return;
  if (op.slot.op === "assign")
    checkSize("value", op.slot.bytes.length, limits.valueBytes, "limits.value_bytes", "value-too-large");
  if (op.slot.op === "add" || op.slot.op === "remove")
    for (const element of op.slot.elements)
      checkSize("element", element.length, limits.keyBytes, "limits.key_bytes", "element-too-large");
  if (op.slot.op === "increment" && (op.slot.by > MAX_STEP || op.slot.by < -MAX_STEP))
    throw new InputError("increment-too-large", "an increment lies between -2^63 and 2^63");
}

function checkSize(what: string, bytes: number, limit: number, name: string, slug: string): void {
  if (bytes > limit) throw new InputError(slug, `${what} is ${bytes} bytes; the limit is ${limit} (${name})`);
}

/** Refuses a write only if it raises the number of siblings above the limit (`checkRowSize`: the size). Other writes
 *  may resolve the conflict. */
export function checkGrowth(before: Row, after: Row, ops: readonly (Op | BackOp)[], limits: Limits): void {
  if (after.cells.size <= limits.siblings) return;
  const values = ops.filter((op) => !("removeAll" in op || ("slot" in op && op.slot.op !== "assign")));
  for (const op of values.length > OPS_FEW ? crowded(after, values, limits.siblings) : values) {
    const count = siblingsAt(after, op.path);
    if (count > limits.siblings && count > siblingsAt(before, op.path))
      throw new InputError(
        "too-many-siblings",
        `the record would have ${count} concurrent values; the limit is ${limits.siblings} (limits.siblings): resolve the conflict, or send the Starling-Context of a read`,
      );
  }
}

/** With more operations than this, only crowded paths are checked: scanning all values per operation is quadratic in a
 *  large map. */
const OPS_FEW = 8;

/** The operations whose path has more than `max` values. */
function crowded<T extends Op | BackOp>(row: Row, ops: readonly T[], max: number): T[] {
  const large = largeCells(row);
  if (large) return ops.filter(({ path }) => countBelow(large, path) > max);
  const counts = new Map<string, number>();
  for (const { path } of row.cells.values()) {
    const at = JSON.stringify(path);
    counts.set(at, (counts.get(at) ?? 0) + 1);
  }
  return ops.filter(({ path }) => (counts.get(JSON.stringify(path)) ?? 0) > max);
}

/** All cells, or at least those at this path. */
function cellsFrom(row: Row, path: readonly string[]): Cell[] {
  const large = largeCells(row);
  return large ? cellsBelow(large, path) : [...row.cells.values()];
}

function siblingsAt(row: Row, path: readonly string[]): number {
  const cells = cellsFrom(row, path).filter((c) => c.content.kind === "register" && samePath(c.path, path));
  return cells.length === 0 ? 0 : register.show(cells).length;
}

export function checkRowSize(beforeBytes: number, afterBytes: number, limits: Limits): void {
  if (afterBytes > limits.rowBytes && afterBytes > beforeBytes)
    throw new InputError(
      "row-too-large",
      `the record would be ${afterBytes} bytes; the limit is ${limits.rowBytes} (limits.row_bytes)`,
    );
}

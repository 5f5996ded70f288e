import type { Cell, LineType, Op, RunSums, SlotOp, SlotType } from "../../../crdt/index.ts";
import {
  decodeElement,
  encodeElement,
  LINE_TYPES,
  MAX_ADDS,
  MAX_STEP,
  sizeOf,
  slotTypeOf,
} from "../../../crdt/index.ts";
import type { Shown } from "../../core/conflicts/projection.ts";
import { assertNever, InputError, InternalError } from "../../kernel/assert.ts";
import { SIBLINGS_TYPE } from "../../kernel/content-types.ts";
import { isHoldType } from "../../replica/escrow/hold.ts";
import type { ValueForm } from "./file-values.ts";
import { isObject, type JsonObject, member, RawJson, type View } from "./json.ts";
import { boundsFrom, deeper } from "./ops.ts";
import {
  boundsView,
  contentFrom,
  contentView,
  elementFrom,
  elementView,
  exactValue,
  integerFrom,
  JSON_TYPE,
} from "./values.ts";

// Reads and writes values in JSON that names their type.

// ---- lines of import: the operations that they become

export function typeOf(line: JsonObject): LineType {
  const type = member(line, "type") ?? "register";
  const known = LINE_TYPES.find((name) => name === type);
  if (!known) throw new InputError("unknown-type", `type must be one of ${LINE_TYPES.join(", ")}`);
  return known;
}

/** Appends the operations that replace whatever is at a path with this value. */
export function writeTyped(line: JsonObject, path: readonly string[], ops: Op[]): void {
  const type = typeOf(line);
  const value = member(line, "value");
  if (value === undefined) throw new InputError("bad-record", "a record must have a value");
  if (type !== "counter" && hasBounds(line)) throw new InputError("bad-record", "only a counter has a min and a max");
  switch (type) {
    case "register":
      ops.push({ path, slot: assignFrom(line) });
      return;
    case "counter":
      if (hasBounds(line)) {
        ops.push({ path, removeAll: true }, { path, slot: { op: "bound", ...boundsFrom(boundsIn(line)) } });
        return;
      }
      ops.push({ path, slot: { op: "reset" } });
      for (const by of stepsTo(integerFrom(value, "a counter's value")))
        ops.push({ path, slot: { op: "increment", by } });
      return;
    case "flag":
      if (typeof value !== "boolean") throw new InputError("bad-record", "a flag's value must be true or false");
      ops.push({ path, slot: { op: value ? "enable" : "disable" } });
      return;
    case "set":
      writeSet(value, path, ops);
      return;
    case "map":
      writeMap(value, path, ops);
      return;
    default:
      assertNever(type);
  }
}

const BOUNDS = ["min", "max"] as const;

function hasBounds(line: JsonObject): boolean {
  return BOUNDS.some((name) => member(line, name) !== undefined);
}

function boundsIn(line: JsonObject): Parameters<typeof boundsFrom>[0] {
  return { value: member(line, "value"), min: member(line, "min"), max: member(line, "max") };
}

/** The most increments that an import uses to write a very large counter. */
const MAX_STEPS = 64;

function stepsTo(value: bigint): bigint[] {
  const step = value < 0n ? -MAX_STEP : MAX_STEP;
  const fullSteps = value / step;
  if (fullSteps > MAX_STEPS)
    throw new InputError("bad-integer", `a counter's value must be within ${MAX_STEPS} times 2^63`);
  const rest = value - fullSteps * step;
  return [...Array.from({ length: Number(fullSteps) }, () => step), ...(rest === 0n && fullSteps > 0n ? [] : [rest])];
}

/** The assignment of a register's value, with its content type. */
export function assignFrom(value: JsonObject): SlotOp {
  return { op: "assign", ...contentFrom(member(value, "value"), contentTypeOf(value)) };
}

function contentTypeOf(line: JsonObject): string | undefined {
  const contentType = member(line, "contentType");
  // An imported hold has taken nothing from a counter here, so it becomes a plain value. Earlier releases also stored SIBLINGS_TYPE.
  if (typeof contentType === "string")
    return isHoldType(contentType) || contentType === SIBLINGS_TYPE ? JSON_TYPE : contentType;
  if (contentType === undefined) return contentType;
  throw new InputError("bad-content-type", "contentType must be text");
}

function writeSet(value: unknown, path: readonly string[], ops: Op[]): void {
  if (!Array.isArray(value)) throw new InputError("bad-record", "a set's value must be an array of elements");
  ops.push({ path, slot: { op: "clear" } });
  for (let at = 0; at < value.length; at += MAX_ADDS) {
    const batch: readonly unknown[] = value.slice(at, at + MAX_ADDS);
    ops.push({ path, slot: { op: "add", elements: batch.map((element) => encodeElement(elementFrom(element))) } });
  }
}

function writeMap(value: unknown, path: readonly string[], ops: Op[]): void {
  if (!isObject(value)) throw new InputError("bad-record", "a map's value must be an object of fields");
  if (path.length === 0) ops.push({ path, removeAll: true });
  for (const field of Object.keys(value)) {
    const inside = member(value, field);
    const at = deeper(path, field);
    if (isTyped(inside)) writeTyped(inside, at, ops);
    else ops.push({ path: at, slot: { op: "assign", ...contentFrom(inside) } });
  }
}

/** True if an object has only members that a typed field may have. Other members make it a plain value. */
export function hasTypedMembers(field: JsonObject, type: unknown): boolean {
  const more: readonly string[] = type === "counter" ? BOUNDS : [];
  return Object.keys(field).every((name) => ["type", "value", "contentType", ...more].includes(name));
}

/** True for `{"type","value"}` with nothing else but a content type and bounds. Any other object is a value to store. */
function isTyped(value: unknown): value is JsonObject {
  if (!isObject(value) || !Object.hasOwn(value, "value") || typeof member(value, "type") !== "string") return false;
  return hasTypedMembers(value, member(value, "type"));
}

// ---- lines of export

type Typed = {
  readonly type: LineType | "document";
  readonly value: View;
  readonly contentType?: string;
  readonly min?: View;
  readonly max?: View;
};

export function typedView(shown: Shown, form: ValueForm): Typed {
  switch (shown.type) {
    case "register":
      return { type: "register", ...exactValue(form(shown)) };
    case "counter":
      return { type: "counter", value: shown.value, ...boundsView(shown) };
    case "flag":
      return { type: "flag", value: true };
    case "set":
      return { type: "set", value: shown.elements.map(elementView) };
    case "document":
      return { type: "document", value: { engine: shown.engine } };
    case "map":
      return {
        type: "map",
        value: new Map([...shown.fields].map(([field, inside]) => [field, fieldView(inside, form)])),
      };
  }
}

/** A register is written as plain JSON if that preserves it exactly, unless it would look like a typed field. */
function fieldView(shown: Shown, form: ValueForm): View {
  if (shown.type !== "register") return typedView(shown, form);
  const exact = exactValue(form(shown));
  const isBare = exact.contentType === undefined && !looksTyped(exact.value);
  return isBare ? exact.value : { type: "register", ...exact };
}

function looksTyped(value: View): boolean {
  return value instanceof RawJson && value.text.startsWith("{") && isTyped(JSON.parse(value.text));
}

// ---- one dot

/** The sum of what earlier runs of a node have counted. After a move, resets and duplicates survive only as the `cancelled` amounts. */
function sumsView(runs: readonly RunSums[]): { readonly [name: string]: View } {
  const plus = runs.reduce((sum, run) => sum + run.plus - run.cancelled.plus, 0n);
  const minus = runs.reduce((sum, run) => sum + run.minus - run.cancelled.minus, 0n);
  return { value: plus - minus, plus, minus, runs: runs.length };
}

/** The content of one dot. */
export function cellView({ content }: Cell): { readonly type: SlotType; readonly [name: string]: View | undefined } {
  const type = slotTypeOf(content);
  switch (content.kind) {
    case "register":
      return { type, value: contentView(content), contentType: content.contentType };
    case "counter":
      return { type, value: content.plus - content.minus, plus: content.plus, minus: content.minus };
    case "share":
      return { type, value: content.value, down: content.down ?? undefined, up: content.up ?? undefined };
    case "past":
      return { type, ...sumsView(content.runs) };
    case "ranges": {
      const { plus, minus } = sizeOf(content.ranges);
      return { type, value: plus - minus, plus, minus };
    }
    case "reset":
      return { type, reset: true };
    case "flag":
      return { type, value: true };
    case "element":
      return { type, value: elementView(decodeElement(content.element)) };
    case "document":
      return { type, engine: content.engine };
    case "expiry":
    case "tombstone":
      throw new InternalError("rows for readers have no expiries and no tombstones");
  }
}

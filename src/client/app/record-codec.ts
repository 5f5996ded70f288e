// Translates between the application's view of a bucket and its stored form. With `technician: storedAs("assignee", z.string())`, an edit
// of `technician` becomes an operation on `assignee`, and a read returns `assignee` as `technician`.
//
// An edit is checked for the values that it writes, but a read checks nothing. So an older version of the application can still read and
// edit a record to which a newer version has added a field, or a value of an enum.

import type { Codec, Refuse, Versions } from "../codec.ts";
import type { Op } from "../op.ts";
import { isObject, memberOf, type Path } from "../places.ts";
import type { Verb } from "../types.ts";
import type { Bounds, FileLimits } from "./kinds.ts";
import { defaultOf, type Field, isRequired, type Shape } from "./shape.ts";
import { type Fail, storedValue } from "./stored-value.ts";
import type { ZodPart } from "./zod-parts.ts";

/** The shape of the records under each prefix. No prefix begins with another. */
export type Shapes = ReadonlyMap<string, Shape>;

const MAP_OPS = ["update", "removeField"];

/** The operations that fit each shape, by their names in requests. */
const OPS: Readonly<Record<Shape["type"], readonly (Verb | (string & {}))[]>> = {
  register: ["assign"],
  file: ["attach", "assign"],
  counter: ["increment", "decrement", "reset", "bound", "take", "giveBack"],
  "bounded counter": ["bound", "take", "giveBack"],
  flag: ["enable", "disable"],
  set: ["add", "remove", "clear"],
  map: MAP_OPS,
  mapOf: MAP_OPS,
  hold: [],
};

export function codecOf(bucket: string, shapes: Shapes): Codec {
  const shapeAt = (key: string): Shape | undefined => [...shapes].find(([prefix]) => key.startsWith(prefix))?.[1];
  const failOf =
    (key: string, refuse: Refuse): Fail =>
    (path, problem, slug = "invalid-record") => {
      const field = path.join(".");
      return refuse(`${field ? `field ${field} of ${key}` : key} ${problem}`, slug, field);
    };
  return {
    encodeOps(key, ops, refuse) {
      const fail = failOf(key, refuse);
      const shape = shapeAt(key) ?? fail([], `begins with no prefix that is declared for the bucket ${bucket}`);
      return ops.map((op) => (op.op === "delete" ? op : encodeOp(shape, op, [], fail)));
    },
    checkRequired: (key, versions, refuse) => checkRequired(shapeAt(key), versions, [], failOf(key, refuse)),
    decode: (key, value) => decode(shapeAt(key), value),
    decodeOps: (key, ops) => ops.map((op) => decodeOp(shapeAt(key), op)),
    decodePath: (key, path) => decodePath(shapeAt(key), path),
  };
}

/** Finds a field by its name in code, or by its stored name. */
function fieldOf(shape: Shape | undefined, by: "name" | "stored", name: string): Field | undefined {
  if (shape?.type === "mapOf") return { name, stored: name, shape: shape.each };
  return shape?.type === "map" ? shape.fields.find((field) => field[by] === name) : undefined;
}

function encodeOp(shape: Shape, op: Op, path: Path, fail: Fail): Op {
  if (!OPS[shape.type].includes(op.op))
    fail(
      path,
      `is declared as a ${shape.type === "mapOf" ? "map" : shape.type}, which has no such operation`,
      "wrong-type",
    );
  if (shape.type === "register") return { ...op, value: storedValue(shape.schema, op.value, path, fail) };
  if (shape.type === "bounded counter" && op.op === "bound") return withBounds(shape.bounds, op, path, fail);
  if (shape.type === "file") checkFile(shape.limits, op.op === "attach" ? op : op.value, path, fail);
  if (shape.type === "set" && op.op === "add")
    return {
      ...op,
      elements: (op.elements as unknown[]).map((element) => storedValue(shape.element, element, path, fail)),
    };
  // An element that is invalid today may have been stored earlier, so its removal must pass.
  if (shape.type === "set" && op.op === "remove")
    return { ...op, elements: (op.elements as unknown[]).map((one) => storedElement(shape.element, one, fail)) };
  if (!MAP_OPS.includes(op.op)) return op;
  const inside = [...path, op.field as string];
  const field = fieldOf(shape, "name", op.field as string) ?? fail(inside, "is not declared");
  const ops = (op.ops as Op[] | undefined)?.map((inner) => encodeOp(field.shape, inner, inside, fail));
  return { ...op, field: field.stored, ...(ops && { ops }) };
}

function storedElement(schema: ZodPart, given: unknown, fail: Fail): unknown {
  try {
    return storedValue(schema, given, [], fail);
  } catch {
    return given;
  }
}

function withBounds(bounds: Bounds, op: Op, path: Path, fail: Fail): Op {
  const declared = Object.entries(bounds).filter(([, bound]) => bound !== undefined);
  for (const [name, bound] of declared)
    if ((op[name] ?? bound) !== bound) fail(path, `is declared with the ${name} ${bound}, and not ${op[name]}`);
  return { ...op, ...Object.fromEntries(declared) };
}

function checkFile({ types, maxBytes = Infinity }: FileLimits, given: unknown, path: Path, fail: Fail): void {
  const [type, size] = [memberOf(given, "type"), memberOf(given, "size")];
  if (typeof size !== "number") fail(path, "is declared as a file: call attach(…)", "wrong-type");
  if (size > maxBytes) fail(path, `may have ${maxBytes} bytes, but this file has ${size}`);
  if (types && !types.includes(type as string)) fail(path, `must have the type ${types.join(" or ")}, and not ${type}`);
}

/** A record must have its required fields, as at a node. A nested map that a merge has left incomplete may stay so. */
function checkRequired(shape: Shape | undefined, [before, after]: Versions, path: Path, fail: Fail): void {
  if (!isObject(after)) return;
  const names = shape?.type === "map" ? shape.fields.map(({ stored }) => stored) : Object.keys(after);
  for (const field of names.flatMap((name) => fieldOf(shape, "stored", name) ?? [])) {
    const members = [memberOf(before, field.stored), memberOf(after, field.stored)] as const;
    const wasMissing = path.length > 0 && before !== undefined && members[0] === undefined;
    const inside = [...path, field.name];
    if (members[1] === undefined && isRequired(field) && !wasMissing) fail(inside, "is required");
    checkRequired(field.shape, members, inside, fail);
  }
}

/** Leaves out the fields that aren't declared. They stay in the record, because an edit changes only the fields that it names. */
function decode(shape: Shape | undefined, value: unknown): unknown {
  if (shape?.type !== "map" && shape?.type !== "mapOf") return value === undefined && shape ? defaultOf(shape) : value;
  if (value !== undefined && !isObject(value)) return value;
  const entries =
    shape.type === "map"
      ? shape.fields.map((field) => [field.name, decode(field.shape, memberOf(value, field.stored))])
      : Object.entries(value ?? {}).map(([name, member]) => [name, decode(shape.each, member)]);
  return Object.fromEntries(entries.filter(([, member]) => member !== undefined));
}

function decodeOp(shape: Shape | undefined, op: Op): Op {
  const field = MAP_OPS.includes(op.op) && fieldOf(shape, "stored", op.field as string);
  if (!field) return op;
  const ops = (op.ops as Op[] | undefined)?.map((inner) => decodeOp(field.shape, inner));
  return { ...op, field: field.name, ...(ops && { ops }) };
}

function decodePath(shape: Shape | undefined, path: Path): Path {
  const [first, ...rest] = path;
  const field = first !== undefined && fieldOf(shape, "stored", first);
  return field ? [field.name, ...decodePath(field.shape, rest)] : path;
}

// Checks the kinds of a declaration once, and turns them into shapes: the form from which the codec, the JSON Schemas and the columns are
// derived.

import { isObject } from "../places.ts";
import { defaultJsonOf } from "./defaults.ts";
import type { Bounds, FieldKinds, FileLimits, Kind, Renamed, ValueSchema } from "./kinds.ts";
import { isSupported, validated, type ZodPart } from "./zod-parts.ts";

export type Shape =
  | RegisterShape
  | { readonly type: "counter" | "flag" | "hold" }
  | { readonly type: "bounded counter"; readonly bounds: Bounds }
  | { readonly type: "file"; readonly limits: FileLimits }
  | { readonly type: "set"; readonly element: ZodPart }
  | { readonly type: "map"; readonly fields: readonly Field[] }
  | { readonly type: "mapOf"; readonly each: Shape };

export interface RegisterShape {
  readonly type: "register";
  readonly schema: ZodPart;
  readonly isRequired: boolean;
  /** The JSON of the default, from which each read makes its own value. */
  readonly defaultJson: string | undefined;
}

export interface Field {
  readonly name: string;
  readonly stored: string;
  readonly shape: Shape;
}

/** A mistake in a declaration. The message begins with its place, such as `buckets.app.records["order/"].title`. */
export class DeclarationError extends Error {
  override name = "DeclarationError";

  constructor(place: string, problem: string) {
    super(`${place}: ${problem}`);
  }
}

export function placeIn(place: string, name: string): string {
  return /^[a-z_]\w*$/i.test(name) ? `${place}.${name}` : `${place}[${JSON.stringify(name)}]`;
}

/** Returns the shape of a whole record. */
export function recordShapeOf(kind: Kind, place: string): Shape {
  const shape = shapeOf(kind, place);
  if (shape.type === "register" && shape.defaultJson !== undefined)
    throw new DeclarationError(place, "only a field of map({ … }) can have a default");
  return shape;
}

function shapeOf(kind: Kind, place: string): Shape {
  if (isSchema(kind)) return registerOf(kind, place);
  switch (kind?.kind) {
    case "counter":
      checkNames(kind.bounds, ["min", "max"], "counter", place);
      return (kind.bounds.min ?? kind.bounds.max) === undefined
        ? { type: "counter" }
        : { type: "bounded counter", bounds: kind.bounds };
    case "flag":
    case "hold":
      return { type: kind.kind };
    case "file":
      checkNames(kind.limits, ["types", "maxBytes"], "file", place);
      return { type: "file", limits: kind.limits };
    case "set":
      return { type: "set", element: registerOf(kind.element, place).schema };
    case "map":
      return { type: "map", fields: fieldsOf(kind.fields, place) };
    case "mapOf":
      return { type: "mapOf", each: notHold(recordShapeOf(kind.each, place), place) };
    default:
      throw new DeclarationError(place, whyNoKind(kind));
  }
}

function whyNoKind(given: unknown): string {
  if (isRenamed(given)) return "only a field of map({ … }) can have storedAs";
  if (typeof given === "function") return "this is a function: call it, as in counter() or z.string()";
  if (isObject(given)) return "to declare fields, wrap them in map({ … })";
  return "expected a Zod schema, or map, mapOf, setOf, counter, flag, file or hold";
}

function fieldsOf(kinds: FieldKinds, place: string): Field[] {
  if (!isObject(kinds) || isSchema(kinds)) throw new DeclarationError(place, "map takes an object of fields");
  const fields: Field[] = [];
  for (const [name, given] of Object.entries(kinds)) {
    const here = placeIn(place, name);
    const stored = isRenamed(given) ? given.storedAs : name;
    if (typeof stored !== "string" || stored === "") throw new DeclarationError(here, "a stored name must be a text");
    const other = fields.find((field) => field.stored === stored);
    if (other) throw new DeclarationError(here, `the field ${other.name} has the stored name ${stored}, too`);
    fields.push({ name, stored, shape: notHold(shapeOf(isRenamed(given) ? given.of : given, here), here) });
  }
  return fields;
}

function notHold(shape: Shape, place: string): Shape {
  if (shape.type === "hold") throw new DeclarationError(place, "a hold is a record of its own, and can't be a field");
  return shape;
}

function checkNames(options: object, names: readonly string[], call: string, place: string): void {
  const unknown = isObject(options) ? Object.keys(options).find((name) => !names.includes(name)) : String(options);
  if (unknown) throw new DeclarationError(place, `${call} takes ${names.join(" and ")}, but not ${unknown}`);
}

function registerOf(schema: ValueSchema, place: string): RegisterShape {
  if (!isSchema(schema) || !isSupported(schema))
    throw new DeclarationError(place, 'expected a schema of Zod 4.7 or later, imported from "zod"');
  const defaultJson = defaultJsonOf(schema, (problem) => {
    throw new DeclarationError(place, problem);
  });
  return { type: "register", schema, isRequired: validated(schema, undefined).issues !== undefined, defaultJson };
}

function isSchema(given: unknown): given is ValueSchema {
  return "~standard" in Object(given);
}

function isRenamed(given: unknown): given is Renamed {
  return isObject(given) && "storedAs" in given && "of" in given;
}

export function isRequired({ shape }: Field): boolean {
  return shape.type === "register" && shape.isRequired;
}

/** Returns the value that a read supplies for an absent field; undefined if there is none. Maps get theirs from their fields. */
export function defaultOf(shape: Shape): unknown {
  if (shape.type === "register") return shape.defaultJson && JSON.parse(shape.defaultJson);
  if (shape.type === "counter" || shape.type === "bounded counter") return 0;
  if (shape.type === "flag") return false;
  return shape.type === "set" ? [] : undefined;
}

import { isObject, member } from "../values/json.ts";

// Finds the required fields that the nested maps of a record lack. Pure.
//
// A merge can leave a nested map incomplete: Ada drops the step { text: "Climb" } while Bob ticks it, and { done: true
// } remains. Under `required`, nodes would then refuse every edit of the whole record. So a declaration lists these
// fields in an annotation, which constrains writes and makes no stored record invalid (rules/incomplete-maps.ts). Nodes
// of 0.2.0 ignore the annotation.

/** Has an effect in the schemas that `properties` and `additionalProperties` lead to, as a declaration nests them. */
export const REQUIRED_KEYWORD = "x-starling-required";

export type FieldPath = readonly string[];

export function* missingFieldsIn(schema: unknown, value: unknown, path: FieldPath = []): Generator<FieldPath> {
  if (!isObject(schema) || !isObject(value)) return;
  const { [REQUIRED_KEYWORD]: required, properties, additionalProperties } = schema;
  for (const name of Array.isArray(required) ? required : [])
    if (!Object.hasOwn(value, name)) yield [...path, String(name)];
  for (const [name, inside] of Object.entries(value)) {
    const declared = isObject(properties) ? member(properties, name) : undefined;
    if (isObject(inside)) yield* missingFieldsIn(declared ?? additionalProperties, inside, [...path, name]);
  }
}

/** True if the value has the object that this field belongs to, but not the field. */
export function lacksField(value: unknown, field: FieldPath): boolean {
  const holder = field.slice(0, -1).reduce((at, name) => (isObject(at) ? member(at, name) : undefined), value);
  return isObject(holder) && !Object.hasOwn(holder, field.at(-1) ?? "");
}

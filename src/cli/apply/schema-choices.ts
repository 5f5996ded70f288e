import { compareExact, type Exact, isMultiple } from "../../db/schemas/exact-values.ts";
import { subschemasOf } from "../../db/schemas/subschemas.ts";
import { digitsOf } from "../framework/exact-json.ts";
import { hasMembers, type Members } from "./json-values.ts";

// Describes the values of a JSON Schema as a list of choices. Pure.
//
//   schema    { minLength: 1, anyOf: [{ type: "string" }, { const: 0 }] }
//   choices   a string that satisfies the schema and its first branch; the integer 0
//
// Each value that the schema accepts belongs to a choice. A choice may also describe values that the schema refuses.

export interface Choice {
  readonly type: string;
  /** The only value, if there is just one. */
  readonly only?: readonly [unknown];
  /** Schemas that all values of the choice satisfy. */
  readonly parts: readonly Members[];
  /** Schemas that no value of the choice satisfies. */
  readonly excluded: readonly unknown[];
}

const EVERYTHING: readonly Choice[] = [
  { type: "null", only: [null] as const },
  ...[true, false].map((value) => ({ type: "boolean", only: [value] as const })),
  ...["number", "string", "array", "object"].map((type) => ({ type })),
].map((choice) => ({ ...choice, parts: [], excluded: [] }));

/** Unions that apply together multiply the choices. Beyond this number, a union is not split. */
const CHOICES_MAX = 10_000;

/** A whole schema, in which references are resolved. */
export class RootSchema {
  readonly #root: unknown;
  readonly #subschemas: readonly Members[];
  /** An inner `$id` changes the meaning of the references below it. */
  readonly #hasInnerId: boolean;

  constructor(root: unknown) {
    this.#root = root;
    this.#subschemas = Array.from(subschemasOf(root), ([, schema]) => schema);
    this.#hasInnerId = this.#subschemas.slice(1).some((schema) => "$id" in schema);
  }

  /** Follows a JSON Pointer such as `#/$defs/address`, or an anchor. Undefined for other references. */
  targetOf(reference: unknown): unknown {
    if (this.#hasInnerId) return undefined;
    const [start, ...steps] = String(reference).split("/");
    if (start !== "#") return this.#subschemas.find(({ $anchor }) => $anchor && `#${$anchor}` === reference);
    const names = steps.map((step) => decodeURIComponent(step).replaceAll("~1", "/").replaceAll("~0", "~"));
    return names.reduce((node, name) => Object(node)[name], this.#root);
  }

  /** The choices of the values that satisfy all these parts of the schema. */
  choicesOf(schemas: readonly unknown[]): readonly Choice[] {
    return schemas.reduce<readonly Choice[]>((choices, schema) => this.#restrict(choices, schema, []), EVERYTHING);
  }

  #restrict(choices: readonly Choice[], schema: unknown, followed: readonly unknown[]): readonly Choice[] {
    if (!hasMembers(schema)) return schema === false ? [] : choices;
    if ("not" in schema && isEmptySchema(schema.not)) return [];
    let left: readonly Choice[] = choices.flatMap((choice) => withPart(choice, schema));
    if ("$ref" in schema && !followed.includes(schema.$ref))
      left = this.#restrict(left, this.targetOf(schema.$ref), [...followed, schema.$ref]);
    for (const part of listOf(schema.allOf)) left = this.#restrict(left, part, followed);
    for (const keyword of ["anyOf", "oneOf"]) {
      const [whole, branches] = [left, listOf(schema[keyword])];
      if (branches.length === 0 || whole.length * branches.length > CHOICES_MAX) continue;
      left = branches.flatMap((branch, at) => {
        const others = keyword === "oneOf" ? branches.filter((_, other) => other !== at) : [];
        return this.#restrict(whole, branch, followed).map((choice) => excluding(choice, others));
      });
    }
    return left;
  }
}

function excluding(choice: Choice, schemas: readonly unknown[]): Choice {
  return { ...choice, excluded: [...choice.excluded, ...schemas] };
}

function withPart(choice: Choice, schema: Members): Choice[] {
  const type = commonType(choice, schema);
  if (type === undefined) return [];
  const typed = excluding({ ...choice, type, parts: [...choice.parts, schema] }, "not" in schema ? [schema.not] : []);
  const values = "const" in schema ? [schema.const] : schema.enum;
  if (!Array.isArray(values)) return [typed];
  const { only } = choice;
  if (only) return values.every((value) => areDifferent(only[0], value)) ? [] : [typed];
  return values
    .filter((value) => isSubtype(typeOf(value), type))
    .map((value) => ({ ...typed, type: typeOf(value), only: [value], parts: [...typed.parts, schemaOfValue(value)] }));
}

function commonType({ type, only }: Choice, schema: Members): string | undefined {
  if (allowsType(schema, type)) return type;
  return type === "number" && !only && allowsType(schema, "integer") ? "integer" : undefined;
}

export function allowsType(schema: Members, type: string): boolean {
  // Only a schema that an earlier version has stored can have `nullable`.
  if (schema.type === undefined || (type === "null" && schema.nullable === true)) return true;
  return [schema.type].flat().some((allowed) => isSubtype(type, allowed));
}

export function isSubtype(type: string, other: unknown): boolean {
  return type === other || (type === "integer" && other === "number");
}

function typeOf(value: unknown): string {
  if (value === null || Array.isArray(value)) return value === null ? "null" : "array";
  if (!isNumber(value)) return typeof value;
  return isMultiple(exactOf(value), 1) ? "integer" : "number";
}

/** States a constant with the keywords of its type, so that it can be compared with them. */
function schemaOfValue(value: unknown): Members {
  if (isNumber(value)) return { minimum: value, maximum: value };
  if (typeof value === "string") return { minLength: [...value].length, maxLength: [...value].length };
  if (Array.isArray(value))
    return { prefixItems: value.map((item) => ({ const: item })), minItems: value.length, maxItems: value.length };
  if (!hasMembers(value)) return {};
  const required = Object.keys(value);
  const properties = Object.fromEntries(required.map((name) => [name, { const: value[name] }]));
  const { length } = required;
  return { properties, required, additionalProperties: false, minProperties: length, maxProperties: length };
}

/** False if the values are equal, and for two arrays or two objects. */
export function areDifferent(a: unknown, b: unknown): boolean {
  if (isNumber(a) && isNumber(b)) return compareExact(exactOf(a), exactOf(b)) !== 0;
  return typeOf(a) !== typeOf(b) || (typeof a !== "object" && a !== b);
}

const isNumber = (value: unknown): boolean => typeof value === "number" || digitsOf(value) !== null;

/** A number as nodes compare it: a long one by its digits. */
export function exactOf(value: unknown): Exact {
  const digits = digitsOf(value) ?? String(value);
  return Math.abs(Number(digits)) > Number.MAX_SAFE_INTEGER ? digits : Number(digits);
}

export function isEmptySchema(schema: unknown): boolean {
  return schema === true || (hasMembers(schema) && Object.keys(schema).length === 0);
}

export function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

/** The value of `properties` or of `patternProperties`. */
export function namedSchemas(value: unknown): ReadonlyMap<string, unknown> {
  return new Map(Object.entries(value ?? {}));
}

/** The schemas that `properties` and `patternProperties` have for a field. */
export function declaredFor({ properties, patternProperties }: Members, name: string): unknown[] {
  const matching = [...namedSchemas(patternProperties)].filter(([pattern]) => new RegExp(pattern, "u").test(name));
  const own = hasMembers(properties) && Object.hasOwn(properties, name) ? [properties[name]] : [];
  return [...own, ...matching.map(([, schema]) => schema)];
}

export function schemasOfField(schema: Members, name: string): unknown[] {
  const declared = declaredFor(schema, name);
  return declared.length > 0 ? declared : [schemaOfUndeclared(schema)];
}

/** Beside these keywords, what counts as unevaluated depends on other schemas, and on the value. */
const EVALUATING = ["$ref", "allOf", "anyOf", "oneOf", "if", "dependencies", "dependentSchemas", "contains"];

export function evaluatesAlone(schema: Members): boolean {
  return !EVALUATING.some((keyword) => keyword in schema);
}

export function schemaOfUndeclared(schema: Members): unknown {
  return schema.additionalProperties ?? (evaluatesAlone(schema) ? schema.unevaluatedProperties : true) ?? true;
}

/** The schemas of an array's first elements, in either draft. */
export function tupleOf({ prefixItems, items }: Members): readonly unknown[] {
  return listOf(prefixItems ?? items);
}

export function schemaOfElement(schema: Members, index: number): unknown {
  const rest = Array.isArray(schema.items) ? schema.additionalItems : schema.items;
  return tupleOf(schema)[index] ?? rest ?? (evaluatesAlone(schema) ? schema.unevaluatedItems : true) ?? true;
}

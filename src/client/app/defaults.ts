// Finds what an absent field reads as. A default isn't stored: each reader and each table supplies it, so all must have the same value.
// Calling a function twice can't show that, since `Date.now()` may not change in between. So a default must be written as a constant.

import { type Definition, layersOf, validated, type ZodPart } from "./zod-parts.ts";

const NOT_CONSTANT = "a default is supplied at each read, so it must always be the same value";

/** Returns the JSON of the default; undefined if there is none. */
export function defaultJsonOf(schema: ZodPart, refuse: (problem: string) => never): string | undefined {
  const layers = layersOf(schema).map(({ _zod }) => _zod.def);
  if (layers.some(hasDefaultFunction))
    refuse(`${NOT_CONSTANT}: pass a constant in place of the function, or set the value in the edit`);
  const { value, issues } = validated(schema, undefined);
  const json: string | undefined = issues ? undefined : JSON.stringify(value);
  if (json === undefined) return undefined;
  if (!layers.some((def) => JSON.stringify(def.catchValue ? def.catchValue() : def.defaultValue) === json)) {
    // `z.coerce.string()` makes the text "undefined" of an absent value, which nobody has chosen as a default.
    if (!layers.some(maySupplyValue)) return undefined;
    refuse(`${NOT_CONSTANT}, but this schema computes one: end it with default(constant) or optional()`);
  }
  // Zod doesn't check a default.
  const [issue] = validated(schema, value).issues ?? [];
  return issue ? refuse(`the default ${json} is invalid: ${issue.message}`) : json;
}

/** Zod wraps each default in a function, and marks that function. */
function hasDefaultFunction(def: Definition): boolean {
  if (def.catchValue) return !("~constantCatch" in def.catchValue);
  return "~defaultFn" in Object(Object.getOwnPropertyDescriptor(def, "defaultValue")?.get);
}

function maySupplyValue(def: Definition): boolean {
  return ["default", "prefault", "catch", "transform"].includes(def.type) || def.transform !== undefined;
}

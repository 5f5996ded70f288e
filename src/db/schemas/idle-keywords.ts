import { isObject, type JsonObject, member } from "../values/json.ts";

// Finds a keyword that can check nothing, because the `type` beside it rules out all values that it is for.

const KEYWORDS_OF = {
  number: ["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"],
  string: ["minLength", "maxLength", "pattern", "format"],
  array: [
    ...["items", "prefixItems", "additionalItems", "unevaluatedItems", "minItems", "maxItems", "uniqueItems"],
    ...["contains", "minContains", "maxContains"],
  ],
  object: [
    ...["properties", "patternProperties", "additionalProperties", "unevaluatedProperties", "propertyNames"],
    ...["required", "minProperties", "maxProperties", "dependencies", "dependentRequired", "dependentSchemas"],
  ],
};

/** Keywords whose value is a schema, or a list of them. */
const WITH_SCHEMAS = new Set([
  ...["allOf", "anyOf", "oneOf", "not", "if", "then", "else"],
  ...["items", "prefixItems", "additionalItems", "unevaluatedItems", "contains"],
  ...["additionalProperties", "unevaluatedProperties", "propertyNames"],
]);
/** Keywords whose value has a schema for each name. */
const WITH_NAMED_SCHEMAS = new Set([
  "properties",
  "patternProperties",
  "dependencies",
  "dependentSchemas",
  "$defs",
  "definitions",
]);

/** Names the first such keyword, and says why; null if there is none. */
export function idleKeywordIn(root: JsonObject): string | null {
  const left: [place: string, schema: unknown][] = [["#", root]];
  for (const [place, schema] of left) {
    if (!isObject(schema)) continue;
    const why = whyIdle(schema);
    if (why) return `${place}/${why}`;
    for (const [keyword, value] of Object.entries(schema)) {
      const hasSeveral = WITH_NAMED_SCHEMAS.has(keyword) || (WITH_SCHEMAS.has(keyword) && Array.isArray(value));
      if (hasSeveral)
        for (const [name, inside] of Object.entries(value ?? {})) left.push([`${place}/${keyword}/${name}`, inside]);
      else if (WITH_SCHEMAS.has(keyword)) left.push([`${place}/${keyword}`, value]);
    }
  }
  return null;
}

function whyIdle(schema: JsonObject): string | null {
  const type = member(schema, "type");
  if (type === undefined) return null;
  const allowed = [type].flat().map((one) => (one === "integer" ? "number" : one));
  for (const [kind, keywords] of Object.entries(KEYWORDS_OF)) {
    const idle = allowed.includes(kind) ? undefined : keywords.find((keyword) => Object.hasOwn(schema, keyword));
    if (idle) return `${idle} checks only ${kind}s, and would check nothing beside the type ${JSON.stringify(type)}`;
  }
  return null;
}

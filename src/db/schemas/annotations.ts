import type { JsonObject } from "../values/json.ts";
import { FORMATS } from "./formats.ts";
import { subschemasOf } from "./subschemas.ts";

// Keywords and formats that generators of schemas write, and that check nothing. They are listed, so that a misspelt one is still refused.

/** Those of OpenAPI. The drafts' own annotations are known to Ajv. */
const KEYWORD = /^(?:x-.*|discriminator|example|externalDocs|xml)$/s;

const UNCHECKED_FORMATS: ReadonlySet<unknown> = new Set([
  // OpenAPI
  ...["int32", "int64", "float", "double", "byte", "binary", "password"],
  // Zod
  ...["jwt", "json_string", "base64", "base64url"],
  // Pydantic
  ...["uuid1", "uuid3", "uuid4", "uuid5", "uuid6", "uuid7", "uuid8", "path", "file-path", "directory-path"],
  ...["ipv4interface", "ipv4network", "ipv6interface", "ipv6network", "ipvanyaddress", "ipvanyinterface"],
  ...["ipvanynetwork", "name-email", "multi-host-uri", "json-string", "fraction", "color", "regex"],
]);

/** Deletes these annotations from a parsed schema, since Ajv would refuse them. */
export function removeAnnotations(root: unknown): void {
  for (const [, schema] of subschemasOf(root))
    for (const keyword of Object.keys(schema))
      if (keyword === "format" ? hasUncheckedFormat(schema) : KEYWORD.test(keyword))
        Reflect.deleteProperty(schema, keyword);
}

/** Beside a pattern, any other name is taken as that pattern's label. */
function hasUncheckedFormat(schema: JsonObject): boolean {
  const { format } = schema;
  if (FORMATS.some((name) => name === format)) return false;
  return UNCHECKED_FORMATS.has(format) || hasPattern(schema) || [schema.allOf].flat().some(hasPattern);
}

function hasPattern(schema: unknown): boolean {
  return typeof (schema as JsonObject | undefined)?.pattern === "string";
}

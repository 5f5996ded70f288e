// Derives from a shape the JSON Schema with which nodes check a record. The schema has the stored names.

import { isObject } from "../places.ts";
import { KIND_KEYWORD, REQUIRED_KEYWORD } from "./configuration.ts";
import { DeclarationError, defaultOf, isRequired, placeIn, type Shape } from "./shape.ts";
import { type Conversion, wideningOptions } from "./widening.ts";
import { checksOf, type ZodPart } from "./zod-parts.ts";

type JsonSchema = Readonly<Record<string, unknown>>;

/** Only the record's own fields are `required`. If a user drops an entry of a nested map while another user edits that entry,
 *  the merged entry is incomplete, and nodes would then refuse every edit of the whole record. */
export function recordSchemaOf(shape: Shape, place: string): JsonSchema {
  const { [REQUIRED_KEYWORD]: required = [], ...schema } = jsonSchemaOf(shape, place);
  return (required as readonly string[]).length > 0 ? { ...schema, required } : schema;
}

function jsonSchemaOf(shape: Shape, place: string): JsonSchema {
  return { ...constraintsOf(shape, place), [KIND_KEYWORD]: shape.type === "mapOf" ? "map" : shape.type };
}

function constraintsOf(shape: Shape, place: string): JsonSchema {
  switch (shape.type) {
    case "register":
      return valueSchemaOf(shape.schema, place);
    case "counter":
    case "bounded counter":
      return { type: "integer" };
    case "flag":
      return { type: "boolean" };
    case "hold":
      return {};
    case "set":
      return { type: "array", items: valueSchemaOf(shape.element, place) };
    case "mapOf":
      return { type: "object", additionalProperties: jsonSchemaOf(shape.each, place) };
    case "file": {
      const { types, maxBytes } = shape.limits;
      const properties = {
        $file: { type: "string" },
        ...(types && { type: { enum: types } }),
        ...(maxBytes !== undefined && { size: { type: "integer", maximum: maxBytes } }),
      };
      return { type: "object", required: ["$file"], properties };
    }
    case "map": {
      const properties = shape.fields.map((field) => {
        const [schema, fallback] = [jsonSchemaOf(field.shape, placeIn(place, field.name)), defaultOf(field.shape)];
        // Nodes ignore a default, but the console shows it.
        return [field.stored, fallback === undefined ? schema : { ...schema, default: fallback }];
      });
      return {
        type: "object",
        additionalProperties: false,
        properties: Object.fromEntries(properties),
        // Even an empty list is written, so that `starling apply` can tell it from a schema of 0.2.0, which has no list.
        [REQUIRED_KEYWORD]: shape.fields.filter(isRequired).map(({ stored }) => stored),
      };
    }
  }
}

/** The schema that nodes check. It accepts each value that the client stores. */
function valueSchemaOf(schema: ZodPart, place: string): JsonSchema {
  const parts: ZodPart[] = [];
  const collect = ({ zodSchema }: Conversion): void => {
    checkFlags(zodSchema);
    parts.push(zodSchema);
  };
  outputSchemaOf(schema, place, { override: collect });
  return outputSchemaOf(schema, place, wideningOptions(parts));
}

/** Zod's own JSON Schema of its output. Throws a DeclarationError if nodes couldn't use it. */
export function outputSchemaOf(schema: ZodPart, place: string, options: Record<string, unknown> = {}): JsonSchema {
  let derived: JsonSchema;
  try {
    derived = schema["~standard"].jsonSchema.output({ target: "draft-2020-12", libraryOptions: options }) as JsonSchema;
  } catch (error) {
    throw new DeclarationError(
      place,
      `a record holds JSON, and nodes check it by JSON Schema: ${(error as Error).message}`,
    );
  }
  const { $schema: _, default: __, ...inside } = derived;
  if (hasKeyword(inside, "$ref"))
    throw new DeclarationError(place, "a value's schema can't be recursive, or have an id: declare it as z.unknown()");
  if (hasKeyword(inside, "default"))
    throw new DeclarationError(
      place,
      "a default inside a JSON value would be missing from the values that are stored already: make it a field of map({ … })",
    );
  return inside;
}

/** A pattern of JSON Schema has no flags, so nodes would refuse what the client accepts. */
function checkFlags(part: ZodPart): void {
  for (const { pattern } of checksOf(part))
    if (/[ims]/.test(pattern?.flags ?? "")) throw new Error(`write ${pattern} without the flags i, m and s`);
}

/** The keywords whose values are data, and not schemas. */
const DATA_KEYWORDS = ["const", "enum", "examples"];

function hasKeyword(schema: unknown, keyword: string): boolean {
  if (Array.isArray(schema)) return schema.some((item) => hasKeyword(item, keyword));
  if (!isObject(schema)) return false;
  return Object.entries(schema).some(([name, value]) => {
    if (name === keyword) return true;
    if (DATA_KEYWORDS.includes(name)) return false;
    return hasKeyword(name === "properties" ? Object.values(value as object) : value, keyword);
  });
}

// Derives from a shape the JSON Schema with which nodes check a record. The schema has the stored names.

import { isObject } from "../places.ts";
import { KIND_KEYWORD } from "./configuration.ts";
import type { ValueSchema } from "./kinds.ts";
import { DeclarationError, defaultOf, isRequired, placeIn, type Shape } from "./shape.ts";

type JsonSchema = Readonly<Record<string, unknown>>;

/** Only the record's own fields are `required`. If a user drops an entry of a nested map while another user edits that entry,
 *  the merged entry is incomplete, and nodes would then refuse every edit of the whole record. */
export function recordSchemaOf(shape: Shape, place: string): JsonSchema {
  const required = shape.type === "map" ? shape.fields.filter(isRequired).map(({ stored }) => stored) : [];
  return { ...jsonSchemaOf(shape, place), ...(required.length > 0 && { required }) };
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
      };
    }
  }
}

/** The schema of Zod's output, because the client stores what Zod has parsed. */
export function valueSchemaOf(schema: ValueSchema, place: string): JsonSchema {
  let derived: JsonSchema;
  try {
    derived = schema["~standard"].jsonSchema.output({
      target: "draft-2020-12",
      libraryOptions: { override: checkFlags },
    }) as JsonSchema;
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

/** Zod calls this for each part of a schema. It would drop the flags, and nodes would refuse what the client accepts. */
function checkFlags({ zodSchema }: { readonly zodSchema: ZodPart }): void {
  for (const { _zod } of [zodSchema, ...(zodSchema._zod.def.checks ?? [])])
    if (/[ims]/.test(_zod.def.pattern?.flags ?? ""))
      throw new Error(`write ${_zod.def.pattern} without the flags i, m and s`);
}

/** A schema or a check, as Zod describes it to libraries. */
interface ZodPart {
  readonly _zod: { readonly def: { readonly pattern?: RegExp; readonly checks?: readonly ZodPart[] } };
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

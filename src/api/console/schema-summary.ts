import { FORMAT_KEYWORD } from "../../client/app/configuration.ts";
import { isObject, type Json, ownField, textOf } from "./json.ts";

// Reads the fields of a JSON Schema for display. This is a summary: it leaves out conditions such as `if` and `not`.

/** References can form cycles, and each level multiplies the work, so both the depth and the lists are bounded. */
const DEPTH_MAX = 3;
const LISTED_MAX = 8;
export const SCHEMA_ROWS_MAX = 100;

export interface DeclaredField {
  readonly name: string;
  readonly schema: Json;
  readonly isRequired: boolean;
  readonly default: Json | undefined;
}

/** The fields that `schema` declares, in its order. @param root the whole schema, in which `$ref` is resolved */
export function declaredFields(root: Json, schema: Json = root): DeclaredField[] {
  const parts = partsOf(root, schema);
  const required = new Set(parts.flatMap((part) => listOf(ownField(part, "required"))));
  const fields = new Map<string, Json>();
  for (const part of parts) {
    const properties = ownField(part, "properties");
    for (const [name, field] of isObject(properties) ? Object.entries(properties) : [])
      if (!fields.has(name)) fields.set(name, field);
  }
  return [...fields].map(([name, field]) => ({
    name,
    schema: field,
    isRequired: required.has(name),
    default: keywordsOf(root, field)("default"),
  }));
}

export interface SchemaRow extends DeclaredField {
  /** The names of the enclosing fields. Null stands for each element of a list, or each value of a map with free names. */
  readonly parents: readonly (string | null)[];
}

/** Each field, followed by the fields inside it. The result has one row more than SCHEMA_ROWS_MAX if there are further fields. */
export function schemaRows(root: Json): SchemaRow[] {
  const rows: SchemaRow[] = [];
  const visit = (schema: Json | undefined, parents: SchemaRow["parents"]): void => {
    if (schema === undefined || parents.length >= DEPTH_MAX) return;
    const keyword = keywordsOf(root, schema);
    if (isFile(keyword)) return;
    for (const field of declaredFields(root, schema)) {
      if (rows.length > SCHEMA_ROWS_MAX) return;
      rows.push({ ...field, parents });
      visit(field.schema, [...parents, field.name]);
    }
    visit(keyword("items") ?? keyword("additionalProperties"), [...parents, null]);
  };
  visit(root, []);
  return rows;
}

const BOUNDS = [
  ["minimum", "at least #"],
  ["exclusiveMinimum", "more than #"],
  ["maximum", "at most #"],
  ["exclusiveMaximum", "less than #"],
  ["minLength", "length at least #"],
  ["maxLength", "length at most #"],
  ["minItems", "length at least #"],
  ["maxItems", "length at most #"],
] as const;

/** Describes the values that a schema allows, such as `list of string (length at most 20)`. */
export function allowedText(root: Json, schema: Json, depth = 0): string {
  if (schema === false) return "nothing";
  if (depth >= DEPTH_MAX) return "…";
  const keyword = keywordsOf(root, schema);
  const inner = (part: Json): string => allowedText(root, part, depth + 1);
  const values = keyword("const") === undefined ? keyword("enum") : [keyword("const") ?? null];
  if (values !== undefined) return choiceText(listOf(values), (value) => JSON.stringify(value));
  if (isFile(keyword)) return "file";
  const types = [keyword("type") ?? []].flat();
  const choices = keyword("anyOf") ?? keyword("oneOf");
  if (types.length === 0 && choices !== undefined) return choiceText(listOf(choices), inner);
  const typeText = (type: Json): string => {
    const [items, each] = [keyword("items"), keyword("additionalProperties")];
    if (type === "array") return isObject(items) ? `list of ${inner(items)}` : "list";
    return type === "object" && isObject(each) && !keyword("properties") ? `map of ${inner(each)}` : textOf(type);
  };
  const notes = BOUNDS.flatMap(([name, text]) => {
    const bound = keyword(name);
    // Zod gives every integer these bounds.
    const isShown = bound !== undefined && Math.abs(Number(textOf(bound))) !== Number.MAX_SAFE_INTEGER;
    return isShown ? [text.replace("#", textOf(bound))] : [];
  });
  // Zod gives a format together with its long pattern.
  const format = keyword("format") ?? keyword(FORMAT_KEYWORD);
  if (format !== undefined) notes.unshift(textOf(format));
  else if (keyword("pattern") !== undefined) notes.unshift(`matches ${textOf(keyword("pattern"))}`);
  const base = types.length === 0 ? "any type" : choiceText(types, typeText);
  return notes.length === 0 ? base : `${base} (${notes.join(", ")})`;
}

function choiceText(choices: readonly Json[], text: (choice: Json) => string): string {
  const more = choices.length > LISTED_MAX ? [`${choices.length - LISTED_MAX} more`] : [];
  return [...choices.slice(0, LISTED_MAX).map(text), ...more].join(" or ") || "nothing";
}

type Keywords = (name: string) => Json | undefined;

function isFile(keyword: Keywords): boolean {
  return listOf(keyword("required")).includes("$file");
}

/** Returns a function that finds a keyword in the schema, or in the first of its parts that has it. */
function keywordsOf(root: Json, schema: Json): Keywords {
  const parts = partsOf(root, schema);
  return (name) => parts.map((part) => ownField(part, name)).find((value) => value !== undefined);
}

/** The schema, and those that it includes by `$ref` and `allOf`. */
function partsOf(root: Json, schema: Json): Json[] {
  const parts = new Set<Json>([schema]);
  for (const part of parts) {
    const target = targetOf(root, ownField(part, "$ref"));
    if (target !== undefined) parts.add(target);
    for (const included of listOf(ownField(part, "allOf"))) parts.add(included);
  }
  return [...parts];
}

/** Follows a reference such as `#/$defs/address`. */
function targetOf(root: Json, reference: Json | undefined): Json | undefined {
  if (typeof reference !== "string") return undefined;
  const [start, ...names] = reference.split("/");
  if (start !== "#") return undefined;
  return names.reduce<Json | undefined>(
    (at, name) => ownField(at, name.replaceAll("~1", "/").replaceAll("~0", "~")),
    root,
  );
}

function listOf(value: Json | undefined): readonly Json[] {
  return Array.isArray(value) ? value : [];
}

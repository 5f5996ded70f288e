import { compareText } from "../../core/kernel/bytes.ts";
import { isObject, member } from "../values/json.ts";
import type { Ajv, AjvLibrary, CodeKeywordDefinition, FormatName } from "./ajv.ts";
import { spend } from "./budget.ts";

// Changes Ajv's keywords so that each pays for its work (budget.ts), and replaces those that are quadratic or inexact.

/** The formats of the standard that ajv-formats checks. */
export const FORMATS: readonly FormatName[] = [
  "date",
  "time",
  "date-time",
  "duration",
  "email",
  "hostname",
  "ipv4",
  "ipv6",
  "uri",
  "uri-reference",
  "uri-template",
  "uuid",
  "json-pointer",
  "relative-json-pointer",
];
/** A longer text has no format. The expressions of formats backtrack, and some take quadratic time. */
export const FORMAT_CHARS_MAX = 4_096;

/** Keywords that go through all characters, elements or members of a value. */
const WALKING = new Set([
  ...["minLength", "maxLength", "const", "enum", "items", "additionalItems", "unevaluatedItems", "contains"],
  ...["minProperties", "maxProperties", "propertyNames"],
  ...["additionalProperties", "patternProperties", "unevaluatedProperties"],
]);
const CALLING = new Set(["$ref", "$dynamicRef", "$recursiveRef"]);

export function adaptKeywords(ajv: Ajv, library: AjvLibrary): void {
  ajv.removeKeyword("uniqueItems").addKeyword({
    keyword: "uniqueItems",
    type: "array",
    schemaType: "boolean",
    errors: false,
    error: { message: "must not have an element twice" },
    validate: (isAsked: boolean, items: unknown[]) => !isAsked || new Set(items.map(canonical)).size === items.length,
  });
  ajv.removeKeyword("multipleOf").addKeyword({
    keyword: "multipleOf",
    type: "number",
    schemaType: "number",
    errors: false,
    error: { message: ({ schema }) => `must be a multiple of ${schema}` },
    validate: (divisor: number, value: number) => isMultiple(value, divisor),
  });
  // Ajv resolves anchors, but its strict mode doesn't know the keyword.
  if (!ajv.RULES.keywords.$anchor) ajv.addKeyword("$anchor");
  for (const name of FORMATS) ajv.addFormat(name, boundedFormat(library, name));
  for (const keyword of Object.keys(ajv.RULES.all)) {
    const definition = ajv.getKeyword(keyword);
    if (typeof definition === "object" && "code" in definition) meter(keyword, definition, library);
  }
}

/** @param definition belongs to one instance of Ajv */
function meter(keyword: string, definition: CodeKeywordDefinition, { code }: AjvLibrary): void {
  const generate = definition.code;
  definition.code = (context, type) => {
    const { gen, data, schema } = context;
    const pay = gen.scopeValue("func", { ref: spend });
    const steps = 1 + (typeof schema === "object" ? sizeOf(schema) : 0);
    // A call that fails copies the errors that were collected before it.
    if (CALLING.has(keyword)) gen.code(code`${pay}(16 + errors)`);
    else if (WALKING.has(keyword)) {
      const size = gen.scopeValue("func", { ref: sizeOf });
      const rounds = keyword === "enum" && schema.some(isObject) ? schema.length : 1;
      gen.code(code`${pay}(${steps} + ${rounds} * ${size}(${data}))`);
    } else gen.code(code`${pay}(${steps})`);
    generate(context, type);
  };
}

/** The steps that it takes to go through a value, without what its parts contain. */
function sizeOf(value: unknown): number {
  if (typeof value === "string") return value.length;
  if (Array.isArray(value)) return value.length;
  return isObject(value) ? 24 * Object.keys(value).length : 0;
}

/** A text that two values share exactly if JSON Schema calls them equal. */
function canonical(value: unknown): string {
  let text: string;
  if (Array.isArray(value)) text = `[${value.map(canonical).join()}]`;
  else if (isObject(value)) {
    const names = Object.keys(value).sort(compareText);
    text = `{${names.map((name) => `${canonical(name)}:${canonical(member(value, name))}`).join()}}`;
  } else text = typeof value === "string" ? JSON.stringify(value) : String(value);
  spend(32 + (text.length >> 2));
  return text;
}

/** Compares decimal digits, since 19.99 / 0.01 is no integer in floating point. */
function isMultiple(value: number, divisor: number): boolean {
  if (Number.isSafeInteger(value) && Number.isSafeInteger(divisor)) {
    spend(1);
    return value % divisor === 0;
  }
  if (!Number.isFinite(value)) return false;
  const [a, b] = [decimalOf(value), decimalOf(divisor)];
  const shift = a.exponent - b.exponent;
  spend(128 + Math.abs(shift));
  const scale = 10n ** BigInt(Math.abs(shift));
  return (shift >= 0 ? (a.digits * scale) % b.digits : a.digits % (b.digits * scale)) === 0n;
}

function decimalOf(value: number): { readonly digits: bigint; readonly exponent: number } {
  const [mantissa = "", exponent] = value.toExponential().split("e");
  const [whole = "", fraction = ""] = mantissa.split(".");
  return { digits: BigInt(whole + fraction), exponent: Number(exponent) - fraction.length };
}

function boundedFormat({ formats }: AjvLibrary, name: FormatName): (text: string) => boolean {
  const format = formats.get(name);
  const check = (typeof format === "object" && "validate" in format ? format.validate : format) as
    | RegExp
    | ((text: string) => boolean);
  return (text) => {
    if (text.length > FORMAT_CHARS_MAX) return false;
    spend(32 + text.length + ((text.length * text.length) >> 5));
    return check instanceof RegExp ? check.test(text) : check(text);
  };
}

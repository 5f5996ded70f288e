// Corrects Zod's JSON Schema wherever it would refuse a value that the client stores. Otherwise an offline device would show an edit as
// made, and a node would refuse that edit weeks later. For example, `z.url()` accepts "https://example.org/Köln", but becomes
// `format: "uri"`, which allows only ASCII. A keyword stays only if each value that the client stores certainly passes it.

import { FORMAT_KEYWORD } from "./configuration.ts";
import { agreementOn, SURROGATES } from "./patterns.ts";
import { type Check, checksOf, delegatesOf, layersOf, validated, type ZodPart } from "./zod-parts.ts";

type Keywords = Record<string, unknown>;

/** What Zod passes to the option `override`, for each part of a schema. */
export interface Conversion {
  readonly zodSchema: ZodPart;
  readonly jsonSchema: Keywords;
}

/** The keywords that check nothing. */
const ANNOTATION = /^(?:title|description|default|examples?|deprecated|readOnly|writeOnly|\$comment|x-.*)$/s;

/** Returns the options of Zod's conversion.
 *  @param parts all parts of the schema */
export function wideningOptions(parts: readonly ZodPart[]): Record<string, unknown> {
  // A side of an intersection accepts the members that it doesn't declare, if the other side does.
  const sides = new Set(parts.filter(({ _zod }) => _zod.def.type === "intersection").flatMap(layersOf));
  return {
    override: ({ zodSchema, jsonSchema }: Conversion) => widen(zodSchema, jsonSchema, sides.has(zodSchema)),
    // Zod would copy all that `meta` was given, although it doesn't check a keyword such as `maxLength` there.
    metadata: {
      get: (part: ZodPart) =>
        Object.fromEntries(Object.entries(part.meta?.() ?? {}).filter(([name]) => ANNOTATION.test(name))),
    },
  };
}

function widen(part: ZodPart, json: Keywords, isSide: boolean): void {
  const { def, pattern } = part._zod;
  if (def.type === "string") widenString(checksOf(part), json);
  else if (checksOf(part).some(({ check }) => check === "overwrite")) keepOnlyType(json);
  else if (def.type === "template_literal" && pattern) widenPatterns([pattern], json);
  else if (def.type === "number") widenNumber(checksOf(part), json);
  else if (def.shape) widenObject(part, json, isSide);
  else if (def.keyType && def.valueType) widenRecord(def.keyType, def.valueType, def.mode === "loose", json, isSide);
  else if (def.options && json.oneOf) {
    // Options that differ only by a `refine`, for example, both match at a node.
    json.anyOf = json.oneOf;
    remove(json, "oneOf");
  }
}

function remove(json: Keywords, ...keywords: readonly string[]): void {
  for (const keyword of keywords) Reflect.deleteProperty(json, keyword);
}

/** The function of `overwrite` can return any value of the same type. */
function keepOnlyType(json: Keywords): void {
  remove(json, ...Object.keys(json).filter((keyword) => keyword !== "type" && !ANNOTATION.test(keyword)));
  if (json.type === "integer") json.type = "number";
}

function widenString(checks: readonly Check[], json: Keywords): void {
  // Nodes check a format by its RFC, and only up to a length. Zod checks it by the pattern, if there is one.
  if (json.format) json[FORMAT_KEYWORD] = json.format;
  remove(json, "format", "minLength", "maxLength");
  // A check says nothing about the stored text if a change follows it, as in `min(1).trim()`.
  const after = (isChange: (check: Check) => boolean): Check[] => checks.slice(checks.findLastIndex(isChange) + 1);
  const minima = after(changesText).flatMap(({ minimum, length }) => minimum ?? length ?? []);
  const maxima = after(mayLengthen).flatMap(({ maximum, length }) => maximum ?? length ?? []);
  if (minima.length > 0) json.minLength = Math.max(...minima);
  if (maxima.length > 0) json.maxLength = Math.min(...maxima);
  const patternsOf = (some: readonly Check[]): RegExp[] => some.flatMap(({ pattern }) => pattern ?? []);
  const patterns = patternsOf(after(changesText));
  if (patterns.length < patternsOf(checks).length) remove(json, "pattern", "allOf");
  else widenPatterns(patterns, json);
}

/** The check of a URL also removes spaces at its ends, tabs and line breaks. */
function changesText({ check, format }: Check): boolean {
  return check === "overwrite" || format === "url";
}

/** Even `toLowerCase` may: it turns "İ" into two characters. */
function mayLengthen({ check, tx, normalize }: Check): boolean {
  return check === "overwrite" ? !/^\(?(\w+)\)?\s*=>\s*\1\.trim\(\)$/.test(String(tx)) : normalize === true;
}

/** Zod writes one pattern as `pattern`, and several as `allOf`. */
function widenPatterns(patterns: readonly RegExp[], json: Keywords): void {
  const agreements = patterns.map(agreementOn);
  if (agreements.every((agreement) => agreement === "all")) return;
  const { pattern, allOf } = json;
  remove(json, "pattern", "allOf");
  if (!agreements.includes("none")) json.anyOf = [pattern ? { pattern } : { allOf }, { pattern: SURROGATES }];
}

/** Zod allows a rounding error in a multiple, so 0.1 + 0.2 is one of 0.01. Between integers up to this divisor, the error is 0. */
const EXACT_DIVISOR_MAX = 2 ** 49;

function widenNumber(checks: readonly Check[], json: Keywords): void {
  const isExact = ({ check, value = 0 }: Check): boolean =>
    check !== "multiple_of" || (Number.isInteger(value) && Math.abs(value) <= EXACT_DIVISOR_MAX);
  if (json.type !== "integer" || !checks.every(isExact)) remove(json, "multipleOf", "allOf");
}

function widenObject(part: ZodPart, json: Keywords, isSide: boolean): void {
  const { shape = {}, catchall } = part._zod.def;
  // The client keeps the members that `z.object` doesn't declare (stored-value.ts).
  if (!catchall || (isSide && catchall._zod.def.type === "never")) remove(json, "additionalProperties");
  keepRequired(json, (name) => !mayBeUndefined(shape[name] as ZodPart));
}

function widenRecord(key: ZodPart, value: ZodPart, isLoose: boolean, json: Keywords, isSide: boolean): void {
  const checks = checksOf(key);
  const takesAllNames = key._zod.def.type === "string" && checks.length === 0;
  // The value of a member with an invalid name is not checked.
  if ((isLoose || isSide) && !takesAllNames) remove(json, "propertyNames", "additionalProperties");
  const { format, pattern }: Check = checks.length === 1 ? (checks[0] as Check) : {};
  if (format !== "regex" || !pattern || pattern.sticky || agreementOn(pattern) !== "all")
    remove(json, "patternProperties");
  // Zod's pattern for a number doesn't match the name "1e+21".
  if (layersOf(key).some(({ _zod }) => _zod.def.type === "number")) remove(json, "propertyNames");
  const names = new Set([...(key._zod.values ?? [])].map((name) => String(validated(key, name).value)));
  keepRequired(json, (name) => names.has(name) && !mayBeUndefined(value));
}

function keepRequired(json: Keywords, isRequired: (name: string) => boolean): void {
  const required = ((json.required ?? []) as readonly string[]).filter(isRequired);
  if (required.length > 0) json.required = required;
  else remove(json, "required");
}

/** JSON leaves out a member whose value is undefined. */
function mayBeUndefined(part: ZodPart): boolean {
  const { def, optout } = part._zod;
  if (optout || def.type === "any" || def.type === "unknown") return true;
  if (def.type === "nonoptional" || def.type === "success") return false;
  return (def.out ? [def.out] : delegatesOf(part)).some(mayBeUndefined);
}

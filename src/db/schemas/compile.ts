import { InputError } from "../../kernel/assert.ts";
import { isObject, type JsonObject } from "../values/json.ts";
import { type Ajv, loadAjv, type Options, type ValidateFunction } from "./ajv.ts";
import { removeAnnotations } from "./annotations.ts";
import { STEPS_MAX, TooCostly, withinBudget } from "./budget.ts";
import { correctKeywords } from "./corrections.ts";
import { type Draft, draftNamed } from "./drafts.ts";
import { type Boxed, parseExact } from "./exact-values.ts";
import { addFormats, FORMATS } from "./formats.ts";
import { idleKeywordIn } from "./idle-keywords.ts";
import { replaceComparisons } from "./keywords.ts";
import { meterKeywords } from "./meter.ts";
import { Pattern } from "./pattern.ts";
import { unsupportedKeywordIn } from "./unsupported.ts";
import { type Violation, violationOf } from "./violation.ts";

// Compiles the text of a JSON Schema into a check, and refuses a schema that would not work as written.

/** Returns null if the value is valid. */
export type Check = (value: Boxed) => Violation | null;

/** Limit for the states of all patterns of a schema, which each node keeps in memory. */
export const PATTERN_STATES_MAX = 50_000;

const OPTIONS: Options = {
  // Unknown keywords and formats are errors. Ajv's other strict modes refuse schemas that mean what they say.
  strictSchema: true,
  strictTypes: false,
  strictTuples: false,
  allowMatchingProperties: true,
  // Otherwise each object has a field `constructor`.
  ownProperties: true,
  // A definition that is copied to each of its uses would make a short schema a long program.
  inlineRefs: false,
  // `vetSchema` has compared the schema with its draft, which takes much longer than compiling it.
  meta: false,
  validateSchema: false,
  logger: false,
};

/** Throws InputError `bad-schema`. */
export function compileSchema(text: string): Check {
  const validate = compiled(text);
  return (value) => {
    // Ajv has defaults for the other members.
    const place = { parentData: value, parentDataProperty: 0 } as unknown as Parameters<ValidateFunction>[1];
    try {
      return withinBudget(() => validate(value[0], place)) ? null : violationOf(validate.errors ?? []);
    } catch (error) {
      if (error instanceof TooCostly) return TOO_COSTLY;
      if (error instanceof RangeError) return OVERFLOW;
      throw error;
    }
  };
}

export const TOO_COSTLY: Violation = { field: "", why: `takes more than ${STEPS_MAX} steps to check` };
const OVERFLOW: Violation = {
  field: "",
  why: "can't be checked, because a $ref of the schema leads back to itself, or one of its keywords has too many entries",
};

/** Ajv nests the code for each entry of `anyOf` or `properties` in the code for the one before. Lists up to this length
 *  are far from overflowing the stack. */
const SHORT_LIST = 300;
const NESTING_KEYWORDS = new Set([
  "anyOf",
  "oneOf",
  "allOf",
  "prefixItems",
  "items",
  "properties",
  "patternProperties",
]);

/** Why compiling or running a schema has overflowed the stack. */
export function describeOverflow(text: string): string {
  let longest = { keyword: "", entries: 0 };
  let hasRef = false;
  JSON.parse(text, (keyword, value: unknown) => {
    if (keyword === "$ref") hasRef = true;
    const entries = NESTING_KEYWORDS.has(keyword) && value && typeof value === "object" ? Object.keys(value).length : 0;
    if (entries > longest.entries) longest = { keyword, entries };
    return value;
  });
  if (longest.entries > SHORT_LIST)
    return `${longest.keyword} has ${longest.entries} entries, which are too many to compile: group them under $defs, or use enum for constants`;
  return hasRef
    ? "a $ref leads back to itself without going into a field or an element"
    : "the schema is too large to compile: move parts of it under $defs";
}

/** Throws InputError `bad-schema` unless this JSON is a schema in which each keyword has its effect. */
export function vetSchema(text: string): void {
  JSON.parse(text, (name) => {
    if (name === "__proto__") throw bad("a field called __proto__ can't be checked");
  });
  const [schema] = parseExact(text);
  if (typeof schema === "boolean") return;
  if (!isObject(schema)) throw bad("a schema is an object, true or false");
  if (Object.hasOwn(schema, "$async")) throw bad("$async is not supported: a write is checked at once");
  const draft = draftOf(schema);
  const checker = draftChecker(draft);
  const { $schema: _, ...rest } = schema;
  if (!checker.validateSchema(rest)) {
    const [first] = checker.errors ?? [];
    const allowed: unknown[] | undefined = first?.params.allowedValues;
    const why = `${first?.message}${allowed ? `: ${allowed.join(", ")}` : ""}`;
    throw bad(`this is not a valid schema of ${draft}: #${first?.instancePath} ${why}`);
  }
  const unsupported = unsupportedKeywordIn(schema);
  if (unsupported) throw bad(unsupported);
  const check = compileSchema(text);
  removeAnnotations(schema);
  const idle = idleKeywordIn(schema);
  if (idle) throw bad(idle);
  if ([null, true, 0, "", [], {}].some((value) => check([value]) === OVERFLOW)) throw bad(describeOverflow(text));
}

const draftCheckers = new Map<Draft, Ajv>();

function draftChecker(draft: Draft): Ajv {
  const checker = draftCheckers.get(draft) ?? new (loadAjv().classes[draft])({ logger: false });
  draftCheckers.set(draft, checker);
  return checker;
}

function draftOf({ $schema }: JsonObject): Draft {
  const draft = draftNamed($schema);
  if (!draft) throw bad(`$schema is ${JSON.stringify($schema).slice(0, 200)}: only draft-07 and 2020-12 are supported`);
  return draft;
}

/** Ajv's function for a schema, with our keywords. Throws InputError `bad-schema`. */
export function compiled(text: string): ValidateFunction {
  const library = loadAjv();
  const schema = parseExact(text)[0] as JsonObject | boolean;
  removeAnnotations(schema);
  const draft = typeof schema === "boolean" ? "2020-12" : draftOf(schema);
  // Each schema has an instance of its own, so that it can't refer to another one, and is freed with it.
  // Ajv's optimizer only removes what V8 removes too, and a write waits while its schema is compiled.
  const ajv = new library.classes[draft]({ ...OPTIONS, code: { regExp: patternMaker(), optimize: false } });
  // Only two keywords need to know what the others have evaluated.
  ajv.opts.unevaluated = draft === "2020-12" && text.includes('"unevaluated');
  // Ajv resolves anchors, but its strict mode doesn't know the keyword.
  if (!ajv.RULES.keywords.$anchor) ajv.addKeyword("$anchor");
  addFormats(ajv, library);
  replaceComparisons(ajv, library);
  meterKeywords(ajv, library);
  correctKeywords(ajv, library);
  try {
    return ajv.compile(schema);
  } catch (error) {
    if (error instanceof RangeError) throw bad(describeOverflow(text));
    throw error instanceof InputError ? error : bad(describeCompileError(error, draft));
  }
}

function patternMaker(): ((source: string) => Pattern) & { code: string } {
  const patterns = new Map<string, Pattern>();
  let states = 0;
  const make = (source: string): Pattern => {
    const known = patterns.get(source);
    if (known) return known;
    const pattern = new Pattern(source);
    patterns.set(source, pattern);
    states += pattern.size;
    if (states > PATTERN_STATES_MAX)
      throw bad(`the patterns have more than ${PATTERN_STATES_MAX} states together: limit lengths by maxLength`);
    return pattern;
  };
  return Object.assign(make, { code: "Pattern" });
}

function describeCompileError(error: unknown, draft: Draft): string {
  const { message, missingRef } = error as { message: string; missingRef?: string };
  if (missingRef !== undefined)
    return `$ref ${JSON.stringify(missingRef)} names nothing in this schema, and nodes fetch no other: put it under $defs`;
  const [, format] = /^unknown format (".*?")/.exec(message) ?? [];
  if (format) return `the format ${format} can't be checked: add a pattern, or use one of ${FORMATS.join(", ")}`;
  const [, keyword] = /unknown keyword: (".*")/.exec(message) ?? [];
  if (keyword) return `${keyword} is not a keyword of ${draft}, and would check nothing`;
  return message.replace("strict mode: ", "").replace(/^async schema.*/, "$async is not supported");
}

function bad(why: string): InputError {
  return new InputError("bad-schema", why.slice(0, 1_000));
}

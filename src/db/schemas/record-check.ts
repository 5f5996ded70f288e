import type { Shown } from "../../core/conflicts/projection.ts";
import { InputError } from "../../kernel/assert.ts";
import { isJsonType } from "../../kernel/content-types.ts";
import { countSetupSteps, countSteps } from "../../runtime/async/counted-work.ts";
import { asReference } from "../values/file-values.ts";
import { isObject, jsonText, parseJson, RawJson, toJson } from "../values/json.ts";
import { type Content, contentView, elementView, JSON_TYPE } from "../values/values.ts";
import { TooCostly, withinBudget } from "./budget.ts";
import { type Check, compileSchema, TOO_COSTLY } from "./compile.ts";
import { type Boxed, type Key, setJson, setNumber } from "./exact-values.ts";
import { type FieldPath, missingFieldsIn, REQUIRED_KEYWORD } from "./required-fields.ts";
import { CHARS_MAX, type Violation } from "./violation.ts";

// Validates a record against a schema, using the JSON that readers of the record would get.

/** Returns null if the record is valid. The required fields of nested maps are checked only with `mayLack`. */
export type RecordCheck = (shown: Shown, mayLack?: MayLack) => Violation | null;

/** May this required field of a nested map be missing? */
export type MayLack = (field: FieldPath) => boolean;

const EXEMPT = "keep it under a prefix whose schema is true";
const DOCUMENT: Violation = { field: "", why: `is a document, whose edits no schema can check: ${EXEMPT}` };
const BYTES: Violation = { field: "", why: `is neither JSON nor text: send it as ${JSON_TYPE}, or ${EXEMPT}` };

// The cost of the work around a check. It is charged to the request, and can't make a record invalid.
const STEPS_PER_SCHEMA_CHAR = 1_000;
const STEPS_PER_PART = 32;

/** Undefined for the schemas that allow everything, also bytes and documents. The schema is compiled for the first record. */
export function recordCheckOf(text: string): RecordCheck | undefined {
  if (text === "true" || text === "{}") return undefined;
  let check: Check | undefined;
  // Under any other schema, `$file` is a name like any other.
  const asksForFiles = text.includes("$file");
  const annotated: unknown = text.includes(REQUIRED_KEYWORD) ? JSON.parse(text) : undefined;
  return (shown, mayLack) => {
    if (shown.type === "document") return DOCUMENT;
    const box = boxedJsonOf(shown);
    if (!box) return TOO_COSTLY;
    const [value] = box;
    // A GET gives such a record's bytes as they are, so a reader could take them for JSON that was checked.
    if (shown.type === "register" && isBytes(value, shown)) return whyBytes(shown);
    if (!check) countSetupSteps(STEPS_PER_SCHEMA_CHAR * text.length);
    check ??= compileSchema(text);
    const violation = check(box) ?? (asksForFiles ? falseFileIn(shown, value) : null);
    return violation ?? (annotated && mayLack ? whyIncomplete(annotated, value, mayLack) : null);
  };
}

function whyIncomplete(schema: unknown, value: unknown, mayLack: MayLack): Violation | null {
  for (const field of missingFieldsIn(schema, value))
    if (!mayLack(field)) return { field: field.join(".").slice(0, CHARS_MAX), why: "is required" };
  return null;
}

/** The JSON that a schema sees. Undefined if the record is absent, or too costly to read. */
export function jsonOfRecord(shown: Shown | null): unknown {
  return shown ? boxedJsonOf(shown)?.[0] : undefined;
}

function whyBytes({ contentType, bytes }: Content): Violation {
  try {
    if (isJsonType(contentType)) parseJson(bytes);
    return BYTES;
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    // The parser's own message would quote the record.
    return { field: "", why: error.slug === "too-deep" ? `can't be checked: ${error.message}` : "is not valid JSON" };
  }
}

const FALSE_FILE = "has a member $file, but is not a file: attach an upload";

/** A schema sees only JSON, so it would accept any object with the right members as a file. A register that is exactly a reference passes:
 *  a dry run sees a file that way, and the real write either makes it a file or is refused (db/files/attach.ts). */
function falseFileIn(shown: Shown, value: unknown): Violation | null {
  // Values of any depth may come here, so this doesn't recurse.
  const left: [field: string, stored: Shown | undefined, json: unknown][] = [["", shown, value]];
  for (const [field, stored, json] of left) {
    if (typeof json !== "object" || json === null) continue;
    if (Object.hasOwn(json, "$file") && !(stored?.type === "register" && asReference(json)))
      return { field: field.slice(0, CHARS_MAX), why: FALSE_FILE };
    const fields = stored?.type === "map" ? stored.fields : undefined;
    for (const [name, inside] of Object.entries(json))
      if (typeof inside === "object") left.push([field === "" ? name : `${field}.${name}`, fields?.get(name), inside]);
  }
  return null;
}

function isBytes(value: unknown, content: Content): boolean {
  return isObject(value) && Object.hasOwn(value, "$b64") && !(contentView(content) instanceof RawJson);
}

/** Null if its long numbers take too many steps to read. */
function boxedJsonOf(shown: Shown): Boxed | null {
  const box: [unknown] = [null];
  try {
    // Only long numbers spend steps of this budget. The rest is bounded by the size of a record.
    countSteps(withinBudget(() => setShown(box, 0, shown)));
    return box;
  } catch (error) {
    if (error instanceof TooCostly) return null;
    throw error;
  }
}

/** Puts the JSON of a value into its holder. Returns the steps that this took. */
function setShown(holder: object, key: Key, shown: Shown): number {
  const members = holder as Record<Key, unknown>;
  let steps = STEPS_PER_PART;
  switch (shown.type) {
    case "register":
      setRegister(holder, key, shown);
      return steps + shown.bytes.length;
    case "counter":
      setNumber(holder, key, String(shown.value));
      return steps;
    case "flag":
      members[key] = true;
      return steps;
    case "set":
      members[key] = shown.elements.map(elementView);
      return steps * (1 + shown.elements.length);
    case "document":
      members[key] = { engine: shown.engine };
      return steps;
    case "map": {
      const object = {};
      members[key] = object;
      for (const [name, inside] of shown.fields) {
        // An assignment to this name would set the prototype, and hide the field from the schema.
        if (name === "__proto__") Object.defineProperty(object, name, { enumerable: true, writable: true });
        steps += setShown(object, name, inside);
      }
      return steps;
    }
  }
}

function setRegister(holder: object, key: Key, content: Content): void {
  try {
    // Nearly all values are of this type, and their view would parse them twice.
    if (content.contentType === JSON_TYPE) {
      setJson(holder, key, jsonText(content.bytes));
      return;
    }
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
  }
  setJson(holder, key, toJson(contentView(content)));
}

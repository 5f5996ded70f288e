import type { Shown } from "../../core/conflicts/projection.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { asReference } from "../values/file-values.ts";
import { isObject, parseJson, RawJson, toJson } from "../values/json.ts";
import { type Content, contentView, elementView, JSON_TYPE } from "../values/values.ts";
import { type Check, compileSchema } from "./compile.ts";
import { CHARS_MAX, type Violation } from "./violation.ts";

// Checks a record against a schema, as the JSON that readers get of it.

/** Returns null if the record is valid. */
export type RecordCheck = (shown: Shown) => Violation | null;

const EXEMPT = "keep it under a prefix whose schema is true";
const DOCUMENT: Violation = { field: "", why: `is a document, whose edits no schema can check: ${EXEMPT}` };
const BYTES: Violation = { field: "", why: `is neither JSON nor text: send it as ${JSON_TYPE}, or ${EXEMPT}` };

/** Undefined for the schemas that allow everything, also bytes and documents. The schema is compiled for the first record. */
export function recordCheckOf(text: string): RecordCheck | undefined {
  if (text === "true" || text === "{}") return undefined;
  let check: Check | undefined;
  // Under any other schema, `$file` is a name like any other.
  const asksForFiles = text.includes("$file");
  return (shown) => {
    if (shown.type === "document") return DOCUMENT;
    const value = jsonOf(shown);
    // A GET gives such a record's bytes as they are, so a reader could take them for JSON that was checked.
    if (shown.type === "register" && isBytes(value, shown)) return BYTES;
    check ??= compileSchema(text);
    return check(value) ?? (asksForFiles ? falseFileIn(shown, value) : null);
  };
}

const FALSE_FILE = "has a member $file, and is no file: attach an upload";

/** A schema sees only JSON, so it would take any object with the right members for a file. A register that is exactly a reference counts
 *  as one: the dry run of a write sees it so, and the write makes it a file or is refused (db/files/attach.ts). */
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

function jsonOf(shown: Shown): unknown {
  switch (shown.type) {
    case "register":
      return registerJson(shown);
    case "counter":
      return Number(shown.value);
    case "flag":
      return true;
    case "set":
      return shown.elements.map(elementView);
    case "document":
      return { engine: shown.engine };
    case "map":
      return mapJson(shown.fields);
  }
}

function mapJson(fields: ReadonlyMap<string, Shown>): Record<string, unknown> {
  const object: Record<string, unknown> = {};
  for (const [name, inside] of fields) {
    // An assignment to this name would set the prototype, and hide the field from the schema.
    if (name === "__proto__") Object.defineProperty(object, name, { value: jsonOf(inside), enumerable: true });
    else object[name] = jsonOf(inside);
  }
  return object;
}

function registerJson(content: Content): unknown {
  try {
    // Nearly all values are of this type, and their view would parse them twice.
    if (content.contentType === JSON_TYPE) return parseJson(content.bytes);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
  }
  return JSON.parse(toJson(contentView(content)));
}

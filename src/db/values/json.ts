import { InputError } from "../../kernel/assert.ts";
import { fromUtf8 } from "../../kernel/bytes.ts";

// Parses clients' JSON with limits on depth and checks of numbers, and serializes responses without losing digits.

/** The deepest nesting that JSON may have. Deeper JSON is refused before it is parsed, so that recursive code can't run out of
 *  stack later. */
export const MAX_JSON_DEPTH = 64;

/** Throws InputError `bad-json`, `too-deep`. In the returned objects, user-supplied keys (including `__proto__`) are own properties
 *  only: copy them into Maps, never into other objects. */
export function parseJson(input: Uint8Array | string): unknown {
  const text = typeof input === "string" ? input : jsonText(input);
  checkDepth(text);
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new InputError("bad-json", `this is not JSON: ${error instanceof Error ? error.message : "unknown"}`);
  }
}

/** Parses JSON whose values are stored as JSON again. Throws InputError `lossy-number` if that would change a number. */
export function parseToStore(input: Uint8Array | string): unknown {
  const text = typeof input === "string" ? input : jsonText(input);
  const value = parseJson(text);
  if (MAYBE_LOSSY.test(text)) checkNumbers(text);
  return value;
}

/** Matches texts that may contain a number that would lose digits. Most texts don't, and need no closer check. */
const MAYBE_LOSSY = /\d{16}|\de\+?\d{3}/i;

/** Integers must keep their digits, and all numbers must be finite. Fractions may be rounded, as in every program that reads
 *  JSON. */
function checkNumbers(json: string): void {
  const tokens = /"|-?\d[\d.e+-]*/gi;
  for (let match = tokens.exec(json); match; match = tokens.exec(json)) {
    const [token] = match;
    if (token === '"') {
      tokens.lastIndex = endOfString(json, match.index) + 1;
      continue;
    }
    const value = Number(token);
    const isKept = (): boolean => /[.e]/i.test(token) || integerText(value) === token;
    if (!Number.isFinite(value) || !isKept())
      throw new InputError(
        "lossy-number",
        `${token.slice(0, 40)} would lose digits here: send it as text, or PUT the whole value, which is kept byte by byte`,
      );
  }
}

/** The digits of an integer as JavaScript writes it to JSON, without an exponent. They can differ from the integer's exact value. */
function integerText(value: number): string {
  const [digits = "", exponent] = String(value).split("e+");
  if (exponent === undefined) return digits;
  const [integerPart = "", fraction = ""] = digits.split(".");
  return integerPart + fraction.padEnd(Number(exponent), "0");
}

/** Throws InputError `bad-json`. */
export function jsonText(bytes: Uint8Array): string {
  try {
    return fromUtf8(bytes);
  } catch {
    throw new InputError("bad-json", "JSON must be UTF-8");
  }
}

function checkDepth(text: string): void {
  let depth = 0;
  let inString = false;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (inString) {
      if (code === BACKSLASH) i++;
      else if (code === QUOTE) inString = false;
    } else if (code === QUOTE) inString = true;
    else if (code === OPEN_BRACKET || code === OPEN_BRACE) {
      if (++depth > MAX_JSON_DEPTH) throw tooDeep();
    } else if (code === CLOSE_BRACKET || code === CLOSE_BRACE) depth--;
  }
}

export function tooDeep(): InputError {
  return new InputError("too-deep", `JSON may be nested at most ${MAX_JSON_DEPTH} levels deep`);
}

/** The index of the quote that ends the string which begins at `start`. */
function endOfString(json: string, start: number): number {
  for (let i = start + 1; i < json.length; i++) {
    const code = json.charCodeAt(i);
    if (code === QUOTE) return i;
    if (code === BACKSLASH) i++;
  }
  return json.length;
}

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

export type JsonObject = Readonly<Record<string, unknown>>;

export function isObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Reads an object's own member only: `constructor` and `__proto__` are names like any other. */
export function member(object: JsonObject, name: string): unknown {
  return Object.hasOwn(object, name) ? object[name] : undefined;
}

/** JSON text of a value that a client stored, used as it is. */
export class RawJson {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

/** The values that responses are made of. User-supplied keys go into Maps; plain objects have only names that this program chose. */
export type View =
  | string
  | number
  | boolean
  | null
  | bigint
  | RawJson
  | readonly View[]
  | ReadonlyMap<string, View>
  | { readonly [name: string]: View | undefined };

/** Writes one line of JSON. Stored JSON keeps all its digits; a bigint beyond 2^53 becomes text. */
export function toJson(view: View): string {
  if (typeof view === "bigint") return isSafe(view) ? String(view) : `"${view}"`;
  if (typeof view !== "object" || view === null) return JSON.stringify(view);
  if (view instanceof RawJson) return view.text;
  if (isList(view)) return `[${view.map(toJson).join(",")}]`;
  let out = "";
  if (isMap(view)) {
    for (const [name, inside] of view)
      if (inside !== undefined) out += `${out && ","}${JSON.stringify(name)}:${toJson(inside)}`;
  } else
    for (const name of Object.keys(view)) {
      const inside = view[name];
      if (inside !== undefined) out += (out && ",") + labelOf(name) + toJson(inside);
    }
  return `{${out}}`;
}

/** The names of plain objects as JSON, with their colons. Each item of a listing repeats the same few names. */
const labels = new Map<string, string>();
const LABELS_MAX = 1_024;

function labelOf(name: string): string {
  let label = labels.get(name);
  if (label === undefined) {
    label = `${JSON.stringify(name)}:`;
    if (labels.size >= LABELS_MAX) labels.clear();
    labels.set(name, label);
  }
  return label;
}

function isMap(view: View): view is ReadonlyMap<string, View> {
  return view instanceof Map;
}

function isList(view: View): view is readonly View[] {
  return Array.isArray(view);
}

export function isSafe(value: bigint): boolean {
  return value <= BigInt(Number.MAX_SAFE_INTEGER) && value >= BigInt(Number.MIN_SAFE_INTEGER);
}

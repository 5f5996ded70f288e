import type { ElementValue } from "../../../crdt/index.ts";
import type { Shown } from "../../core/conflicts/projection.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromUtf8, isWellFormed, utf8 } from "../../kernel/bytes.ts";
import { isJsonType, isTextType, SIBLINGS_TYPE } from "../../kernel/content-types.ts";
import { memoizeLast } from "../../kernel/memoize-last.ts";
import { isHoldType } from "../../replica/escrow/hold.ts";
import { FILE_TYPE } from "../../storage/blobs/manifest.ts";
import { forReaders } from "./file-values.ts";
import type { JsonObject, View } from "./json.ts";
import { isObject, isSafe, member, parseJson, RawJson, toJson } from "./json.ts";

// Converts between stored values and the JSON in which clients send and receive them.

export const JSON_TYPE = "application/json";
export const BYTES_TYPE = "application/octet-stream";

/** A register's content as clients send and receive it. */
export interface Content {
  readonly contentType: string;
  readonly bytes: Uint8Array;
}

const isContentType = memoizeLast((text) =>
  /^[\w!#$&^.+-]{1,64}\/[\w!#$&^.+-]{1,64}(?:[;, ][\x20-\x7e]{0,192})?$/.test(text),
);

/** Checks a content type. It must be safe to send in a response header. */
export function checkContentType(contentType: string): string {
  if (!isContentType(contentType))
    throw new InputError("bad-content-type", "a content type must look like text/plain; charset=utf-8");
  if (isHoldType(contentType))
    throw new InputError(
      "bad-content-type",
      "only /v1/holds creates values of this type, because their expiry changes a counter",
    );
  if (contentType === SIBLINGS_TYPE)
    throw new InputError(
      "bad-content-type",
      "clients would read a value of this type as a list of siblings: use application/json",
    );
  return contentType;
}

// ---- out

/** A value as it appears inside JSON: JSON as itself, text as a string, anything else as `{"$b64", "contentType"}`. */
export function contentView(content: Content): View {
  const { contentType, bytes } = forReaders(content);
  const text = isJsonType(contentType) || isTextType(contentType) ? tryText(bytes) : null;
  if (text !== null && isTextType(contentType)) return text;
  if (text !== null) {
    const json = tryJson(text);
    // Line breaks can occur only between tokens. Without them the value fits one line and keeps all its digits.
    if (json !== undefined) return new RawJson(text.replaceAll(/[\r\n]/g, " "));
  }
  return { $b64: toBase64(bytes), contentType };
}

export function shownView(shown: Shown): View {
  switch (shown.type) {
    case "register":
      return contentView(shown);
    case "set":
      return shown.elements.map(elementView);
    case "document":
      return shown.json === undefined ? { engine: shown.engine } : new RawJson(shown.json);
    case "map":
      return new Map([...shown.fields].map(([field, inside]) => [field, shownView(inside)]));
    default:
      return shown.value;
  }
}

/** The bounds of a counter that has some; else {}. */
export function boundsView(shown: Shown): { readonly min?: bigint; readonly max?: bigint } {
  if (shown.type !== "counter" || !shown.bounds) return {};
  const { min, max } = shown.bounds;
  return { ...(min !== null && { min }), ...(max !== null && { max }) };
}

/** A counter's bounds as a header: `min=0, max=500`. */
export function boundsText(shown: Shown): string | null {
  const bounds = Object.entries(boundsView(shown)).map(([name, bound]) => `${name}=${bound}`);
  return bounds.length === 0 ? null : bounds.join(", ");
}

export function elementView(element: ElementValue): View {
  return element instanceof Uint8Array ? { $b64: toBase64(element) } : element;
}

/** True if the value contains an integer that a JSON number can't carry. */
export function hasLargeInteger(shown: Shown): boolean {
  if ("value" in shown) return typeof shown.value === "bigint" && !isSafe(shown.value);
  return shown.type === "map" && [...shown.fields.values()].some(hasLargeInteger);
}

/** The size that listings show: the bytes of the value as it is sent. */
export function sizeBytes(shown: Shown): number {
  return shown.type === "register" ? forReaders(shown).bytes.length : utf8(toJson(shownView(shown))).length;
}

/** Writes a value so that `contentFrom` gives back exactly the same bytes. Text stays readable. */
export function exactValue({ contentType, bytes }: Content): { value: View; contentType?: string } {
  const text = tryText(bytes);
  if (text === null) return { value: { $b64: toBase64(bytes) }, contentType };
  if (isTextType(contentType)) return { value: text, contentType };
  if (isJsonType(contentType) && isExactAsJson(text))
    return { value: new RawJson(text), ...(contentType !== JSON_TYPE && { contentType }) };
  return { value: isReadable(text) ? { $b64: false, text } : { $b64: toBase64(bytes) }, contentType };
}

/** True if parsing and serializing this JSON leaves its text unchanged. Only such text can appear in a line as plain JSON. */
function isExactAsJson(text: string): boolean {
  const json = tryJson(text);
  const isMarked = isObject(json) && Object.hasOwn(json, "$b64");
  return json !== undefined && !isMarked && JSON.stringify(json) === text && isShallow(json, VALUE_DEPTH_MAX);
}

/** A line of JSON may nest 64 levels deep. A field in the innermost possible map lies 33 levels deep in its line. */
const VALUE_DEPTH_MAX = 30;

function isShallow(json: unknown, levels: number): boolean {
  if (typeof json !== "object" || json === null) return true;
  return levels > 0 && Object.values(json).every((inside) => isShallow(inside, levels - 1));
}

/** Text with control characters is not readable, and they take six times as much space in JSON. */
function isReadable(text: string): boolean {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
  return !/[\u0000-\u0008\u000b\u000c\u000e-\u001f]/.test(text);
}

function tryText(bytes: Uint8Array): string | null {
  try {
    return fromUtf8(bytes);
  } catch {
    return null; // then it is shown as bytes
  }
}

function tryJson(text: string): unknown {
  try {
    return parseJson(text);
  } catch {
    return undefined; // whatever its type says, the value is shown as bytes
  }
}

// ---- in

/** The content that a JSON value stands for. Any value is stored as JSON, with these exceptions: `{"$b64", "contentType"?}`
 *  stands for those bytes, `{"$b64": false, "text"}` for exactly that text, and a string with a `text/…` content type for that
 *  text. */
export function contentFrom(value: unknown, contentType?: string): Content {
  if (isObject(value) && Object.hasOwn(value, "$b64")) {
    const own = member(value, "contentType") ?? contentType;
    const isText = member(value, "$b64") === false;
    if (isText && own === undefined)
      throw new InputError("bad-value", 'the member "$b64" marks bytes and exact text: with false, give a contentType');
    return { contentType: checkTypeMember(own ?? BYTES_TYPE), bytes: isText ? textFrom(value) : bytesFrom(value) };
  }
  if (contentType === undefined) return { contentType: JSON_TYPE, bytes: utf8(JSON.stringify(value)) };
  checkTypeMember(contentType);
  if (isJsonType(contentType) || contentType === FILE_TYPE) return { contentType, bytes: utf8(JSON.stringify(value)) };
  if (typeof value === "string" && isTextType(contentType))
    return { contentType, bytes: utf8(wellFormed(value, "bad-value")) };
  throw new InputError("bad-value", `give a value of type ${contentType} as {"$b64": "…", "contentType": "…"}`);
}

function checkTypeMember(contentType: unknown): string {
  if (typeof contentType !== "string") throw new InputError("bad-content-type", "contentType must be text");
  return checkContentType(contentType);
}

/** Reads an element of a set: text, a finite number, a boolean, or `{"$b64"}`. */
export function elementFrom(value: unknown): ElementValue {
  if (typeof value === "string") return wellFormed(value, "bad-element");
  if (typeof value === "boolean") return value;
  if (typeof value === "number" && (!Number.isInteger(value) || Number.isSafeInteger(value))) return value;
  if (typeof value === "number")
    throw new InputError("bad-element", "an integer beyond 2^53 loses digits in JSON: send it as text");
  if (isObject(value) && Object.hasOwn(value, "$b64")) return bytesFrom(value);
  throw new InputError("bad-element", 'a set holds text, numbers, booleans and {"$b64": "…"}');
}

/** The bytes of `{"$b64"}`. */
function bytesFrom(object: JsonObject): Uint8Array {
  checkMembers(object, ["$b64", "contentType"]);
  return fromBase64(member(object, "$b64"));
}

/** The bytes of `{"$b64": false, "text"}`. */
function textFrom(object: JsonObject): Uint8Array {
  checkMembers(object, ["$b64", "contentType", "text"]);
  const text = member(object, "text");
  if (typeof text !== "string")
    throw new InputError("bad-value", 'a value with "$b64": false must have its text in "text"');
  return utf8(wellFormed(text, "bad-value"));
}

/** JSON can encode half a surrogate pair, but UTF-8 can't: a different character would be stored. */
function wellFormed(text: string, slug: string): string {
  if (!isWellFormed(text)) throw new InputError(slug, "text must be valid Unicode: this holds half a surrogate pair");
  return text;
}

function checkMembers(object: JsonObject, known: readonly string[]): void {
  for (const name of Object.keys(object))
    if (!known.includes(name))
      throw new InputError("bad-value", `${JSON.stringify(name.slice(0, 80))} has no meaning beside $b64`);
}

export function toBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}

/** Accepts the standard and the URL alphabet, with or without padding; nothing else. */
export function fromBase64(text: unknown): Uint8Array {
  if (typeof text !== "string" || !/^(?:[A-Za-z0-9+/]*|[A-Za-z0-9_-]*)={0,2}$/.test(text))
    throw new InputError("bad-base64", "$b64 must be base64 (RFC 4648)");
  const digits = text.replace(/=+$/, "").length;
  const isPadded = digits !== text.length;
  if (digits % 4 === 1 || (isPadded && text.length % 4 !== 0))
    throw new InputError("bad-base64", "$b64 is cut off: its length is not valid for base64");
  return new Uint8Array(Buffer.from(text, "base64"));
}

/** Reads an integer of any size: a JSON integer up to 2^53, or its digits as text. */
export function integerFrom(value: unknown, what: string): bigint {
  if (typeof value === "number" && Number.isSafeInteger(value)) return BigInt(value);
  if (typeof value === "string" && /^-?\d{1,40}$/.test(value)) return BigInt(value);
  throw new InputError("bad-integer", `${what} must be an integer; send integers beyond 2^53 as text`);
}

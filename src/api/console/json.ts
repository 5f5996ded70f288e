// Parses, compares and formats JSON values for the console, without rounding their numbers.

/** A JSON value. Numbers that JavaScript would round keep the digits with which they were written. */
export type Json = null | boolean | number | string | RawJson | readonly Json[] | { readonly [name: string]: Json };

/** The result of `JSON.rawJSON`, in browsers that have it. */
interface RawJson {
  readonly rawJSON: string;
}

interface JsonWithRaw {
  parse(text: string, reviver: (name: string, value: unknown, context?: { readonly source?: string }) => unknown): Json;
  rawJSON?(text: string): RawJson;
  isRawJSON?(value: unknown): boolean;
}

const JSON_WITH_RAW = JSON as unknown as JsonWithRaw;

export function parseJson(text: string): Json {
  return JSON_WITH_RAW.parse(text, (_, value, context) => {
    const source = context?.source;
    if (typeof value !== "number" || source === undefined || String(value) === source) return value;
    // Numbers like 1.0 and 1e3 also stay as they are, so that values which nobody changed are written back unchanged.
    return JSON_WITH_RAW.rawJSON?.(source) ?? value;
  });
}

export function isObject(value: Json | undefined): value is { readonly [name: string]: Json } {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !JSON_WITH_RAW.isRawJSON?.(value);
}

export function isNumber(value: Json | undefined): boolean {
  return typeof value === "number" || (JSON_WITH_RAW.isRawJSON?.(value) ?? false);
}

/** Characters that are invisible, or that change the direction of text. Some scripts need the two joiners in ordinary words. */
const INVISIBLE = /(?![\u200c\u200d])[\p{Cc}\p{Cf}]/gu;

/** Formats a name for display. A name that is empty, or has characters that a reader couldn't see, is written as a JSON string. */
export function nameText(name: string): string {
  const isPlain = name !== "" && name === name.trim() && name.search(INVISIBLE) < 0;
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return isPlain ? name : JSON.stringify(name).replace(INVISIBLE, (found) => found.split("").map(escaped).join(""));
}

/** Formats a value for display. Strings get no quotes. */
export function textOf(value: Json | undefined): string {
  if (value === undefined) return "absent";
  return typeof value === "string" ? value : JSON.stringify(value);
}

export function isSame(a: Json | undefined, b: Json | undefined): boolean {
  if (a === b) return true;
  if (!isObject(a) || !isObject(b)) return JSON.stringify(a) === JSON.stringify(b);
  const names = Object.keys(a);
  return (
    names.length === Object.keys(b).length && names.every((name) => Object.hasOwn(b, name) && isSame(a[name], b[name]))
  );
}

/** Returns the merge patch (RFC 7386) that turns `before` into `after`. In such a patch, null removes a field, so no field can become null. */
export function mergePatch(before: Json, after: Json): Json {
  if (!isObject(before) || !isObject(after)) return after;
  const removed = Object.keys(before).filter((name) => !Object.hasOwn(after, name));
  const changed = Object.entries(after).filter(([name, value]) => !isSame(ownField(before, name), value));
  return Object.fromEntries([
    ...removed.map((name) => [name, null]),
    ...changed.map(([name, value]) => [name, mergePatch(ownField(before, name) ?? null, value)]),
  ]);
}

/** Returns a field of an object. This is also safe for fields with names like `__proto__` or `constructor`. */
export function ownField(value: Json | undefined, name: string): Json | undefined {
  return isObject(value) && Object.hasOwn(value, name) ? value[name] : undefined;
}

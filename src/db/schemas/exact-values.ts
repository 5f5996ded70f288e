import { compareNumbers, decimalOf } from "../../core/conflicts/json-text.ts";
import { compareText } from "../../kernel/bytes.ts";
import { isObject, parseJson } from "../values/json.ts";
import { spend } from "./budget.ts";

// JSON values whose numbers beyond 2^53 keep their digits. Ajv knows only JavaScript's numbers, so a value has a stand-in for each long
// number, and a side table has its digits. That is why these functions take a value by its holder (an object or an array) and its key.
// Shorter numbers are doubles, as in every program that reads JSON.

export type Key = string | number;

/** A value on its own: the only element of an array. */
export type Boxed = readonly [unknown];

const longNumbers = new WeakMap<object, Map<string, string>>();

export function valueAt(holder: object, key: Key): unknown {
  return (holder as Record<Key, unknown>)[key];
}

/** Undefined unless the value is a long number. */
export function digitsAt(holder: object, key: Key): string | undefined {
  return longNumbers.get(holder)?.get(String(key));
}

/** @param digits a number in the syntax of JSON */
export function setNumber(holder: object, key: Key, digits: string): void {
  let standIn = Number(digits);
  if (Math.abs(standIn) > Number.MAX_SAFE_INTEGER) {
    longNumbers.set(holder, (longNumbers.get(holder) ?? new Map()).set(String(key), digits));
    const exact = parsed(digits);
    // Ajv's check of `type` sees the stand-in, which must be finite, and an integer only if the number is one.
    standIn = exact.sign * (exact.exponent < 0n ? 0.5 : Math.min(Math.abs(standIn), Number.MAX_VALUE));
  }
  (holder as Record<Key, unknown>)[key] = standIn;
}

const MAYBE_LONG = /\d{16}|\d[eE]\+?\d+\s*(?:[,\]}]|$)/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/gi;

/** Throws what `parseJson` throws. */
export function setJson(holder: object, key: Key, text: string): void {
  (holder as Record<Key, unknown>)[key] = parseJson(text);
  if (!MAYBE_LONG.test(text)) return;
  // The text is parsed again, with its long numbers as strings.
  const quoted = text.replace(STRING_OR_NUMBER, (token) =>
    !token.startsWith('"') && Math.abs(Number(token)) > Number.MAX_SAFE_INTEGER ? `"${token}"` : token,
  );
  if (quoted.length > text.length) takeDigits(holder, key, JSON.parse(quoted));
}

function takeDigits(holder: object, key: Key, twin: unknown): void {
  const value = valueAt(holder, key);
  if (typeof value === "number" && typeof twin === "string") setNumber(holder, key, twin);
  else if (Array.isArray(twin)) for (const [at, inside] of twin.entries()) takeDigits(value as object, at, inside);
  else if (isObject(twin)) for (const name of Object.keys(twin)) takeDigits(value as object, name, twin[name]);
}

export function parseExact(text: string): Boxed {
  const box: Boxed = [null];
  setJson(box, 0, text);
  return box;
}

/** JSON without spaces, with all digits. */
export function textAt(holder: object, key: Key): string {
  const value = valueAt(holder, key);
  if (Array.isArray(value)) return `[${value.map((_, at) => textAt(value, at)).join()}]`;
  if (!isObject(value)) return digitsAt(holder, key) ?? JSON.stringify(value);
  const members = Object.keys(value).map((name) => `${JSON.stringify(name)}:${textAt(value, name)}`);
  return `{${members.join()}}`;
}

/** A text that two values share exactly if JSON Schema calls them equal. */
export function canonicalAt(holder: object, key: Key): string {
  const value = valueAt(holder, key);
  let text: string;
  if (Array.isArray(value)) text = `[${value.map((_, at) => canonicalAt(value, at)).join()}]`;
  else if (isObject(value)) {
    const names = Object.keys(value).sort(compareText);
    text = `{${names.map((name) => `${JSON.stringify(name)}:${canonicalAt(value, name)}`).join()}}`;
    spend(32 * names.length);
  } else {
    const digits = digitsAt(holder, key);
    const long = digits === undefined ? undefined : parsed(digits);
    text = long ? `${long.sign}*${long.digits}e${long.exponent}` : JSON.stringify(value);
  }
  spend(32 + (text.length >> 2));
  return text;
}

/** A double, or the digits of a long number. */
export type Exact = number | string;

export function numberAt(holder: object, key: Key): Exact {
  const value = valueAt(holder, key) as number;
  return Number.isSafeInteger(value) ? value : (digitsAt(holder, key) ?? value);
}

/** Negative, zero or positive. */
export function compareExact(a: Exact, b: Exact): number {
  if (typeof a === "number" && typeof b === "number") return a - b;
  return compareNumbers(paidFor(String(a)), paidFor(String(b)));
}

/** Compares decimal digits, since 19.99 / 0.01 is no integer in floating point. */
export function isMultiple(value: Exact, divisor: Exact): boolean {
  if (Number.isSafeInteger(value) && Number.isSafeInteger(divisor)) return Number(value) % Number(divisor) === 0;
  const [a, b] = [parsed(String(value)), parsed(String(divisor))];
  if (a.sign === 0) return true;
  // The digits end in no zero, so they are no multiple of a power of ten.
  if (a.exponent < b.exponent) return false;
  // The divisor has fewer than four factors 2 or 5 for each digit, so further zeros change nothing.
  const zeros = Math.min(Number(a.exponent - b.exponent), 4 * b.digits.length);
  return (BigInt(a.digits) * 10n ** BigInt(zeros)) % BigInt(b.digits) === 0n;
}

/** sign · digits · 10^exponent, without zeros at either end of the digits. */
function parsed(number: string): ReturnType<typeof decimalOf> {
  const { sign, digits, exponent } = decimalOf(paidFor(number));
  return { sign, digits, exponent: exponent - BigInt(digits.length) };
}

/** Arithmetic on digits takes quadratic time. */
function paidFor(number: string): string {
  spend(64 + Math.floor(number.length ** 2 / 8));
  return number;
}

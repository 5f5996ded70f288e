import { fromUtf8 } from "../../kernel/bytes.ts";
import { isJsonType } from "../../kernel/content-types.ts";

// Lossless JSON, handled as pieces of text. Numbers keep all their digits, and a name like `__proto__` is not special. A value that is
// assembled from such pieces contains exactly what its writers wrote.

/** Longer values are not parsed, because that would delay all other reads. The latest value wins instead. */
export const BYTES_MAX: number = 2 ** 20;

/** Returns the value as JSON without spaces; null if it isn't JSON, or is too long. */
export function jsonOf({ contentType, bytes }: { contentType: string; bytes: Uint8Array }): string | null {
  if (!isJsonType(contentType) || bytes.length > BYTES_MAX) return null;
  try {
    const text = fromUtf8(bytes);
    JSON.parse(text);
    return withoutSpaces(text);
  } catch {
    return null; // a client may store any bytes under this type
  }
}

function withoutSpaces(text: string): string {
  if (!/[\t\n\r ]/.test(text)) return text;
  let out = "";
  let from = 0;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code === QUOTE) i = endOfString(text, i);
    else if (code <= SPACE) {
      out += text.slice(from, i);
      from = i + 1;
    }
  }
  return out + text.slice(from);
}

const SPACE = 0x20;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;

/** Where the string that begins at `start` has its closing quote. */
function endOfString(text: string, start: number): number {
  let i = start + 1;
  while (text.charCodeAt(i) !== QUOTE) i += text.charCodeAt(i) === BACKSLASH ? 2 : 1;
  return i;
}

/** The source text of each element of an array, or of each member of an object including its name. */
function partsOf(text: string): string[] {
  const parts: string[] = [];
  if (text.length === 2) return parts;
  let depth = 0;
  let from = 1;
  for (let i = 1; i < text.length - 1; i++) {
    const char = text[i];
    if (char === '"') i = endOfString(text, i);
    else if (char === "[" || char === "{") depth++;
    else if (char === "]" || char === "}") depth--;
    else if (char === "," && depth === 0) {
      parts.push(text.slice(from, i));
      from = i + 1;
    }
  }
  parts.push(text.slice(from, -1));
  return parts;
}

/** Returns the elements of an array as text; null if the JSON isn't an array. Expects JSON without spaces. */
export function elementsOf(text: string): string[] | null {
  return text.startsWith("[") ? partsOf(text) : null;
}

/** Returns the members of an object as text; null if the JSON isn't an object. Expects JSON without spaces. If a name is repeated, the
 *  last one counts, as in other JSON parsers. */
export function membersOf(text: string): Map<string, string> | null {
  if (!text.startsWith("{")) return null;
  return new Map(
    partsOf(text).map((part): [string, string] => {
      const end = endOfString(part, 0) + 1;
      return [JSON.parse(part.slice(0, end)) as string, part.slice(end + 1)];
    }),
  );
}

export function objectOf(members: Iterable<readonly [string, string]>): string {
  return `{${[...members].map(([name, text]) => `${JSON.stringify(name)}:${text}`).join(",")}}`;
}

/** Longer text is not compared as a number. */
const DIGITS_MAX = 1_000;

/** Compares two JSON numbers by value, whatever their size. */
export function compareNumbers(a: string, b: string): number {
  const [x, y] = [decimalOf(a), decimalOf(b)];
  if (x.sign !== y.sign) return x.sign - y.sign;
  if (x.sign === 0) return 0;
  if (x.exponent !== y.exponent) return x.exponent > y.exponent ? x.sign : -x.sign;
  return x.digits === y.digits ? 0 : x.digits > y.digits ? x.sign : -x.sign;
}

export function isNumber(text: string): boolean {
  return text.length <= DIGITS_MAX && /^[-\d]/.test(text);
}

/** ± 0.digits · 10^exponent, without zeros at either end. */
export function decimalOf(text: string): { readonly sign: number; readonly digits: string; readonly exponent: bigint } {
  const [, minus = "", integer = "", fraction = "", power = "0"] =
    /^(-?)(\d+)(?:\.(\d+))?(?:[eE]\+?(-?\d+))?$/.exec(text) ?? [];
  const all = integer + fraction;
  const digits = all.replace(/^0+/, "");
  if (digits === "") return { sign: 0, digits, exponent: 0n };
  const exponent = BigInt(power) + BigInt(integer.length - (all.length - digits.length));
  return { sign: minus === "" ? 1 : -1, digits: digits.replace(/0+$/, ""), exponent };
}

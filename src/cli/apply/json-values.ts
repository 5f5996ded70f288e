import { isSafeNumber } from "lossless-json";
import { compareText } from "../../kernel/bytes.ts";
import { digitsOf } from "../framework/exact-json.ts";
import { ConfigurationError, type Path } from "./mistakes.ts";

// Compares and checks JSON values, whose numbers may have more digits than JavaScript keeps (framework/exact-json.ts).

export type Members = Readonly<Record<string, unknown>>;

/** Deeper than any schema that a node accepts. A value that contains itself ends here. */
const DEPTH_MAX = 200;

export function hasMembers(value: unknown): value is Members {
  return typeof value === "object" && value !== null && !Array.isArray(value) && digitsOf(value) === null;
}

/** The same text for values that differ only in the order of their members, or in how a number is written. */
export function canonicalText(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonicalText).join(",")}]`;
  if (hasMembers(value)) {
    const names = Object.keys(value).sort(compareText);
    return `{${names.map((name) => `${JSON.stringify(name)}:${canonicalText(value[name])}`).join(",")}}`;
  }
  const digits = digitsOf(value);
  if (digits === null) return JSON.stringify(value) ?? "";
  return isSafeNumber(digits) ? JSON.stringify(Number(digits)) : digits;
}

export function isSame(a: unknown, b: unknown): boolean {
  return a === b || canonicalText(a) === canonicalText(b);
}

/** Returns a copy without the members that are undefined. Throws a ConfigurationError for anything that JSON can't express. */
export function plainData(value: unknown, path: Path = []): unknown {
  if (path.length > DEPTH_MAX)
    throw new ConfigurationError([
      { path: path.slice(0, 4), problem: "this contains itself, or is nested too deeply" },
    ]);
  const isScalar = value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
  if (isScalar || digitsOf(value) !== null) return value;
  if (Array.isArray(value)) return Array.from(value, (element, at) => plainData(element, [...path, at]));
  if (!hasMembers(value) || ![Object.prototype, null].includes(Object.getPrototypeOf(value)))
    throw new ConfigurationError([{ path, problem: `expected a JSON value, not ${describe(value)}` }]);
  const given = Object.entries(value).filter(([, member]) => member !== undefined);
  return Object.fromEntries(given.map(([name, member]) => [name, plainData(member, [...path, name])]));
}

function describe(value: unknown): string {
  if (typeof value === "number" || value === undefined) return String(value);
  if (typeof value !== "object") return `a ${typeof value}`;
  return "~standard" in Object(value)
    ? "a Zod schema, which belongs under records in defineApp"
    : `an instance of ${Object(value).constructor?.name}`;
}

import { StarlingError } from "./errors.ts";
import { base64 } from "./headers.ts";

// The stream sends each value with its type. Values of registers come exactly as they were written, as in an export.
export interface Typed {
  readonly type: string;
  readonly value: unknown;
  readonly contentType?: string;
  readonly min?: number;
  readonly max?: number;
}

/** Converts a value of the stream to the form that `get` returns. */
export function plain({ type, value, contentType }: Typed, key: string): unknown {
  if (type === "register") return registerValue(value, contentType);
  if (type === "counter" && !Number.isSafeInteger(value))
    throw new StarlingError(
      "integer-too-large",
      `a counter at ${key} is ${value}: numbers beyond 2^53 lose digits`,
      406,
    );
  if (type !== "map") return value;
  const fields = Object.entries(value as object).map(([name, one]) => [name, isTyped(one) ? plain(one, key) : one]);
  return Object.fromEntries(fields);
}

function registerValue(value: unknown, told = ""): unknown {
  if (typeof value !== "object" || value === null || !("$b64" in value)) return value;
  // Bytes that wait on a device still have their type inside.
  const {
    $b64,
    text,
    contentType = told,
  } = value as { readonly $b64: unknown; readonly text?: string; readonly contentType?: string };
  if (text === undefined) return { $b64, contentType };
  try {
    if (/json/i.test(contentType)) return JSON.parse(text);
  } catch {} // its type says more than it holds
  return { $b64: base64(text), contentType };
}

// A value of its application may have a `type` and a `value` too, and then more besides, or it comes as a register.
export function isTyped(field: unknown): field is Typed {
  if (typeof field !== "object" || field === null || !("type" in field && "value" in field)) return false;
  const bounds = field.type === "counter" ? ["min", "max"] : [];
  const members = ["type", "value", "contentType", ...bounds];
  return typeof field.type === "string" && Object.keys(field).every((name) => members.includes(name));
}

import { StarlingError } from "./errors.ts";

// Serializes request bodies, and rejects values and arguments that would be silently changed or lost.

/** Turns the body of a request into JSON. Throws if JSON would change the given value. */
export function toJson(given: unknown): string {
  return JSON.stringify(given, function (this: Record<string, unknown>, name, value: unknown) {
    const original = this[name];
    // An omitted property reads back as undefined, but an undefined array element becomes null. So does an invalid Date.
    const isKept =
      value === undefined
        ? !Array.isArray(this)
        : isJson(value) && !ArrayBuffer.isView(original) && !(original instanceof Date && value === null);
    if (isKept) return value;
    const what = Array.isArray(this) ? `element ${name}` : name ? JSON.stringify(name) : "the value";
    throw refused(`${what} is ${nameOf(original)}, which JSON can't hold`);
  });
}

function isJson(value: unknown): boolean {
  if (typeof value !== "object") return /string|boolean/.test(typeof value) || Number.isFinite(value);
  // The objects of another frame have that frame's Object.prototype.
  return value === null || Array.isArray(value) || !Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value);
}

/** Checks the value that a register is set to. Throws if a read would return something else. */
export function checkValue(value: unknown): void {
  if (value === undefined || typeof value === "function")
    throw refused(`a register can't hold ${typeof value}: set a value, or drop() the field, or delete() the record`);
  if (value instanceof Date) throw refused("a register can't hold a Date: set date.toISOString()");
}

/** Checks that a text is one line. A file stream returns chunks of text, which can end anywhere. */
export function checkLine(text: string): string {
  // Some line readers keep the line ending, which would count as an extra line.
  const line = text.replace(/\r?\n$/, "");
  if (line.includes("\n"))
    throw refused("import needs a line at a time, but this text has several: read a file with node:readline");
  return line;
}

/** Throws if the function of an edit is async. An edit is sent when its function returns, so later changes would be lost. */
export function checkReturned(returned: unknown): void {
  if (typeof (returned as { then?: unknown } | undefined)?.then !== "function") return;
  // Nobody else handles a rejection of this promise.
  (returned as Promise<unknown>).then(undefined, () => {});
  throw refused("an edit can't be an async function: await before the edit", "async-edit");
}

export function refused(message: string, slug = "bad-value"): StarlingError {
  return new StarlingError(slug, `${message}. Nothing was sent`, 0);
}

function nameOf(value: unknown): string {
  if (value instanceof Date) return `an ${value}`;
  if (typeof value === "bigint") return `${value}n`;
  return typeof value === "number" || !value ? `${value}` : `a ${(value as object).constructor?.name}`;
}

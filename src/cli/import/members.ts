import { digitsOf, parseExact } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { Findings } from "./findings.ts";
import type { TextLine } from "./lines.ts";

// Parses the objects of a JSON file, and looks up their members and keys.

export type Members = Readonly<Record<string, unknown>>;

export function isObject(value: unknown): value is Members {
  return typeof value === "object" && value !== null && !Array.isArray(value) && digitsOf(value) === null;
}

const STRINGS = /"[^"\\]*(?:\\.[^"\\]*)*"/g;

/** Parses a value with all its digits, and notes if parsing has dropped a member. Throws as `JSON.parse` does. */
export function parseValue({ text, line }: TextLine, findings: Findings): unknown {
  const value = parseExact(text);
  if (text.replace(STRINGS, "").split(":").length - 1 > countMembers(value))
    findings.noteLoss("records in which a member's name occurs twice, so that its last value wins", `line ${line}`);
  return value;
}

function countMembers(value: unknown): number {
  if (!isObject(value) && !Array.isArray(value)) return 0;
  const parts = Object.values(value);
  return parts.reduce((sum: number, part) => sum + countMembers(part), isObject(value) ? parts.length : 0);
}

/** Returns the member with this name, or else the value at this dotted path. */
export function valueAt(members: Members, name: string): unknown {
  if (Object.hasOwn(members, name)) return members[name];
  let value: unknown = members;
  for (const step of name.split("."))
    value =
      (isObject(value) || Array.isArray(value)) && Object.hasOwn(value, step) ? (value as Members)[step] : undefined;
  return value;
}

/** Converts a string or a number to a part of a key; null for other values, and for the empty string. */
export function keyText(value: unknown): string | null {
  return (
    digitsOf(value) ?? ((typeof value === "string" && value !== "") || typeof value === "number" ? String(value) : null)
  );
}

/** Returns the key that `--key-column` names. Throws a CliError that names the line if the key is missing.
 *  @param others other representations of the same object, which are searched if a name is missing from `members` */
export function keyIn(members: Members, keyColumn: string, line: number, ...others: readonly Members[]): string {
  const names = Object.hasOwn(members, keyColumn) ? [keyColumn] : keyColumn.split(",");
  const parts = names.map((name) => {
    const values = [members, ...others].map((form) => valueAt(form, name));
    const text = values.map(keyText).find((part) => part !== null);
    if (text) return text;
    const [inner] = isObject(values[0]) ? Object.keys(values[0]) : [];
    const hint = inner === undefined ? "" : `; it is an object: name a path such as --key-column '${name}.${inner}'`;
    throw new CliError(
      EXIT.usage,
      `line ${line}: the member ${JSON.stringify(name)} was expected to hold the key, as text or a number${hint}`,
    );
  });
  return parts.join("/");
}

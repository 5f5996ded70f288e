import type { Cell, RegisterContent, Row } from "../../../crdt/index.ts";
import { bounded, counter, dotKey, slotTypeOf, startsWith } from "../../../crdt/index.ts";
import { compareNumbers, elementsOf, isNumber, jsonOf, membersOf, objectOf } from "../../core/conflicts/json-text.ts";
import { compareText, toBase64Url } from "../../kernel/bytes.ts";
import { isJsonType } from "../../kernel/content-types.ts";
import { forReaders } from "../values/file-values.ts";
import { toJson } from "../values/json.ts";
import { type Content, contentView } from "../values/values.ts";

// Pure: collects a row's values at a field, across all siblings, as canonical texts that are equal if the values are equal.

/** A register at the field, or a member of a JSON register above the field, is represented by its JSON. Null counts as no value. Each
 *  part of any other value is represented by a text that is not JSON, so it equals no claim. */
export function valuesAt({ cells }: Row, path: readonly string[], read: ReadMembers): Set<string> {
  const values = new Set<string>();
  const counters = new Map<string, Cell[]>();
  for (const cell of cells.values()) {
    const { content } = cell;
    if (content.kind === "register" && startsWith(path, cell.path)) {
      for (const value of membersAt(cell, content, path.slice(cell.path.length), read)) values.add(value);
      continue;
    }
    if (!startsWith(cell.path, path)) continue;
    const type = slotTypeOf(content);
    const place = `${type} ${JSON.stringify(cell.path)}`;
    if (type === "counter" || type === "bounded") counters.set(place, [...(counters.get(place) ?? []), cell]);
    else if (content.kind === "register") values.add(`${place} ${textOf(content)}`);
    else if (content.kind === "element") values.add(`${place} ${toBase64Url(content.element)}`);
    else values.add(content.kind === "flag" ? place : `${place} ${dotKey(cell.dot)}`);
  }
  for (const [place, parts] of counters) {
    const { value, min, max } = place.startsWith("bounded")
      ? bounded.show(parts)
      : { ...NONE, value: counter.show(parts) };
    values.add(`${place} ${value} ${min} ${max}`);
  }
  values.delete("null");
  return values;
}

const NONE = { min: null, max: null };

function textOf(content: RegisterContent): string {
  return canonical(jsonOf(forReaders(content)) ?? toJson(contentView(content)));
}

/** Caches the members of the JSON values parsed for one write, because every condition checks the same values. Null for a value that
 *  can't be parsed. */
export type ReadMembers = Map<RegisterContent, readonly string[] | null>;

function membersAt(
  { dot }: Cell,
  content: RegisterContent,
  [name, ...rest]: readonly string[],
  read: ReadMembers,
): string[] {
  if (name === undefined) return [textOf(content)];
  if (!read.has(content)) read.set(content, membersIn(forReaders(content)));
  const members = read.get(content);
  // Another parser may find the field in a value that this code can't parse, or in a text whose content type that parser ignores.
  if (!members) return [`unreadable ${dotKey(dot)}`];
  return rest
    .reduce((texts, inner) => texts.flatMap((text) => named(split(text), inner)), named(members, name))
    .map((text) => canonical(text));
}

function membersIn(content: Content): string[] | null {
  if (!isJsonType(content.contentType) && !looksLikeObject(content.bytes)) return [];
  const json = jsonOf(content);
  return json === null ? null : split(json);
}

/** White space, and the bytes of a byte order mark. */
const BLANK: ReadonlySet<number> = new Set([0x09, 0x0a, 0x0d, 0x20, 0xef, 0xbb, 0xbf]);
const OPEN_BRACE = 0x7b;

function looksLikeObject(bytes: Uint8Array): boolean {
  return bytes.find((byte) => !BLANK.has(byte)) === OPEN_BRACE;
}

/** The members of an object as they appear in its text, each with its name. Other values have no members. */
function split(json: string): string[] {
  return (json.startsWith("{") && elementsOf(`[${json.slice(1, -1)}]`)) || [];
}

/** The value of each member with this name. If a name is repeated, JavaScript reads the last member and SQLite the first. */
function named(members: readonly string[], name: string): string[] {
  const plain = JSON.stringify(name);
  return members
    .filter((member) => member.startsWith(plain) || member.includes("\\"))
    .flatMap((member) => membersOf(`{${member}}`)?.get(name) ?? []);
}

/** Each level reads its text once more. Deeper values are compared as they were written. */
const DEPTH_MAX = 8;

/** A client that reads a value and writes it back may order its members, escape its texts, or spell its numbers in another way. */
function canonical(json: string, depth = 0): string {
  if (json.startsWith('"')) return JSON.stringify(JSON.parse(json));
  if (isNumber(json)) {
    const short = JSON.stringify(Number(json));
    return short !== "null" && compareNumbers(short, json) === 0 ? short : json;
  }
  if (depth === DEPTH_MAX) return json;
  const elements = elementsOf(json);
  if (elements) return `[${elements.map((element) => canonical(element, depth + 1)).join(",")}]`;
  const members = membersOf(json);
  if (!members || members.size !== split(json).length) return json;
  const sorted = [...members].sort(([a], [b]) => compareText(a, b));
  return objectOf(sorted.map(([name, text]) => [name, canonical(text, depth + 1)]));
}

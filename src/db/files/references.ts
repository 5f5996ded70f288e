import { z } from "zod";
import { type BackOp, type Op, type Row, samePath } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { isJsonType } from "../../kernel/content-types.ts";
import type { Judge } from "../../replica/api.ts";
import { FILE_TYPE, jsonIn, MANIFEST_TYPE } from "../../storage/blobs/manifest.ts";
import { valuesAt } from "../rules/field-values.ts";
import { asReference, FILE_ID, type FileReference } from "../values/file-values.ts";
import { isObject } from "../values/json.ts";

// Finds the files that a client's write names: those it attaches, and those it has read and writes back.

const DOLLAR = 0x24;
const BACKSLASH = 0x5c;
const MEMBER = '"$file"';
/** JSON can spell each character of that name as an escape. */
const ESCAPED = /\\u00(?:24|6[569c])/i;

/** A fast filter: for nearly all operations it returns false after two searches for a byte. */
export function mayNameFile(op: Op | BackOp): boolean {
  if ("back" in op) return op.back.some((content) => content.kind === "register" && content.contentType === FILE_TYPE);
  if (!("slot" in op) || op.slot.op !== "assign") return false;
  const { contentType, bytes } = op.slot;
  if (contentType === FILE_TYPE || contentType === MANIFEST_TYPE) return true;
  const hasEscapes = bytes.includes(BACKSLASH);
  if (!(hasEscapes || bytes.includes(DOLLAR)) || !isJsonType(contentType)) return false;
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return text.includes(MEMBER) || (hasEscapes && ESCAPED.test(text.toString("latin1")));
}

/** True for an operation that sets a map's field `$file`. */
export function setsFileField(op: Op | BackOp): op is Op {
  return "slot" in op && op.slot.op === "assign" && op.path.at(-1) === "$file";
}

/** Where a write comes from. An import may bring back a map from before level 4, when `$file` was a name like any other. */
export type Origin = "client" | "import";

/** Extends a write's validator to refuse a file id in a field `$file`, because a later or concurrent write could add the other members
 *  of a reference. A map that already has the id stays writable. An import is refused only for a complete reference. */
export function refusingFileIds(judge: Judge | undefined, fields: readonly Op[], origin: Origin): Judge {
  const check: Judge["check"] = (request, effect) => {
    judge?.check(request, effect);
    for (const { path } of fields) {
      if (origin === "import" && !hasSizeAndType(effect.after, path.slice(0, -1))) continue;
      const known = idsAt(effect.before, path);
      if (idsAt(effect.after, path).some((id) => !known.includes(id)))
        throw new InputError(
          "bad-value",
          "a map with an id in its field $file could look like a file that has no bytes: attach an upload, assign the reference as one value, or give the field another name",
        );
    }
  };
  return { asksWhatGoes: judge?.asksWhatGoes ?? false, check };
}

/** The file ids in a map's field, as JSON. Members of a register at a parent path are ignored, or a map could replace a real file. */
function idsAt(row: Row, path: readonly string[]): string[] {
  const cells = new Map([...row.cells].filter(([, cell]) => samePath(cell.path, path)));
  const values = [...valuesAt({ ...row, cells }, path, new Map())];
  return values.filter((json) => json.startsWith('"') && FILE_ID.test(json.slice(1, -1)));
}

function hasSizeAndType(row: Row, map: readonly string[]): boolean {
  return ["size", "type"].every((name) => valuesAt(row, [...map, name], new Map()).size > 0);
}

/** Also true for a reference that its reader has changed. Stored as JSON, it would look like a file that has no bytes. */
function looksLikeFile(json: unknown): boolean {
  if (!isObject(json)) return false;
  const { $file, size, type } = json;
  return typeof $file === "string" && FILE_ID.test($file) && (typeof size === "number" || typeof type === "string");
}

/** Parses this JSON as a file reference; null if it contains none. Throws `file-in-value` if a reference is nested inside the JSON,
 *  because a file needs a register of its own. */
export function referenceIn(bytes: Uint8Array): FileReference | null {
  const json = jsonIn(bytes, z.unknown());
  const reference = asReference(json);
  if (reference) return reference;
  if (looksLikeFile(json))
    throw new InputError(
      "bad-value",
      "a file has only the members $file, size, type and optionally name: put other data into another field",
    );
  // Values of any depth may come here, so this doesn't recurse.
  const pending: [name: string, value: unknown][] = [["", json]];
  for (const [name, value] of pending) {
    if (typeof value !== "object" || value === null) continue;
    if (looksLikeFile(value))
      throw new InputError(
        "file-in-value",
        `the member ${JSON.stringify(name.slice(0, 80))} names a file, and a JSON value can't keep one: write the fields of a map, by operations or a merge patch. To point to a file, store only its id`,
      );
    for (const inside of Object.entries(value)) pending.push(inside);
  }
  return null;
}

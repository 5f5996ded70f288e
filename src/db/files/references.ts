import { z } from "zod";
import type { BackOp, Op } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { isJsonType } from "../../core/kernel/content-types.ts";
import { FILE_TYPE, jsonIn, MANIFEST_TYPE } from "../../storage/blobs/manifest.ts";
import { asReference, FILE_ID, type FileReference } from "../values/file-values.ts";
import { isObject } from "../values/json.ts";

// Finds the files that a client's write names: those it attaches, and those it has read and writes back.

const DOLLAR = 0x24;
const MEMBER = '"$file"';

/** False for nearly all operations, at the price of one search for a byte. */
export function mayNameFile(op: Op | BackOp): boolean {
  if ("back" in op) return op.back.some((content) => content.kind === "register" && content.contentType === FILE_TYPE);
  if (!("slot" in op) || op.slot.op !== "assign") return false;
  const { contentType, bytes } = op.slot;
  if (contentType === FILE_TYPE || contentType === MANIFEST_TYPE) return true;
  if (!bytes.includes(DOLLAR) || !isJsonType(contentType)) return false;
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).includes(MEMBER);
}

/** Also true for a reference that its reader has changed. Stored as JSON, it would look like a file that has no bytes. */
function looksLikeFile(json: unknown): boolean {
  if (!isObject(json)) return false;
  const { $file, size, type } = json;
  return typeof $file === "string" && FILE_ID.test($file) && (typeof size === "number" || typeof type === "string");
}

/** The reference that this JSON is; null if it has none. Throws `file-in-value` if one stands inside it: only a register of its own can
 *  keep a file. */
export function referenceIn(bytes: Uint8Array): FileReference | null {
  const json = jsonIn(bytes, z.unknown());
  const whole = asReference(json);
  if (whole) return whole;
  if (looksLikeFile(json))
    throw new InputError(
      "bad-value",
      "a file has the members $file, size, type and perhaps name, and no others: put more about it into another field",
    );
  // Values of any depth may come here, so this doesn't recurse.
  const left: [name: string, value: unknown][] = [["", json]];
  for (const [name, value] of left) {
    if (typeof value !== "object" || value === null) continue;
    if (looksLikeFile(value))
      throw new InputError(
        "file-in-value",
        `the member ${JSON.stringify(name.slice(0, 80))} names a file, and a JSON value can't keep one: write the fields of a map, by operations or a merge patch. To point to a file, store only its id`,
      );
    for (const inside of Object.entries(value)) left.push(inside);
  }
  return null;
}

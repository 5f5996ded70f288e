import { SCHEMA_BYTES_MAX } from "../../../core/metadata/record-schemas.ts";
import { parseExact, textAt, vetSchema } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { fromUtf8, utf8 } from "../../../kernel/bytes.ts";
import { checkType, readJsonBytes } from "../../listener/body.ts";
import type { HttpRequest } from "../../listener/request.ts";

// Reads the JSON Schema in the body of a request.

export const SCHEMA_TYPES = ["application/json", "application/schema+json"] as const;

/** Indentation isn't stored, so a body may be larger than a schema. */
const LIMIT = { bytes: 8 * SCHEMA_BYTES_MAX, slug: "body-too-large", setting: "of a schema" } as const;
export const DIGITS_MAX = 1_000;
const TOO_MANY_DIGITS = new RegExp(`(?<!\\d)\\d{${DIGITS_MAX + 1}}`);

/** Resolves with the compact text to store in the cluster state. Rejects with `bad-schema` if the schema could not be enforced. */
export async function readSchema(call: HttpRequest): Promise<string> {
  checkType(call, SCHEMA_TYPES);
  const body = await readJsonBytes(call, LIMIT);
  const sent = textOf(body);
  const text = compacted(sent);
  const bytes = utf8(text).length;
  if (bytes > SCHEMA_BYTES_MAX)
    throw new InputError(
      "too-large",
      `the schema has ${bytes} bytes without its spaces; the limit is ${SCHEMA_BYTES_MAX}`,
    );
  refuseDuplicateMembers(sent);
  vetSchema(text);
  return text;
}

function compacted(sent: string): string {
  // Reading a number takes time that is quadratic in its length.
  if (TOO_MANY_DIGITS.test(sent))
    throw new InputError("bad-schema", `a schema has at most ${DIGITS_MAX} digits in a row`);
  return textAt(parseExact(sent), 0);
}

function textOf(body: Uint8Array): string {
  try {
    return fromUtf8(body).replace(/^\ufeff/, "");
  } catch {
    throw new InputError("bad-json", "JSON must be UTF-8");
  }
}

/** If two members have the same name, JSON.parse silently drops the first, and its constraints with it.
 *  @param json is well-formed */
function refuseDuplicateMembers(json: string): void {
  const open: Set<string>[] = [];
  for (const [token, name, colon] of json.matchAll(/[{}]|("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?/g)) {
    if (token === "{") open.push(new Set());
    else if (token === "}") open.pop();
    else if (name !== undefined && colon !== undefined) {
      const text: string = JSON.parse(name);
      if (open.at(-1)?.has(text))
        throw new InputError("bad-schema", `${name.slice(0, 200)} appears twice in one object: only one would apply`);
      open.at(-1)?.add(text);
    }
  }
}

import { DIGEST_BYTES, type Digest } from "../../../crdt/index.ts";
import type { Policy } from "../../conflicts/policy.ts";
import { InputError } from "../../kernel/assert.ts";
import { utf8 } from "../../kernel/bytes.ts";

/** The form in which a record is sent. It is part of the ETag, because each form has another body. */
export type ViewName = "value" | "record" | "siblings" | "int" | "json" | "text" | "update";

const HEX_DIGITS = utf8("0123456789abcdef");

/** A mark that names a key and its live dots; only nodes of the cluster can compute it. It is the part of the row's digest that
 *  is in no sum: whoever knew the other part could look for sets of rows whose sums collide. */
export function rowMark(digest: Digest): string {
  // Not `toHex`: V8 keeps a text that grew by `+=` as a chain of its parts, and walks that chain for each header that includes the mark.
  const units = new Array<number>(2 * (digest.length - DIGEST_BYTES));
  for (let i = 0; i < units.length; i += 2) {
    const byte = digest[DIGEST_BYTES + (i >> 1)] as number;
    units[i] = HEX_DIGITS[byte >> 4] as number;
    units[i + 1] = HEX_DIGITS[byte & 15] as number;
  }
  return String.fromCharCode(...units);
}

/** The tag of a record. It is equal wherever the same dots are live and the same policy holds. */
export function recordTag(mark: string, policy: Pick<Policy, "mark">): string {
  return `${mark}.${policy.mark}`;
}

export function etag(tag: string, view: ViewName): string {
  return view === "value" ? `"${tag}"` : `"${tag}-${view}"`;
}

/** The parsed value of `If-Match` or `If-None-Match`. */
export type TagList = "*" | readonly { readonly isWeak: boolean; readonly opaque: string }[];

const MAX_TAGS = 64;
/** Lists may have empty parts, and tags may contain commas (RFC 9110, 5.6.1 and 8.8.3). */
const GAP = /[\t ,]*/y;
const TAG = /(W\/)?"([\x21\x23-\x7e\x80-\xff]*)"[\t ]*(?:,|$)/y;

/** Parses a list of entity tags. Throws InputError `bad-etag`. */
export function parseTags(header: string): TagList {
  if (header.trim() === "*") return "*";
  const tags: { isWeak: boolean; opaque: string }[] = [];
  for (let at = endOf(GAP, header, 0); at < header.length; at = endOf(GAP, header, TAG.lastIndex)) {
    TAG.lastIndex = at;
    const [, weak, opaque] = TAG.exec(header) ?? [];
    if (opaque === undefined || tags.length === MAX_TAGS) throw badTags();
    tags.push({ isWeak: weak !== undefined, opaque });
  }
  if (tags.length === 0) throw badTags();
  return tags;
}

function endOf(pattern: RegExp, text: string, from: number): number {
  pattern.lastIndex = from;
  pattern.test(text);
  return pattern.lastIndex;
}

function badTags(): InputError {
  return new InputError(
    "bad-etag",
    `give "*" or at most ${MAX_TAGS} entity tags as answers carry them, quotes included`,
  );
}

/** Explains why If-Match keeps failing however often the client reads the record again: it names a weak tag. Null if it names
 *  none. */
export function whyTooWeak(tags: TagList): string | null {
  const weak = tags === "*" ? undefined : tags.find(({ isWeak }) => isWeak);
  return weak
    ? `If-Match names W/"${weak.opaque}", and a weak tag matches nothing there (RFC 9110, 13.1.1): a proxy that compresses made it weak. Send it without the W/`
    : null;
}

/** True if the list names this record. The tag of any view names the record; an absent record has the tag null. Strong comparison
 *  ignores weak tags (RFC 9110, 8.8.3.2). */
export function matchesRecord(tags: TagList, tag: string | null, comparison: "strong" | "weak"): boolean {
  if (tag === null) return false;
  if (tags === "*") return true;
  return tags.some(
    ({ isWeak, opaque }) =>
      !(isWeak && comparison === "strong") &&
      (opaque === tag || (opaque.startsWith(tag) && opaque[tag.length] === "-")),
  );
}

/** True if the list names exactly this view of the record; the answer is then a 304. */
export function matchesView(tags: TagList, tag: string, view: ViewName): boolean {
  if (tags === "*") return true;
  const wanted = etag(tag, view);
  return tags.some(({ opaque }) => `"${opaque}"` === wanted);
}

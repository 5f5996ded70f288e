import { DIGEST_BYTES, type Digest, digestOfDots, type Row, rowDigest } from "../../../crdt/index.ts";
import type { Policy } from "../../core/conflicts/policy.ts";
import { InputError } from "../../kernel/assert.ts";
import { utf8 } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { revisionOf } from "./revision.ts";

// Builds the ETags of records, and evaluates `If-Match` and `If-None-Match` against them.

/** The form in which a record is sent. It is part of the ETag, because each form has another body. */
export type ViewName = "value" | "record" | "siblings" | "int" | "json" | "text" | "update";

const HEX_DIGITS = utf8("0123456789abcdef");

/** A hash that identifies a key and its live dots; only nodes of the cluster can compute it. It is the part of the row's digest that is
 *  not added into any sum: an attacker who knew the other part could search for sets of rows whose sums collide. */
export function rowFingerprint(digest: Digest): string {
  // Not `toHex`: V8 keeps a text that grew by `+=` as a chain of its parts, and walks that chain for each header that
  // includes the fingerprint.
  const units = new Array<number>(2 * (digest.length - DIGEST_BYTES));
  for (let i = 0; i < units.length; i += 2) {
    const byte = digest[DIGEST_BYTES + (i >> 1)] as number;
    units[i] = HEX_DIGITS[byte >> 4] as number;
    units[i + 1] = HEX_DIGITS[byte & 15] as number;
  }
  return String.fromCharCode(...units);
}

/** The tag of a record. It is the same on all nodes that have the same live dots and the same policy. */
export function recordTag(fingerprint: string, policy: Pick<Policy, "fingerprint">): string {
  return `${fingerprint}.${policy.fingerprint}`;
}

/** The inputs from which the tags of one key's record are computed. */
export interface TagInputs {
  readonly sha256: Sha256;
  readonly salt: Uint8Array;
  readonly keyHash: Uint8Array;
}

/** The tag that responses carry: the record's tag, then the fingerprint of its revision, unless the dots serve as the
 *  revision. Caches compare the whole tag, because some views include dots. Conditional writes compare the revision. */
export function withRevision(tag: string, { sha256, salt, keyHash }: TagInputs, row: Row): string {
  const revision = revisionOf(row);
  return revision === null ? tag : `${tag}-${rowFingerprint(digestOfDots(sha256, salt, keyHash, revision))}`;
}

/** The tag that responses carry for this row; null if the key is absent. */
export function tagOfRow(inputs: TagInputs, row: Row, policy: Pick<Policy, "fingerprint">): string | null {
  if (row.cells.size === 0) return null;
  const { sha256, salt, keyHash } = inputs;
  return withRevision(recordTag(rowFingerprint(rowDigest(sha256, salt, keyHash, row)), policy), inputs, row);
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
    `send "*" or at most ${MAX_TAGS} entity tags, exactly as in the ETag header, quotes included`,
  );
}

/** If `If-Match` has a weak tag, explains why the condition fails however often the client reads the record again. Otherwise null. */
export function whyTooWeak(tags: TagList): string | null {
  const weak = tags === "*" ? undefined : tags.find(({ isWeak }) => isWeak);
  return weak
    ? `If-Match has the weak tag W/"${weak.opaque}", which never matches (RFC 9110, 13.1.1). A proxy that compresses responses made it weak. Send it without the W/`
    : null;
}

const TAG_PARTS = /^([0-9a-f]+)\.([^-]+)(?:-([0-9a-f]{32}))?(?:-|$)/;

/** True if both tags name the same dots or the same revision, under the same policy. */
function isSameRecord(tag: string, other: string): boolean {
  const [, dots, policy, revision = dots] = TAG_PARTS.exec(tag) ?? [];
  const [, otherDots, otherPolicy, otherRevision = otherDots] = TAG_PARTS.exec(other) ?? [];
  return dots !== undefined && policy === otherPolicy && (dots === otherDots || revision === otherRevision);
}

/** True if the list names this record. The tag of any view names the record; an absent record has the tag null. Strong comparison
 *  ignores weak tags (RFC 9110, 8.8.3.2). */
export function matchesRecord(tags: TagList, tag: string | null, comparison: "strong" | "weak"): boolean {
  if (tag === null) return false;
  if (tags === "*") return true;
  return tags.some(({ isWeak, opaque }) => !(isWeak && comparison === "strong") && isSameRecord(opaque, tag));
}

/** True for a view that lists the concurrent values beside the winner. */
export function listsAllValues(view: string): boolean {
  return view === "record" || view === "siblings";
}

/** True if each tag is of such a view. */
export function showsAllValues(tags: Exclude<TagList, "*">): boolean {
  return tags.every(({ opaque }) => listsAllValues(opaque.slice(opaque.lastIndexOf("-") + 1)));
}

/** True if the list names exactly this view of the record; the response is then a 304. */
export function matchesView(tags: TagList, tag: string, view: ViewName): boolean {
  if (tags === "*") return true;
  // Tags of earlier releases have no revision.
  const wanted = [tag, tag.replace(/-.*/, "")].map((variant) => etag(variant, view));
  return tags.some(({ opaque }) => wanted.includes(`"${opaque}"`));
}

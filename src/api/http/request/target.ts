import { checkBucket, checkKey } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { fromBase64Url, fromUtf8 } from "../../../kernel/bytes.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type HttpRequest, parseQuery, percentDecode, type Query } from "../../listener/request.ts";

/** The bucket, key and query that follow `/v1/kv` and similar paths. */
export interface Target {
  readonly bucket: string | null;
  readonly key: string | null;
  readonly query: Query;
}

/** Splits `{family}/{bucket}/{key…}` of the raw path: the key is everything after the bucket, slashes included. A key that a URL
 *  can't carry (empty, or with `.` or `..` segments) is sent as `?key64=`. */
export function targetOf(call: HttpRequest, family: string): Target {
  const query = parseQuery(call.search);
  const rest = call.path.slice(family.length + 1);
  if (rest === "") return { bucket: null, key: null, query };
  const slash = rest.indexOf("/");
  const bucket = checkBucket(percentDecode(slash < 0 ? rest : rest.slice(0, slash), "bad-bucket"));
  const raw = slash < 0 ? "" : rest.slice(slash + 1);
  const key64 = query.get("key64");
  if (key64 === undefined) return { bucket, key: raw === "" ? null : percentDecode(raw, "bad-key"), query };
  if (raw !== "") throw new InputError("bad-key", "give the key in the path or as key64, not both");
  return { bucket, key: decodeKey64(key64), query };
}

function decodeKey64(text: string): string {
  try {
    return fromUtf8(fromBase64Url(text));
  } catch {
    throw new InputError("bad-key", "key64 must be base64url, without padding, of a key's UTF-8");
  }
}

/** The key that a request names, and its query. Throws `bad-bucket`, `bad-key`, `key-too-large`. */
export function keyOf(call: HttpRequest, family: string, keyBytes: number): { key: RowKey; query: Query } {
  const { bucket, key, query } = targetOf(call, family);
  if (bucket === null) throw new InputError("bad-bucket", `name a bucket and a key: ${family}/{bucket}/{key}`);
  if (key === null) throw new InputError("bad-key", `name a key: ${family}/{bucket}/{key}, or ?key64= in base64url`);
  return { key: { bucket, key: checkKey(key, keyBytes) }, query };
}

export const DOCUMENTS = "/v1/documents";
export const DOCUMENT_PARTS = ["history", "undo", "events"] as const;
export type DocumentPart = (typeof DOCUMENT_PARTS)[number] | "document";

/** The last segment may name a part of the document. A slash in the key itself can be written as %2F, and usually is. */
export function cutDocumentPath({ path, search }: HttpRequest): { readonly part: DocumentPart; readonly path: string } {
  const slash = path.lastIndexOf("/");
  const part = DOCUMENT_PARTS.find((name) => name === path.slice(slash + 1));
  const isAfterKey = path.indexOf("/", DOCUMENTS.length + 1) < slash || /(?:^|&)key64=/.test(search);
  return part && isAfterKey ? { part, path: path.slice(0, slash) } : { part: "document", path };
}

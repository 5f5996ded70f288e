import { parseToStore } from "../../db/values/json.ts";
import { JsonScanner, type ListLimit, weighJson } from "../../db/values/json-scanner.ts";
import { weighCopy } from "../../db/values/op-weights.ts";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, EMPTY_BYTES } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { DigestMismatch } from "./body-digests.ts";
import type { HttpRequest } from "./request.ts";

// Reads request bodies within their size limits, and checks their content type and encoding.

export interface BodyLimit {
  readonly bytes: number;
  readonly slug: "value-too-large" | "body-too-large" | "document-too-large";
  /** The name of the setting that holds this limit. */
  readonly setting: string;
}

/** The body, if it is already buffered; else null. */
export function bufferedBody(call: HttpRequest, limit: BodyLimit): Uint8Array | null {
  const { body } = call;
  if (!body) return null;
  if (body.length > limit.bytes) throw tooLarge(`${body.length}`, limit);
  return body;
}

/** A body up to this size is read in one step, because a stream costs more than such a body. */
const SHORT_BYTES = 64 * 2 ** 10;

/** Reads the whole body. A body over the limit is refused before it is buffered: because of its `Content-Length`, or while it
 *  arrives.
 *  @param inspect gets each chunk of a body that arrives as a stream, and throws to refuse the body */
export async function readBody(
  call: HttpRequest,
  limit: BodyLimit,
  inspect?: (chunk: Uint8Array) => void,
): Promise<Uint8Array> {
  const body = bufferedBody(call, limit);
  if (body) return body;
  const { headers, source, budget } = call;
  if (!source) return EMPTY_BYTES;
  const announced = headers.get("content-length");
  if (announced !== null) {
    const length = /^\d{1,15}$/.test(announced) ? Number(announced) : Number.NaN;
    if (Number.isNaN(length)) throw new InputError("bad-content-length", "Content-Length must be a number of bytes");
    if (length > limit.bytes) throw tooLarge(`${length}`, limit);
    if (length <= SHORT_BYTES || !budget) {
      // The HTTP parser hands over exactly the announced number of bytes, never more.
      const bytes = new Uint8Array(await arrived(source.arrayBuffer()));
      if (bytes.length > limit.bytes) throw tooLarge(`${bytes.length}`, limit);
      return bytes;
    }
  }
  if (source.body === null) return EMPTY_BYTES;
  const chunks = chunksOf(source.body, limit);
  const parts: Uint8Array[] = [];
  for (let next = await chunks.next(); !next.done; next = await chunks.next()) {
    try {
      budget?.receive(next.value.length);
      inspect?.(next.value);
    } catch (refusal) {
      parts.length = 0;
      budget?.release();
      // Many clients read the response only after they have sent all, and would see a reset connection instead of the refusal.
      while (!(await chunks.next()).done);
      throw refusal;
    }
    parts.push(next.value);
  }
  return concatBytes(parts);
}

async function* chunksOf(body: ReadableStream<Uint8Array>, limit: BodyLimit): AsyncGenerator<Uint8Array, undefined> {
  const reader = body.getReader();
  for (let total = 0; ;) {
    const { done, value } = await arrived(reader.read());
    if (done) return;
    total += value.length;
    if (total > limit.bytes) {
      await reader.cancel().catch(() => undefined); // the sender may be gone already: the request is refused all the same
      throw tooLarge(`more than ${limit.bytes}`, limit);
    }
    yield value;
  }
}

/** Character sets that agree with UTF-8 on ASCII. Some HTTP libraries name one of them for any text. */
const EXTENDS_ASCII = /^(?:(?:us-)?ascii|latin-?\d+|iso[-_]?8859[-_]\d+|(?:windows-|cp)125\d)$/;

/** Reads a body that the caller decodes as UTF-8. Refuses a body that would decode differently in its declared charset. Only `text/*`
 *  has a charset parameter: JSON and YAML define none. */
export async function readUtf8(call: HttpRequest, limit: BodyLimit): Promise<Uint8Array> {
  const body = await readBody(call, limit);
  const type = call.headers.get("content-type")?.toLowerCase() ?? "";
  const [, charset = "utf-8"] = /^text\/.*;\s*charset="?([^";\s]{1,40})/.exec(type) ?? [];
  if (/^utf-?8$/.test(charset) || (EXTENDS_ASCII.test(charset) && body.every((byte) => byte < 0x80))) return body;
  throw new ProblemError("unsupported-type", `send this text with charset=utf-8, not ${charset}`);
}

/** True for the methods whose body has a meaning. */
export function hasContent({ method }: HttpRequest): boolean {
  return method === "PUT" || method === "POST" || method === "PATCH";
}

/** Refuses an encoded body. Bytes are stored as they arrive and sent back without `Content-Encoding`, so nobody could read an
 *  encoded value. */
export function checkEncoding(call: HttpRequest): void {
  const encoding = call.headers.get("content-encoding");
  if (encoding && encoding.toLowerCase() !== "identity" && hasContent(call))
    throw new ProblemError("unsupported-encoding", "send the body without Content-Encoding: it is kept as it comes", {
      headers: { "accept-encoding": "identity" },
    });
}

/** Turns a failed read of the body into a client error: if a body is cut short, the sender is at fault, not this node. */
export function arrived<T>(part: Promise<T>): Promise<T> {
  return part.catch((error: unknown) => {
    throw bodyError(error);
  });
}

/** The error for the client if a read of its body has failed. */
export function bodyError(cause: unknown): InputError {
  return cause instanceof DigestMismatch ? cause : bodyIncomplete();
}

export function bodyIncomplete(): InputError {
  return new InputError("body-incomplete", "the request's body broke off before its end");
}

export function tooLarge(bytes: string, limit: BodyLimit): InputError {
  const what = limit.slug === "value-too-large" ? "value" : "body";
  return new InputError(limit.slug, `the ${what} is ${bytes} bytes; the limit is ${limit.bytes} (${limit.setting})`);
}

/** The content type without its parameters, in lower case; "" if there is none. */
export function mediaType({ headers }: HttpRequest): string {
  const header = headers.get("content-type") ?? "";
  const semicolon = header.indexOf(";");
  return (semicolon < 0 ? header : header.slice(0, semicolon)).trim().toLowerCase();
}

/** Returns the content type if it is accepted. Throws `unsupported-type` (415). */
export function checkType(
  call: HttpRequest,
  accepted: readonly string[],
  headers: Record<string, string> = {},
): string {
  const type = mediaType(call);
  if (!accepted.includes(type))
    throw new ProblemError(
      "unsupported-type",
      `send this with Content-Type: ${accepted.join(" or ")}${type === "" ? "; it has none" : `, not ${type}`}`,
      { headers },
    );
  return type;
}

/** Reads a JSON text, and charges the request for what parsing it will allocate. The text is scanned while it arrives, so one that
 *  is too heavy, too deep or has too long a list is never held as a whole. */
export async function readJsonBytes(call: HttpRequest, limit: BodyLimit, list?: ListLimit): Promise<Uint8Array> {
  let scanner: JsonScanner | undefined;
  let weight: number | undefined;
  const body = await readBody(call, limit, (chunk) => {
    scanner ??= new JsonScanner(list);
    weight = scanner.take(chunk);
    call.budget?.mustAllow(weight);
  });
  weight ??= weighJson(body, list);
  call.budget?.charge(weight);
  return body;
}

/** Reads JSON whose values may be stored. */
export async function readJson(call: HttpRequest, bodyBytes: number, list?: ListLimit): Promise<unknown> {
  const json = parseToStore(await readJsonBytes(call, wholeBody(bodyBytes), list));
  // The caller validates the JSON next. For that moment the copy must fit beside the original, which it then replaces.
  const copy = weighCopy(json);
  call.budget?.charge(copy);
  call.budget?.refund(copy);
  return json;
}

export function wholeBody(bytes: number): BodyLimit {
  return { bytes, slug: "body-too-large", setting: "limits.body_bytes" };
}

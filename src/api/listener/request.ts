import type { RequestBudget } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromUtf8, ownText } from "../../kernel/bytes.ts";
import type { Span } from "../../kernel/span.ts";
import type { BufferedRequest, HeaderView } from "../../runtime/env/env.ts";
import { type Principal, UNAUTHENTICATED } from "../../security/auth/principal.ts";
import { type ClientOrigin, UNKNOWN_ORIGIN } from "./proxies.ts";

/** One request, with its URL split into parts. */
export interface HttpRequest extends Pick<ClientOrigin, "from" | "isSecure" | "connection"> {
  readonly headers: HeaderView;
  /** The body, if it arrived together with the request, or was read before its handler began. */
  body: Uint8Array | undefined;
  /** The request to read the body from if `body` is undefined. `checkBodyHeaders` replaces it to verify a digest. */
  source: Pick<Request, "headers" | "signal" | "body" | "arrayBuffer"> | null;
  readonly method: string;
  /** The path as it arrived: still percent-encoded. */
  readonly path: string;
  /** The query, without the question mark. */
  readonly search: string;
  /** The host and port that the client requested: from the `Host` header, or from a trusted proxy. */
  readonly authority: string;
  readonly id: string;
  /** The caller: known once the request is admitted, and refreshed while the request lasts. */
  caller: Principal;
  /** Present if a follower has forwarded the request. */
  readonly followerRegion?: string;
  /** Set by a protocol whose paths have keys in another place than those of the HTTP API. */
  bucket?: string;
  /** Present if the request is traced. */
  span?: Span;
  /** The memory that the request may take. The HTTP API sets it before a handler reads a body, and releases it with the response. */
  budget?: RequestBudget;
}

export function openCall(request: Request, id: string, body?: Uint8Array, origin = UNKNOWN_ORIGIN): HttpRequest {
  const { url, method, headers } = request;
  const host = url.indexOf("//") + 2;
  const slash = url.indexOf("/", host);
  const start = slash < 0 ? url.length : slash;
  const hash = url.indexOf("#", start);
  const { path, search } = cutTarget(url, start, hash < 0 ? url.length : hash);
  const { from, isSecure, connection } = origin;
  const authority = origin.host ?? headers.get("host") ?? url.slice(host, start);
  const source = request;
  return {
    headers,
    body,
    source,
    method,
    path,
    search,
    authority,
    id,
    from,
    isSecure,
    connection,
    caller: UNAUTHENTICATED,
  };
}

export function openBufferedCall(
  { method, target, headers, body }: BufferedRequest,
  id: string,
  origin = UNKNOWN_ORIGIN,
): HttpRequest {
  const { path, search } = cutTarget(target, 0, target.length);
  const { from, isSecure, connection } = origin;
  const authority = origin.host ?? headers.get("host") ?? "";
  const source = null;
  return {
    headers,
    body,
    source,
    method,
    path,
    search,
    authority,
    id,
    from,
    isSecure,
    connection,
    caller: UNAUTHENTICATED,
  };
}

/** Splits path and query, and copies the path out of the URL. The key in the path stays in memory with its row, and a mere slice would
 *  keep the whole URL alive. */
export function cutTarget(url: string, start: number, end: number): Pick<HttpRequest, "path" | "search"> {
  const queryStart = url.indexOf("?", start);
  const pathEnd = queryStart < 0 || queryStart > end ? end : queryStart;
  const path = pathEnd === start ? "/" : url.slice(start, pathEnd);
  return { path: path.length === url.length ? path : ownText(path), search: url.slice(pathEnd + 1, end) };
}

/** Turns %XX into bytes, which must be UTF-8. Throws InputError with `slug`. */
export function percentDecode(text: string, slug: string): string {
  if (!text.includes("%")) return text;
  const bytes: number[] = [];
  for (let i = 0; i < text.length; i++) {
    if (text[i] !== "%") {
      const code = text.charCodeAt(i);
      if (code > 0x7f) throw new InputError(slug, "a URL is ASCII: percent-encode the rest as UTF-8");
      bytes.push(code);
      continue;
    }
    const digits = text.slice(i + 1, i + 3);
    if (!/^[0-9a-fA-F]{2}$/.test(digits))
      throw new InputError(slug, `%${digits} is not a percent-encoded byte: write %25 for %`);
    bytes.push(Number.parseInt(digits, 16));
    i += 2;
  }
  try {
    return fromUtf8(Uint8Array.from(bytes));
  } catch {
    throw new InputError(slug, "percent-encoded bytes must be UTF-8; keys with other bytes are not supported");
  }
}

export type Query = ReadonlyMap<string, string>;

const NO_QUERY: Query = new Map();

/** Throws InputError `bad-parameter` if an encoding is wrong or a name is repeated. */
export function parseQuery(search: string): Query {
  if (search === "") return NO_QUERY;
  const query = new Map<string, string>();
  for (const pair of search.split("&")) {
    if (pair === "") continue;
    const equals = pair.indexOf("=");
    const [name, value] = equals < 0 ? [pair, ""] : [pair.slice(0, equals), pair.slice(equals + 1)];
    const decoded = percentDecode(name.replaceAll("+", " "), "bad-parameter");
    if (query.has(decoded)) throw new InputError("bad-parameter", `${JSON.stringify(decoded)} is given twice`);
    query.set(decoded, percentDecode(value.replaceAll("+", " "), "bad-parameter"));
  }
  return query;
}

/** Refuses unknown parameters: otherwise a misspelt one would be silently ignored. */
export function checkParameters(query: Query, known: readonly string[]): void {
  for (const name of query.keys())
    if (!known.includes(name))
      throw new InputError(
        "unknown-parameter",
        `${JSON.stringify(name.slice(0, 80))} is no parameter of this call; it has ${known.join(", ") || "none"}`,
      );
}

/** True for `?name` and `?name=true`. */
export function flagOf(query: Query, name: string): boolean {
  const value = query.get(name);
  if (value === undefined || value === "false") return false;
  if (value === "" || value === "true") return true;
  throw new InputError("bad-parameter", `${name} is true or false`);
}

export function integerOf(query: Query, name: string, range: { min: number; max: number; otherwise: number }): number {
  const text = query.get(name);
  if (text === undefined) return range.otherwise;
  const value = /^\d{1,15}$/.test(text) ? Number(text) : Number.NaN;
  if (!(value >= range.min && value <= range.max))
    throw new InputError("bad-parameter", `${name} must be an integer from ${range.min} to ${range.max}`);
  return value;
}

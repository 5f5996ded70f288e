import { toBinaryString } from "../../../kernel/binary-string.ts";
import { utf8 } from "../../../kernel/bytes.ts";
import { type HttpRequest, percentDecode } from "../../listener/request.ts";
import { s3Error } from "./errors.ts";

// Parses an HTTP request into S3's bucket, key, parameters and headers.

/** A request for `/bucket/key`, or for `/key` at the host `bucket.domain`. */
export interface S3Request {
  readonly call: HttpRequest;
  /** "" for a request about all buckets. */
  readonly bucket: string;
  /** "" for a request about the bucket. */
  readonly key: string;
  /** True if the host names the bucket. */
  readonly isHosted: boolean;
  /** The parameters in their order, decoded. */
  readonly pairs: readonly (readonly [string, string])[];
  readonly query: ReadonlyMap<string, string>;
  /** By names in lower case. Each character of a value is one byte. */
  readonly headers: ReadonlyMap<string, string>;
  /** The body, if it is not to be read from the call. */
  readonly parts?: AsyncIterable<Uint8Array> | undefined;
  /** The file of a form, which replaces the body. */
  readonly file?: AsyncIterable<Uint8Array>;
}

/** The decoded parameters of a query. Throws InputError with `code`. */
export function pairsOf(search: string, code: string): [string, string][] {
  return search
    .split("&")
    .filter((pair) => pair !== "")
    .map((pair) => {
      const [name = "", ...value] = pair.replaceAll("+", " ").split("=");
      return [percentDecode(name, code), percentDecode(value.join("="), code)];
    });
}

/** The part of the host before the longest matching domain; "" if the host is the domain itself. Null if no domain matches. */
export function bucketInHost(host: string, domains: readonly string[]): string | null {
  if (domains.length === 0) return null;
  const name = host.toLowerCase().replace(/\.?(?::\d*)?$/, "");
  const lengths = domains.filter((domain) => `.${name}`.endsWith(`.${domain}`)).map(({ length }) => length);
  return lengths.length === 0 || name.includes("/") ? null : name.slice(0, -Math.max(...lengths) - 1);
}

/** @param domains `s3.domain` */
export function requestOf(
  call: HttpRequest,
  parts?: AsyncIterable<Uint8Array>,
  domains: readonly string[] = [],
): S3Request {
  const pairs = pairsOf(call.search, "InvalidURI");
  const headers = new Map<string, string>();
  call.source?.headers.forEach((value, name) => void headers.set(name, value));
  if (!headers.has("host")) headers.set("host", call.authority);
  // Only `Host` is signed, so a proxy's header must not choose the bucket.
  const hosted = bucketInHost(headers.get("host") ?? "", domains);
  const path = (hosted ? `/${hosted}` : "") + percentDecode(call.path, "InvalidURI");
  const slash = path.indexOf("/", 1);
  const [bucket, key] = slash < 0 ? [path.slice(1), ""] : [path.slice(1, slash), path.slice(slash + 1)];
  call.bucket = bucket;
  return { call, bucket, key, pairs, query: new Map(pairs), headers, parts, isHosted: Boolean(hosted) };
}

/** Presigned URLs carry headers of S3 as parameters. */
export function withHoisted(request: S3Request): S3Request {
  const hoisted = request.pairs.filter(([name]) => /^x-amz-[\w.-]+$/i.test(name));
  if (hoisted.length === 0) return request;
  const more = hoisted.map(([name, value]) => [name.toLowerCase(), asHeader(value)] as const);
  return { ...request, headers: new Map([...request.headers, ...more]) };
}

/** Encodes text as a header value, with one character for each UTF-8 byte. */
export function asHeader(text: string): string {
  if (/[^\t -~\u0080-\u{10FFFF}]/u.test(text))
    throw s3Error("InvalidArgument", "a header must not contain control characters");
  return toBinaryString(utf8(text));
}

/** Percent-encodes all but letters, digits and `-._~`, as signatures demand. */
export function uriEncode(text: string): string {
  return encodeURIComponent(text).replace(
    /[!'()*]/g,
    (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

export function pathEncode(text: string): string {
  return uriEncode(text).replaceAll("%2F", "/");
}

/** Parses a count. A number above `max` is clamped to `max`. */
export function countOf(text: string | undefined, name: string, max: number, fallback: number = max): number {
  if (text === undefined || text === "") return fallback;
  if (!/^\d{1,10}$/.test(text)) throw s3Error("InvalidArgument", `${name} must be a non-negative integer`);
  return Math.min(Number(text), max);
}

/** The path at which the client finds the request's object. */
export function pathOf({ bucket, key, isHosted }: S3Request): string {
  return `${isHosted ? "" : `/${bucket}`}/${pathEncode(key)}`;
}

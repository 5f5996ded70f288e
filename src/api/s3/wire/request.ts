import { utf8 } from "../../../core/kernel/bytes.ts";
import { type HttpRequest, percentDecode } from "../../listener/request.ts";
import { s3Error } from "./errors.ts";

// Parses an HTTP request into S3's bucket, key, parameters and headers.

/** A request in path style: `/bucket/key`. */
export interface S3Request {
  readonly call: HttpRequest;
  /** "" for a request about all buckets. */
  readonly bucket: string;
  /** "" for a request about the bucket. */
  readonly key: string;
  /** The parameters in their order, decoded. */
  readonly pairs: readonly (readonly [string, string])[];
  readonly query: ReadonlyMap<string, string>;
  /** By names in lower case. Each character of a value is one byte. */
  readonly headers: ReadonlyMap<string, string>;
  /** The body, if it is not to be read from the call. */
  readonly parts?: AsyncIterable<Uint8Array> | undefined;
  /** The file of a form, which stands for the body. */
  readonly file?: AsyncIterable<Uint8Array>;
}

export function requestOf(call: HttpRequest, parts?: AsyncIterable<Uint8Array>): S3Request {
  const path = percentDecode(call.path, "InvalidURI");
  const slash = path.indexOf("/", 1);
  const pairs = call.search
    .split("&")
    .filter((pair) => pair !== "")
    .map((pair): [string, string] => {
      const [name = "", ...value] = pair.replaceAll("+", " ").split("=");
      return [percentDecode(name, "InvalidURI"), percentDecode(value.join("="), "InvalidURI")];
    });
  const headers = new Map<string, string>();
  call.source?.headers.forEach((value, name) => void headers.set(name, value));
  if (!headers.has("host")) headers.set("host", call.authority);
  const [bucket, key] = slash < 0 ? [path.slice(1), ""] : [path.slice(1, slash), path.slice(slash + 1)];
  return { call, bucket, key, pairs, query: new Map(pairs), headers, parts };
}

/** Presigned URLs carry headers of S3 as parameters. */
export function withHoisted(request: S3Request): S3Request {
  const hoisted = request.pairs.filter(([name]) => /^x-amz-[\w.-]+$/i.test(name));
  if (hoisted.length === 0) return request;
  const more = hoisted.map(([name, value]) => [name.toLowerCase(), asHeader(value)] as const);
  return { ...request, headers: new Map([...request.headers, ...more]) };
}

/** A text as the bytes of a header's value. */
export function asHeader(text: string): string {
  if (/[^\t -~\u0080-\u{10FFFF}]/u.test(text)) throw s3Error("InvalidArgument", "a header has no control characters");
  return Array.from(utf8(text), (byte) => String.fromCharCode(byte)).join("");
}

export function bytesOfHeader(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
  return bytes;
}

/** Percent-encodes all but letters, digits and `-._~`, as signatures demand. */
export function uriEncode(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`);
}

export function pathEncode(text: string): string {
  return uriEncode(text).replaceAll("%2F", "/");
}

/** A number above `most` counts as `most`. */
export function countOf(text: string | undefined, name: string, most: number, otherwise: number = most): number {
  if (text === undefined || text === "") return otherwise;
  if (!/^\d{1,10}$/.test(text)) throw s3Error("InvalidArgument", `${name} is a whole number that is not negative`);
  return Math.min(Number(text), most);
}

import { concatBytes } from "../../../kernel/bytes.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { asPaced } from "../../../runtime/env/responses.ts";
import { notModified } from "../../listener/read-conditions.ts";
import { addSandbox } from "../../listener/sandbox.ts";
import { attributesOf } from "../lifecycle/due.ts";
import { tagsOf } from "../records/annotations.ts";
import { isWanted } from "../records/conditions.ts";
import { NULL_VERSION, partSizesOf, quoted, type Version } from "../records/layout.ts";
import { s3Error } from "../wire/errors.ts";
import { asHeader, countOf } from "../wire/request.ts";
import { xmlResponse } from "../wire/xml.ts";
import { expirationHeaders } from "./expiration.ts";
import { checksumHeaders, checksumXml, STANDARD_HEADERS } from "./metadata.ts";
import { findPublic } from "./public-access.ts";
import { emptyResponse, type RequestContext } from "./request-context.ts";

// S3's GetObject, HeadObject and GetObjectAttributes, with ranges, part numbers and conditions.

export const PARTS_MAX = 10_000;
/** A response up to this size fits into the buffers of a socket, so its memory needs no claim while the client reads it. */
const BUFFERED_BYTES_MAX = 64 * 2 ** 10;

export function partNumberOf({ query }: RequestContext): number | undefined {
  if (!query.has("partNumber")) return undefined;
  const number = countOf(query.get("partNumber"), "partNumber", PARTS_MAX + 1, 0);
  if (number < 1 || number > PARTS_MAX)
    throw s3Error("InvalidArgument", `partNumber must be between 1 and ${PARTS_MAX}`);
  return number;
}

export function findObject(exchange: RequestContext): Promise<Version> {
  const { objects, query, headers } = exchange;
  const check = (version: Version): void => void isWanted(headers, version);
  return exchange.isVisitor ? findPublic(exchange, check) : objects.find(exchange, query.get("versionId"), check);
}

export function versionHeaders({ found }: RequestContext, { version, atMs }: Version): Record<string, string> {
  const hasVersions = found.versioning !== undefined || version !== NULL_VERSION;
  return { "last-modified": new Date(atMs).toUTCString(), ...(hasVersions && { "x-amz-version-id": version }) };
}

/** The first byte and the one after the last; null for the whole object. A malformed range is ignored, as RFC 9110 says. */
function rangeOf(exchange: RequestContext, object: Version): readonly [number, number] | null {
  const { headers } = exchange;
  const { size } = object.body;
  const part = partNumberOf(exchange);
  if (part !== undefined) {
    const sizes = partSizesOf(object);
    const from = sizes.slice(0, part - 1).reduce((sum, partSize) => sum + partSize, 0);
    if (part > sizes.length) throw s3Error("InvalidPart", `this object has ${sizes.length} parts`);
    return size === 0 ? null : [from, from + (sizes[part - 1] as number)];
  }
  const [, first, last] = /^bytes=(\d*)-(\d*)$/.exec(headers.get("range") ?? "") ?? [];
  const isChanged = ![undefined, quoted(object), new Date(object.atMs).toUTCString()].includes(headers.get("if-range"));
  if ((!first && !last) || (first && last && Number(last) < Number(first)) || isChanged) return null;
  const from = first ? Number(first) : Math.max(0, size - Number(last));
  if (from >= size)
    throw s3Error(
      "InvalidRange",
      `the object has ${size} bytes`,
      { RangeRequested: headers.get("range") ?? "", ActualObjectSize: size },
      { "content-range": `bytes */${size}` },
    );
  return [from, first && last ? Math.min(size, Number(last) + 1) : size];
}

/** GET and HEAD. */
export async function getObject(exchange: RequestContext): Promise<BufferedResponse | Response> {
  const { query, call } = exchange;
  const object = await findObject(exchange);
  const { size } = object.body;
  const overrides = STANDARD_HEADERS.flatMap((name) => {
    const value = query.get(`response-${name}`);
    return value === undefined ? [] : [[name, asHeader(value)]];
  });
  const headers: Record<string, string> = {
    "content-type": "binary/octet-stream",
    ...object.headers,
    ...Object.fromEntries(overrides),
    ...versionHeaders(exchange, object),
    etag: quoted(object),
    "x-content-type-options": "nosniff",
    "accept-ranges": "bytes",
  };
  addFromSettings(headers, exchange, object);
  if (!isWanted(exchange.headers, object)) return notModified(headers);
  addSandbox(headers, headers["content-type"] ?? "");
  // Unlike RFC 9110, the API of S3 defines ranges for HEAD.
  const range = rangeOf(exchange, object);
  const [from, to] = range ?? [0, size];
  Object.assign(headers, {
    "content-length": String(to - from),
    ...(range && { "content-range": `bytes ${from}-${to - 1}/${size}` }),
    ...(!range && exchange.headers.get("x-amz-checksum-mode") === "ENABLED" && checksumHeaders(object.checksum)),
    ...(query.has("partNumber") && checksumHeaders(object.checksum, partNumberOf(exchange))),
    ...(object.parts && query.has("partNumber") && { "x-amz-mp-parts-count": String(partSizesOf(object).length) }),
  });
  const status = range ? 206 : 200;
  if (call.method === "HEAD") return emptyResponse(status, headers);
  const body = await readBody(exchange, object, from, to);
  return body instanceof Uint8Array ? { status, headers, body } : asPaced(new Response(body, { status, headers }));
}

function addFromSettings(headers: Record<string, string>, exchange: RequestContext, object: Version): void {
  const { cors, lifecycle } = exchange.found.settings;
  // Otherwise a cache could give a script the response to an <img> request, which has no CORS headers.
  if (cors) headers.vary = "origin";
  if (exchange.isVisitor) return;
  const { length } = tagsOf(object);
  if (length > 0) headers["x-amz-tagging-count"] = String(length);
  if (lifecycle && !exchange.query.has("versionId"))
    Object.assign(headers, expirationHeaders(exchange, attributesOf(object)));
}

async function readBody(
  { storage, bucket, key }: RequestContext,
  { body }: Version,
  from: number,
  to: number,
): Promise<Uint8Array | ReadableStream<Uint8Array>> {
  if (to - from > BUFFERED_BYTES_MAX) return storage.bodies.lease({ bucket, key }).stream(body, from, to);
  return storage.bodies.withLease({ bucket, key }, async (lease) => {
    const parts: Uint8Array[] = [];
    for await (const part of lease.read(body, from, to)) parts.push(part);
    return parts.length === 1 ? (parts[0] as Uint8Array) : concatBytes(parts);
  });
}

export async function getAttributes(exchange: RequestContext): Promise<BufferedResponse> {
  const { headers } = exchange;
  const object = await findObject(exchange);
  const wanted = (headers.get("x-amz-object-attributes") ?? "").split(",").map((name) => name.trim());
  const maxParts = countOf(headers.get("x-amz-max-parts"), "x-amz-max-parts", 1_000);
  const after = countOf(headers.get("x-amz-part-number-marker"), "x-amz-part-number-marker", PARTS_MAX, 0);
  const sizes = partSizesOf(object);
  const page = sizes.slice(after, after + maxParts).map((Size, at) => {
    const { name, ofParts } = object.checksum ?? {};
    const value = ofParts?.[after + at];
    return { PartNumber: after + at + 1, Size, ...(name && value && checksumXml({ name, value }, false)) };
  });
  const all = {
    ETag: object.etag,
    Checksum: object.checksum && checksumXml(object.checksum),
    ObjectParts: object.parts && {
      PartsCount: sizes.length,
      PartNumberMarker: after,
      NextPartNumberMarker: after + page.length,
      MaxParts: maxParts,
      IsTruncated: after + page.length < sizes.length,
      Part: page,
    },
    StorageClass: "STANDARD",
    ObjectSize: object.body.size,
  };
  const attributes = Object.fromEntries(Object.entries(all).filter(([name]) => wanted.includes(name)));
  return xmlResponse("GetObjectAttributesResponse", attributes, versionHeaders(exchange, object));
}

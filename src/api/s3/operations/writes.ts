import type { BodyLease } from "../../../db/api.ts";
import { toHex } from "../../../kernel/bytes.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { BUCKET_KEY } from "../../../storage/blobs/manifest.ts";
import type { RowKey } from "../../../storage/store.ts";
import { percentDecode } from "../../listener/request.ts";
import { tagsOf } from "../records/annotations.ts";
import { conditionsOf, failed, isWanted, writeConditions } from "../records/conditions.ts";
import { isoTime, NULL_VERSION, quoted, type Version } from "../records/layout.ts";
import type { ObjectChange, Outcome } from "../records/object-changes.ts";
import { checkKey } from "../records/objects.ts";
import { s3Error } from "../wire/errors.ts";
import { xmlResponse } from "../wire/xml.ts";
import { expirationHeaders, factsOfUpload } from "./expiration.ts";
import { withKeepAlive } from "./keep-alive.ts";
import { checksumHeaders, checksumXml, keptHeaders } from "./metadata.ts";
import { requestedAnnotations } from "./object-annotations.ts";
import { ChecksummedBody, checksumNamed } from "./payload.ts";
import { emptyResponse, outcomeHeaders, type RequestContext, uploadHeaders } from "./request-context.ts";

// S3's PutObject, CopyObject and DeleteObject. Chunks are written first, and stay pinned until the record names them, so that garbage
// collection can't take them.

/** The prefix of the headers that put conditions on a copy's source. */
const SOURCE = "x-amz-copy-source-";

export function change(exchange: RequestContext, fields: Partial<ObjectChange>, lease?: BodyLease): Promise<Outcome> {
  const { objects, call, bucket, key, found } = exchange;
  const objectChange = { bucket, key, versioning: found.versioning, ...fields };
  return objects.change(call, objectChange, lease);
}

/** Stores bytes as the request's object. Returns the response headers that describe what was stored. */
export function store(exchange: RequestContext, bytes: ChecksummedBody): Promise<Record<string, string>> {
  const { storage, bucket } = exchange;
  const [headers, conditions] = [keptHeaders(exchange.headers), writeConditions(exchange.headers)];
  const id = storage.newId();
  const annotations = requestedAnnotations(exchange, id);
  return storage.bodies.withLease(exchange, async (lease) => {
    const body = await lease.write(bytes, { key: storage.newKey(bucket), mayInline: true });
    const put = { id, etag: toHex(bytes.md5), body, headers, checksum: bytes.checksum };
    const outcome = await change(exchange, { put, conditions, annotations }, lease);
    const expiration = expirationHeaders(exchange, factsOfUpload(outcome.atMs, body.size, annotations));
    return { etag: quoted(put), ...checksumHeaders(put.checksum), ...uploadHeaders(outcome.version), ...expiration };
  });
}

export async function putObject(exchange: RequestContext): Promise<BufferedResponse> {
  return emptyResponse(200, await store(exchange, exchange.payload().asUpload()));
}

export interface Source {
  readonly object: Version;
  readonly record: RowKey;
  /** True if the request names the current version of its own key. */
  readonly isItself: boolean;
  /** Headers for the response. */
  readonly headers: Record<string, string>;
}

/** The object that `x-amz-copy-source` names. */
export async function sourceOf(exchange: RequestContext): Promise<Source> {
  const { headers, call, buckets, objects, storage } = exchange;
  const [path = "", version] = (headers.get("x-amz-copy-source") ?? "").split("?versionId=");
  const [, bucket, key] = /^\/?([^/]+)\/(.+)$/s.exec(percentDecode(path, "InvalidArgument")) ?? [];
  if (bucket === undefined || key === undefined)
    throw s3Error("InvalidArgument", "x-amz-copy-source must have the form bucket/key");
  call.caller.must("read", bucket);
  checkKey(key, storage.parts.config.limits.keyBytes);
  await storage.records.meetReadLevel(bucket, [BUCKET_KEY, key]);
  await buckets.find(bucket);
  const object = await objects.find({ bucket, key }, version, (candidate) => {
    if (isWanted(headers, candidate, SOURCE)) return;
    throw failed(SOURCE + (headers.has(`${SOURCE}if-none-match`) ? "If-None-Match" : "If-Modified-Since"));
  });
  const isItself = bucket === exchange.bucket && key === exchange.key && version === undefined;
  return {
    object,
    record: { bucket, key },
    isItself,
    headers: object.version === NULL_VERSION ? {} : { "x-amz-copy-source-version-id": object.version },
  };
}

export async function copyObject(exchange: RequestContext): Promise<BufferedResponse | Response> {
  const { storage, bucket } = exchange;
  const source = await sourceOf(exchange);
  const isReplaced = exchange.headers.get("x-amz-metadata-directive") === "REPLACE";
  if (source.isItself && !isReplaced)
    throw s3Error("InvalidRequest", "a copy of an object onto itself must replace its metadata");
  const headers = isReplaced ? keptHeaders(exchange.headers) : source.object.headers;
  const conditions = writeConditions(exchange.headers);
  const id = storage.newId();
  const keepsTags = exchange.headers.get("x-amz-tagging-directive") !== "REPLACE";
  if (keepsTags && exchange.headers.get("x-amz-tagging"))
    throw s3Error("InvalidRequest", "a copy gets the tags of its source, unless x-amz-tagging-directive is REPLACE");
  const annotations = requestedAnnotations(exchange, id, keepsTags ? tagsOf(source.object) : undefined);
  const copy = storage.bodies.withLease(exchange, async (lease) => {
    let { body, etag, checksum, parts } = source.object;
    const key = storage.newKey(bucket);
    const name = checksumNamed(exchange.headers.get("x-amz-checksum-algorithm")) ?? checksum?.name;
    // Chunks are shared unless encryption prevents it: a copy must outlive its source bucket's key, and be destroyed with its own key.
    const isShared = body.key === undefined ? key === undefined : source.record.bucket === bucket;
    const stored = { record: source.record, body };
    if (isShared && name === checksum?.name) await lease.share(stored);
    else {
      const bytes = new ChecksummedBody(storage.parts.env.cryptography, await lease.readToCopy(stored), name);
      body = await lease.write(bytes, { key, mayInline: true });
      [etag, checksum, parts] = [toHex(bytes.md5), bytes.checksum, undefined];
    }
    const put = { id, etag, body, headers, checksum, parts };
    const outcome = await change(exchange, { put, conditions, annotations }, lease);
    const expiration = expirationHeaders(exchange, factsOfUpload(outcome.atMs, body.size, annotations));
    const result = { LastModified: isoTime(outcome.atMs), ETag: quoted({ etag }), ...checksumXml(checksum) };
    return xmlResponse("CopyObjectResult", result, {
      ...source.headers,
      ...uploadHeaders(outcome.version),
      ...expiration,
    });
  });
  return withKeepAlive(exchange, copy);
}

export async function deleteObject(exchange: RequestContext): Promise<BufferedResponse> {
  const { headers, query } = exchange;
  const { ifMatch, ifNoneMatch } = writeConditions(headers) ?? {};
  const conditions = conditionsOf({
    ifMatch,
    ifNoneMatch,
    size: headers.get("x-amz-if-match-size"),
    modifiedMs: headers.get("x-amz-if-match-last-modified-time"),
  });
  return emptyResponse(204, outcomeHeaders(await change(exchange, { version: query.get("versionId"), conditions })));
}

import { isEncrypted } from "../../../core/metadata/default-key.ts";
import { type BodyLease, ignoreTransient } from "../../../db/api.ts";
import { fromHex, toHex } from "../../../kernel/bytes.ts";
import { hashOf } from "../../../runtime/env/cryptography.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { attributesOf, type VersionAttributes } from "../lifecycle/due.ts";
import { writeConditions } from "../records/conditions.ts";
import {
  CHECKSUMS,
  type Checksum,
  isoTime,
  type Manifest,
  partsOf,
  quoted,
  UPLOADS,
  type Version,
} from "../records/layout.ts";
import { keyOfPart, noSuchUpload, type Upload } from "../records/uploads.ts";
import { OWNER } from "../settings/access-lists.ts";
import { isCrc } from "../wire/crc-combine.ts";
import { s3Error } from "../wire/errors.ts";
import { countOf, pathOf } from "../wire/request.ts";
import { malformed, xmlResponse } from "../wire/xml.ts";
import { PARTS_MAX, partNumberOf } from "./downloads.ts";
import { expirationHeaders, factsOfUpload } from "./expiration.ts";
import { withKeepAlive } from "./keep-alive.ts";
import { checksumHeaders, checksumXml, keptHeaders } from "./metadata.ts";
import { checksumOf, type Part } from "./multipart-checksums.ts";
import { requestedAnnotations } from "./object-annotations.ts";
import { ChecksummedBody, checksumNamed, UPLOAD_BYTES_MAX } from "./payload.ts";
import { emptyResponse, type RequestContext, uploadHeaders } from "./request-context.ts";
import { change, sourceOf } from "./writes.ts";

// S3's multipart uploads: create an upload, upload or copy its parts, list them, and complete or abort the upload.

export const PART_BYTES_MIN: number = 5 * 2 ** 20;
/** A node has the list of an object's chunks in memory while it serves the object. */
export const OBJECT_BYTES_MAX: number = 2 ** 40;
const MD5 = /^[0-9a-f]{32}$/;

async function uploadOf(exchange: RequestContext): Promise<Upload> {
  const id = exchange.query.get("uploadId") ?? "";
  const upload = await exchange.uploads.find(exchange, id);
  if (!upload) throw noSuchUpload(id);
  return upload;
}

/** One key encrypts all parts of an upload, so an upload that started without a key can't continue once the bucket is encrypted. */
function mustBeEncrypted({ storage, bucket }: RequestContext, upload: Upload): void {
  if (upload.sealedBy === undefined && isEncrypted(storage.parts.plane.state, bucket))
    throw s3Error(
      "InvalidRequest",
      `this upload began before bucket ${bucket} was encrypted: abort it and start a new upload`,
    );
}

export async function createUpload(exchange: RequestContext): Promise<BufferedResponse> {
  const { uploads, call, headers, bucket, key } = exchange;
  const algorithm = checksumNamed(headers.get("x-amz-checksum-algorithm"));
  const isFullObject = algorithm === "crc64nvme" || headers.get("x-amz-checksum-type") === "FULL_OBJECT";
  const checksum = !isFullObject || isCrc(algorithm) ? algorithm : undefined;
  const [id, kept] = [uploads.newId(exchange), keptHeaders(headers)];
  await uploads.create(call, exchange, {
    id,
    headers: kept,
    checksum,
    isFullObject,
    annotations: requestedAnnotations(exchange, id),
  });
  const responseHeaders = checksum
    ? {
        "x-amz-checksum-algorithm": checksum.toUpperCase(),
        "x-amz-checksum-type": isFullObject ? "FULL_OBJECT" : "COMPOSITE",
      }
    : {};
  return xmlResponse("InitiateMultipartUploadResult", { Bucket: bucket, Key: key, UploadId: id }, responseHeaders);
}

function storePart(
  exchange: RequestContext,
  upload: Upload,
  bytesFor: (lease: BodyLease) => ChecksummedBody | Promise<ChecksummedBody>,
): Promise<Manifest> {
  const { storage, uploads, call, bucket } = exchange;
  const number = partNumberOf(exchange);
  if (number === undefined) throw s3Error("InvalidArgument", "a part needs a partNumber");
  mustBeEncrypted(exchange, upload);
  const record = { bucket, key: keyOfPart(upload.id, number) };
  return storage.bodies.withLease(record, async (lease) => {
    const bytes = await bytesFor(lease);
    const body = await lease.write(bytes, { key: upload.sealedBy, mayInline: false });
    const [id, atMs, { checksum }] = [storage.newId(), storage.nowMs, bytes];
    const part: Manifest = { layout: 1, id, atMs, order: 0, etag: toHex(bytes.md5), body, headers: {}, checksum };
    await uploads.putPart(call, record, part, lease);
    return part;
  });
}

export async function putPart(exchange: RequestContext): Promise<BufferedResponse> {
  const upload = await uploadOf(exchange);
  const bytes = exchange.payload(upload.checksum).asUpload();
  const part = await storePart(exchange, upload, () => bytes);
  return emptyResponse(200, { etag: quoted(part), ...checksumHeaders(part.checksum) });
}

export async function copyPart(exchange: RequestContext): Promise<BufferedResponse | Response> {
  const { cryptography } = exchange.storage.parts.env;
  const [upload, { object, record, headers }] = [await uploadOf(exchange), await sourceOf(exchange)];
  const range = exchange.headers.get("x-amz-copy-source-range");
  const [, first, last] = /^bytes=(\d+)-(\d+)$/.exec(range ?? "") ?? [];
  const [from, to] = range === undefined ? [0, object.body.size] : [Number(first), Number(last) + 1];
  if (range !== undefined && !(from < to))
    throw s3Error("InvalidArgument", "x-amz-copy-source-range must have the form bytes=first-last");
  if (to > object.body.size) throw s3Error("InvalidRange", `the source has ${object.body.size} bytes`);
  if (to - from > UPLOAD_BYTES_MAX) throw s3Error("EntityTooLarge", "a part can have at most 5 GiB");
  const bytesFor = async (lease: BodyLease): Promise<ChecksummedBody> =>
    new ChecksummedBody(cryptography, await lease.readToCopy({ record, body: object.body }, from, to), upload.checksum);
  const copy = storePart(exchange, upload, bytesFor).then((part) => {
    const result = { LastModified: isoTime(part.atMs), ETag: quoted(part), ...checksumXml(part.checksum, false) };
    return xmlResponse("CopyPartResult", result, headers);
  });
  return withKeepAlive(exchange, copy);
}

export async function listParts(exchange: RequestContext): Promise<BufferedResponse> {
  const { storage, uploads, query, bucket, key } = exchange;
  const upload = await uploadOf(exchange);
  const maxParts = countOf(query.get("max-parts"), "max-parts", 1_000);
  const after = countOf(query.get("part-number-marker"), "part-number-marker", PARTS_MAX, 0);
  await storage.catchUp("everywhere", { bucket, prefix: partsOf(upload.id) });
  const all = [...(await uploads.parts(bucket, upload, after, maxParts + 1))].flatMap(([PartNumber, [part]]) =>
    part
      ? [
          {
            PartNumber,
            LastModified: isoTime(part.atMs),
            ETag: quoted(part),
            Size: part.body.size,
            ...checksumXml(part.checksum, false),
          },
        ]
      : [],
  );
  const page = all.slice(0, maxParts);
  return xmlResponse("ListPartsResult", {
    Bucket: bucket,
    Key: key,
    UploadId: upload.id,
    Initiator: OWNER,
    Owner: OWNER,
    StorageClass: "STANDARD",
    PartNumberMarker: after,
    NextPartNumberMarker: page.at(-1)?.PartNumber ?? after,
    MaxParts: maxParts,
    IsTruncated: all.length > maxParts,
    ChecksumAlgorithm: upload.checksum?.toUpperCase(),
    Part: page,
  });
}

export async function abortUpload(exchange: RequestContext): Promise<BufferedResponse> {
  await exchange.uploads.abort(exchange.call, exchange.bucket, await uploadOf(exchange));
  return emptyResponse(204);
}

type RequestedParts = readonly {
  readonly number: number;
  readonly etag: string;
  readonly checksums: readonly Checksum[];
}[];

/** The object gets the id of its upload. So a retried request finds the object, even on another node, and writes no second version. */
export async function completeUpload(exchange: RequestContext): Promise<BufferedResponse | Response> {
  const { storage, uploads, objects, query } = exchange;
  const id = query.get("uploadId") ?? "";
  const upload = await uploads.find(exchange, id);
  const findCompleted = async () => (await objects.versions(exchange)).find((version) => version.id === id);
  const object = upload ? await findCompleted() : await storage.find("everywhere", exchange, findCompleted);
  if (object) return respondToRetry(exchange, object);
  if (!upload) throw noSuchUpload(id);
  mustBeEncrypted(exchange, upload);
  const requested = await readRequestedParts(exchange);
  const parts = await storage.find("everywhere", { bucket: exchange.bucket, prefix: partsOf(id) }, () =>
    findParts(exchange, upload, requested),
  );
  if (!parts) throw s3Error("InvalidPart", "a listed part was not uploaded, or has a different ETag");
  if (parts.slice(0, -1).some(({ body }) => body.size < PART_BYTES_MIN))
    throw s3Error("EntityTooSmall", "each part except the last must have at least 5 MiB");
  if (parts.reduce((sum, { body }) => sum + body.size, 0) > OBJECT_BYTES_MAX)
    throw s3Error("EntityTooLarge", "an object can have at most 1 TiB");
  return withKeepAlive(
    exchange,
    storage.bodies.withLease(exchange, (lease) => join(exchange, lease, upload, parts)),
  );
}

async function readRequestedParts({ payload, storage }: RequestContext): Promise<RequestedParts> {
  const document = await payload(null).xml("CompleteMultipartUpload", storage.pause);
  const requested: RequestedParts = document.all("Part").map((part) => ({
    number: Number(part.textOf("PartNumber")),
    etag: (part.textOf("ETag") ?? "").trim().replaceAll('"', ""),
    checksums: CHECKSUMS.flatMap((name) => {
      const value = part.textOf(`Checksum${name.toUpperCase()}`)?.trim();
      return value ? [{ name, value }] : [];
    }),
  }));
  if (requested.length === 0 || requested.length > PARTS_MAX) throw malformed(`name 1 to ${PARTS_MAX} parts`);
  if (requested.some(({ number }, at) => !(number > (requested[at - 1]?.number ?? 0))))
    throw s3Error("InvalidPartOrder", "name the parts in the order of their numbers, each once");
  return requested;
}

/** Responds for an upload that is already complete. The request is a retry only if it lists the same parts as the object has. */
async function respondToRetry(exchange: RequestContext, object: Version): Promise<BufferedResponse> {
  const requested = await readRequestedParts(exchange);
  if (!requested.every(({ etag }) => MD5.test(etag)) || etagOf(exchange, requested) !== object.etag)
    throw s3Error("NoSuchUpload", "this upload was completed with other parts", { UploadId: object.id });
  return completionResponse(exchange, object, object.version, attributesOf(object));
}

function etagOf({ storage }: RequestContext, parts: readonly { readonly etag: string }[]): string {
  const md5 = hashOf(storage.parts.env.cryptography, "md5", ...parts.map(({ etag }) => fromHex(etag)));
  return `${toHex(md5)}-${parts.length}`;
}

/** The stored parts that the request lists. Null if a part is missing. */
async function findParts(
  { uploads, bucket }: RequestContext,
  upload: Upload,
  requested: RequestedParts,
): Promise<Part[] | null> {
  const all = await uploads.parts(bucket, upload);
  const parts = requested.flatMap(({ number, etag, checksums }) => {
    const part = all.get(number)?.find((candidate) => candidate.etag === etag);
    if (checksums.some(({ name, value }) => name === part?.checksum?.name && value !== part.checksum.value))
      throw s3Error("InvalidPart", `part ${number} has another checksum`);
    return part ? [{ ...part, record: { bucket, key: keyOfPart(upload.id, number) } }] : [];
  });
  return parts.length === requested.length ? parts : null;
}

async function join(
  exchange: RequestContext,
  lease: BodyLease,
  upload: Upload,
  parts: readonly Part[],
): Promise<BufferedResponse> {
  const { uploads, call, bucket, headers } = exchange;
  const conditions = writeConditions(headers);
  const checksum = await checksumOf(exchange, upload, parts);
  const runs: [number, number][] = [];
  for (const { body } of parts) {
    const last = runs.at(-1);
    if (last?.[0] === body.size) last[1] += 1;
    else runs.push([body.size, 1]);
  }
  const body = await lease.concat(parts, upload.sealedBy);
  const etag = etagOf(exchange, parts);
  const put = { id: upload.id, etag, body, headers: upload.headers, checksum, parts: runs };
  const { annotations } = upload;
  const { version, atMs } = await change(exchange, { put, conditions, annotations, ends: UPLOADS + upload.id }, lease);
  await uploads.cleanUp(call, bucket, upload).catch(ignoreTransient);
  return completionResponse(exchange, put, version, factsOfUpload(atMs, body.size, annotations));
}

function completionResponse(
  exchange: RequestContext,
  object: Pick<Manifest, "etag" | "checksum">,
  version: string | undefined,
  expiryInputs: VersionAttributes,
): BufferedResponse {
  const { bucket, key } = exchange;
  const result = {
    Location: pathOf(exchange),
    Bucket: bucket,
    Key: key,
    ETag: quoted(object),
    ...checksumXml(object.checksum),
  };
  return xmlResponse("CompleteMultipartUploadResult", result, {
    ...uploadHeaders(version),
    ...expirationHeaders(exchange, expiryInputs),
  });
}

import { isEncrypted } from "../../../core/metadata/default-key.ts";
import { editDistance } from "../../../kernel/edit-distance.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { notImplemented, s3Error } from "../wire/errors.ts";
import type { S3Request } from "../wire/request.ts";
import { malformed, xmlResponse } from "../wire/xml.ts";
import { SETTING_CALLS } from "./bucket-settings.ts";
import { deleteObjects } from "./deletes.ts";
import { getAttributes, getObject } from "./downloads.ts";
import { listObjects, listUploads, listVersions } from "./listings.ts";
import { abortUpload, completeUpload, copyPart, createUpload, listParts, putPart } from "./multipart.ts";
import { ANNOTATION_CALLS } from "./object-annotations.ts";
import { emptyResponse, type Handler, type RequestContext } from "./request-context.ts";
import { copyObject, deleteObject, putObject } from "./writes.ts";

// Chooses the handler for an S3 request by its method and query parameters, and rejects misspelt parameters.

/** The parameters that select an S3 operation. Unsupported ones are listed too, so that they aren't mistaken for a plain PUT or DELETE. */
const SUBRESOURCES: readonly string[] = [
  "uploadId",
  "uploads",
  "delete",
  "versions",
  "versioning",
  "location",
  "attributes",
  "acl",
  "tagging",
  "policy",
  "cors",
  "lifecycle",
  "encryption",
  "object-lock",
  "website",
  "replication",
  "publicAccessBlock",
  "ownershipControls",
  "abac",
  "accelerate",
  "analytics",
  "intelligent-tiering",
  "inventory",
  "legal-hold",
  "logging",
  "metrics",
  "notification",
  "policyStatus",
  "requestPayment",
  "restore",
  "retention",
  "select",
  "session",
  "torrent",
  "renameObject",
  "metadataTable",
  "metadataConfiguration",
  "metadataInventoryTable",
  "metadataJournalTable",
  // Extensions of Ceph.
  "allow-unordered",
  "read-stats",
];

/** The parameters without which a request would do something else. */
const DECISIVE: readonly string[] = [...SUBRESOURCES, "versionId", "partNumber"];
const DECISIVE_CHARS_MAX = 32;
const TYPO_EDITS_MAX = 2;
/** Presigned URLs carry headers as parameters, also empty ones. */
const HOISTED_HEADER = /^(?:x|content)-/i;

/** Clients request these settings on their own, and expect this error code if the bucket does not have the setting. */
const notSet =
  (code: string): Handler =>
  () => {
    throw s3Error(code, "buckets here have no such setting");
  };

async function putVersioning(exchange: RequestContext): Promise<BufferedResponse> {
  const document = await exchange.payload().xml("VersioningConfiguration", exchange.storage.pause);
  const status = document.textOf("Status");
  if (document.textOf("MfaDelete") === "Enabled") throw notImplemented("MFA delete");
  if (document.all("ExcludedPrefixes").length > 0 || document.textOf("ExcludeFolders") === "true")
    throw notImplemented("versioning for only a part of a bucket");
  if (status !== "Enabled" && status !== "Suspended") throw malformed("Status must be Enabled or Suspended");
  await exchange.buckets.setVersioning(exchange.call, exchange.found, status);
  return emptyResponse(200);
}

function getEncryption({ storage, bucket }: RequestContext): BufferedResponse {
  if (!isEncrypted(storage.parts.plane.state, bucket))
    throw s3Error("ServerSideEncryptionConfigurationNotFoundError", `bucket ${bucket} has no key`);
  const Rule = { ApplyServerSideEncryptionByDefault: { SSEAlgorithm: "AES256" } };
  return xmlResponse("ServerSideEncryptionConfiguration", { Rule });
}

const isCopy = ({ headers }: RequestContext): boolean => headers.has("x-amz-copy-source");

export const BUCKET_HANDLERS: Readonly<Record<string, Handler>> = {
  GET: listObjects,
  HEAD: () => emptyResponse(200),
  DELETE: ({ buckets, call, found }) => buckets.remove(call, found).then(() => emptyResponse(204)),
  "GET versions": listVersions,
  "GET uploads": listUploads,
  "POST delete": deleteObjects,
  "GET location": () => xmlResponse("LocationConstraint", {}),
  "GET versioning": ({ found }) => xmlResponse("VersioningConfiguration", { Status: found.versioning }),
  "PUT versioning": putVersioning,
  ...SETTING_CALLS,
  "GET requestPayment": () => xmlResponse("RequestPaymentConfiguration", { Payer: "BucketOwner" }),
  "GET website": notSet("NoSuchWebsiteConfiguration"),
  "GET encryption": getEncryption,
  "GET object-lock": notSet("ObjectLockConfigurationNotFoundError"),
  "GET replication": notSet("ReplicationConfigurationNotFoundError"),
};

export const OBJECT_HANDLERS: Readonly<Record<string, Handler>> = {
  GET: getObject,
  HEAD: getObject,
  PUT: (exchange) => (isCopy(exchange) ? copyObject(exchange) : putObject(exchange)),
  DELETE: deleteObject,
  "POST uploads": createUpload,
  "PUT uploadId": (exchange) => (isCopy(exchange) ? copyPart(exchange) : putPart(exchange)),
  "GET uploadId": listParts,
  "POST uploadId": completeUpload,
  "DELETE uploadId": abortUpload,
  "GET attributes": getAttributes,
  ...ANNOTATION_CALLS,
};

/** If a misspelt parameter were ignored, `DELETE ?taging` would delete the object, and `?versionid=` the current version. A parameter
 *  without a value selects an operation, so a write must not have an unknown one. Other unknown parameters are accepted, as in S3,
 *  because users add their own to presigned URLs. */
export function mustSpellParameters({ call, query }: S3Request): void {
  const isRead = call.method === "GET" || call.method === "HEAD";
  if (!isRead && query.has("partNumber") && !query.has("uploadId"))
    throw s3Error("InvalidArgument", "a partNumber needs the uploadId of its upload");
  for (const [name, value] of query) {
    if (DECISIVE.includes(name) || name.length > DECISIVE_CHARS_MAX) continue;
    const editsMax = isRead ? 0 : Math.min(TYPO_EDITS_MAX, name.length >> 2);
    const within = (edits: number) => DECISIVE.find((known) => isNear(name.toLowerCase(), known.toLowerCase(), edits));
    const intended = within(0) ?? within(editsMax);
    if (intended) throw s3Error("InvalidArgument", `there is no parameter ${name}: did you mean ${intended}?`);
    if (!isRead && value === "" && !HOISTED_HEADER.test(name))
      throw s3Error("InvalidArgument", `there is no call ${call.method} ?${name}`);
  }
}

function isNear(a: string, b: string, editsMax: number): boolean {
  return a === b || (editsMax > 0 && Math.abs(a.length - b.length) <= editsMax && editDistance(a, b) <= editsMax);
}

/** The calls on an object that may have a condition. The last two change no object, and ignore it: a client may send
 *  the same headers with each request of an upload, and only the request that completes the upload can check them. */
const CONDITIONAL_CALLS: readonly string[] = [
  "GET",
  "HEAD",
  "GET attributes",
  "PUT",
  "DELETE",
  "POST uploadId",
  "POST uploads",
  "PUT uploadId",
];

/** Rejects conditions on listings, buckets and settings: only objects have an ETag to compare with. */
export function mustOfferConditions(request: S3Request): void {
  const { headers } = request.call;
  if (!headers.has("if-match") && !headers.has("if-none-match")) return;
  if (request.key === "" || !CONDITIONAL_CALLS.includes(nameOfCall(request)))
    throw notImplemented("If-Match or If-None-Match on anything but an object");
}

/** Such as `GET` or `POST uploads`. */
export function nameOfCall({ call, query }: S3Request): string {
  const subresource = SUBRESOURCES.find((name) => query.has(name));
  return subresource === undefined ? call.method : `${call.method} ${subresource}`;
}

/** The handler for a request to an existing bucket. Throws 501. */
export function handlerOf(request: S3Request): Handler {
  const name = nameOfCall(request);
  const handler = (request.key === "" ? BUCKET_HANDLERS : OBJECT_HANDLERS)[name];
  if (!handler)
    throw notImplemented(`the call ${name.replace(" ", " ?")} of ${request.key === "" ? "a bucket" : "an object"}`);
  return handler;
}

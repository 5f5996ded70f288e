import { homeOf, isInside } from "../../../core/metadata/homes.ts";
import { toHex, utf8 } from "../../../kernel/bytes.ts";
import { equalMacs } from "../../../kernel/mac.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { hmac } from "../../../runtime/env/cryptography.ts";
import { noteAct } from "../../listener/responses.ts";
import { aclOf } from "../records/annotations.ts";
import type { Version } from "../records/layout.ts";
import type { BucketSettings } from "../settings/bucket-settings.ts";
import { isGranted, type PublicAction, type PublicGrant } from "../settings/policy.ts";
import { notImplemented, s3Error } from "../wire/errors.ts";
import { denied } from "./authentication.ts";
import type { RequestContext } from "./request-context.ts";

// Public access in S3: who may make a bucket or object public, and what visitors (callers without the right to read) can then get.
//
// Anyone who may write a bucket can put any value into its records through the HTTP API. So a public access list or policy carries a
// proof: an HMAC that only a node can compute, and that is valid only for that bucket, key and version. As a result, a write or an
// import can't expose data that was never public.

type Target = Pick<RequestContext, "storage" | "call" | "bucket" | "key">;
/** The id of a version, "" for the bucket's access list, or what its policy allows. */
type Subject = string | readonly PublicGrant[];

function proofOf({ storage, bucket }: Target, key: string, subject: Subject): string {
  const { env, config } = storage.parts;
  const text = JSON.stringify(["public in S3", bucket, key, subject]);
  return toHex(hmac(env.cryptography, "sha256", config.cluster.salt, utf8(text)).subarray(0, 16));
}

function isProved(target: Target, key: string, subject: Subject, proof: string | null | undefined): boolean {
  return typeof proof === "string" && equalMacs(utf8(proof), utf8(proofOf(target, key, subject)));
}

/** Authorizes and audits making something public, and returns the proof. The audit entry comes before any write, because a write that
 *  returns an error may still be applied. */
export function publish(target: Target, subject: Subject): string {
  const { storage, call, bucket, key } = target;
  const { parts } = storage;
  // Callers can't grant a right that they don't have.
  call.caller.must("read", bucket);
  // The keys of a home must not appear in any file outside the home's regions.
  const home = parts.plane.state && homeOf(parts.plane.state, bucket);
  const mayLogKeys = !home || isInside(home, parts.replica.region);
  const details =
    typeof subject === "string"
      ? { acl: "public-read", ...(key !== "" && { id: subject, ...(mayLogKeys && { key }) }) }
      : { policy: subject.map(({ action, keys }) => (mayLogKeys ? `${action} ${keys}`.trim() : action)).join(", ") };
  noteAct(parts, call, "s3.make-public", { bucket, ...details });
  return proofOf(target, key, subject);
}

/** What to store for a canned access list: a proof, or null for `private`. @param id of the version; "" for the bucket */
export function aclFor(
  target: Target,
  settings: BucketSettings,
  canned: string | undefined,
  id: string,
): string | null {
  if (canned === undefined || canned === "private") return null;
  if (settings.ownershipControls === "BucketOwnerEnforced")
    throw s3Error("AccessControlListNotSupported", "this bucket does not allow access lists (BucketOwnerEnforced)");
  if (settings.publicAccessBlock?.BlockPublicAcls)
    throw s3Error("AccessDenied", "this bucket does not allow public access lists (BlockPublicAcls)");
  if (canned !== "public-read") throw notImplemented(`the access list ${canned}`);
  return publish(target, id);
}

/** True if the access list of this version (without a version, of the bucket) is public and in effect. */
export function hasPublicAcl(exchange: RequestContext, version?: Version): boolean {
  const { acl, publicAccessBlock, ownershipControls } = exchange.found.settings;
  if (publicAccessBlock?.IgnorePublicAcls || ownershipControls === "BucketOwnerEnforced") return false;
  return version ? isProved(exchange, exchange.key, version.id, aclOf(version)) : isProved(exchange, "", "", acl);
}

/** The bucket's policy. Null unless it was set through the S3 API. */
export function policyOf(exchange: RequestContext): NonNullable<BucketSettings["policy"]> | null {
  const { policy } = exchange.found.settings;
  return policy && isProved(exchange, "", policy.grants, policy.proof) ? policy : null;
}

/** What the bucket's policy allows now. */
export function grantsOf(exchange: RequestContext): readonly PublicGrant[] {
  return (!exchange.found.settings.publicAccessBlock?.RestrictPublicBuckets && policyOf(exchange)?.grants) || [];
}

function isOpen(exchange: RequestContext, action: PublicAction): boolean {
  return hasPublicAcl(exchange) || isGranted(grantsOf(exchange), action, "");
}

/** Throws 403 unless a visitor may make this request. Whether an object is public is checked later, in `findPublic`. */
export function mustBeOpen(exchange: RequestContext, name: string): void {
  const isPlain = name === "GET" || name === "HEAD";
  if (exchange.key !== "" ? isPlain : isPlain && isOpen(exchange, "s3:ListBucket")) return;
  if (exchange.key === "" && name === "GET location" && isOpen(exchange, "s3:GetBucketLocation")) return;
  throw denied(exchange, "read");
}

/** Like `Objects.find`, for a visitor. A missing key looks like a private one, unless the visitor could learn anyway that it is missing. */
export async function findPublic(exchange: RequestContext, check: (version: Version) => void): Promise<Version> {
  const { objects, query, key } = exchange;
  const versionId = query.get("versionId");
  const isCovered = isGranted(
    grantsOf(exchange),
    versionId === undefined ? "s3:GetObject" : "s3:GetObjectVersion",
    key,
  );
  try {
    return await objects.find(exchange, versionId, (version) => {
      if (!isCovered && !hasPublicAcl(exchange, version)) throw denied(exchange, "read");
      // Otherwise anyone could craft a link that serves an image as a web page.
      if ([...query.keys()].some((name) => name.startsWith("response-")))
        throw s3Error("InvalidRequest", "only a caller with the right to read may override the response headers");
      check(version);
    });
  } catch (error) {
    const isMissing = error instanceof ProblemError && (error.status === 404 || error.status === 405);
    if (!isMissing || isCovered || (versionId === undefined && isOpen(exchange, "s3:ListBucket"))) throw error;
    throw denied(exchange, "read");
  }
}

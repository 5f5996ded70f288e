import { toHex, utf8 } from "../../../core/kernel/bytes.ts";
import { equalMacs } from "../../../core/kernel/mac.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { homeOf, isInside } from "../../../core/metadata/homes.ts";
import { hmac } from "../../../runtime/env/cryptography.ts";
import { noteAct } from "../../listener/responses.ts";
import { aclOf } from "../records/annotations.ts";
import type { Version } from "../records/layout.ts";
import type { BucketSettings } from "../settings/bucket-settings.ts";
import { isGranted, type PublicAction, type PublicGrant } from "../settings/policy.ts";
import { notImplemented, s3Error } from "../wire/errors.ts";
import { denied } from "./authentication.ts";
import { mustBeKnownToAll } from "./feature-level.ts";
import type { RequestContext } from "./request-context.ts";

// Who may make something public, and what callers without the right to read then get.
//
// Whoever may write a bucket can put any value into its records through the HTTP API. So what opens something carries a proof, which only
// a node can make, and which fits only that bucket, key and version. A write or an import can't open what never was public.

type Place = Pick<RequestContext, "storage" | "call" | "bucket" | "key">;
/** The id of a version, "" for the bucket's access list, or what its policy allows. */
type Subject = string | readonly PublicGrant[];

function proofOf({ storage, bucket }: Place, key: string, subject: Subject): string {
  const { env, config } = storage.parts;
  const text = JSON.stringify(["public in S3", bucket, key, subject]);
  return toHex(hmac(env.cryptography, "sha256", config.cluster.salt, utf8(text)).subarray(0, 16));
}

function isProved(place: Place, key: string, subject: Subject, proof: string | null | undefined): boolean {
  return typeof proof === "string" && equalMacs(utf8(proof), utf8(proofOf(place, key, subject)));
}

/** Returns the proof. The audit log has the line before anything is written, because a write that ends in an error may still count. */
export function publish(place: Place, subject: Subject): string {
  const { storage, call, bucket, key } = place;
  const { parts } = storage;
  mustBeKnownToAll(parts, "public reading");
  // Nobody gives away a right that they lack.
  call.caller.must("read", bucket);
  // Outside a home's regions no file has a key of that home.
  const home = parts.plane.state && homeOf(parts.plane.state, bucket);
  const showsKeys = !home || isInside(home, parts.replica.region);
  const details =
    typeof subject === "string"
      ? { acl: "public-read", ...(key !== "" && { id: subject, ...(showsKeys && { key }) }) }
      : { policy: subject.map(({ action, keys }) => (showsKeys ? `${action} ${keys}`.trim() : action)).join(", ") };
  noteAct(parts, call, "s3.make-public", { bucket, ...details });
  return proofOf(place, key, subject);
}

/** What to store for a canned access list: a proof, or null for `private`. @param id of the version; "" for the bucket */
export function aclFor(place: Place, settings: BucketSettings, canned: string | undefined, id: string): string | null {
  if (canned === undefined || canned === "private") return null;
  if (settings.ownershipControls === "BucketOwnerEnforced")
    throw s3Error("AccessControlListNotSupported", "this bucket takes no access lists (BucketOwnerEnforced)");
  if (settings.publicAccessBlock?.BlockPublicAcls)
    throw s3Error("AccessDenied", "this bucket takes no public access lists (BlockPublicAcls)");
  if (canned !== "public-read") throw notImplemented(`the access list ${canned}`);
  return publish(place, id);
}

/** True if the access list of this version, or else of the bucket, is public and counts. */
export function hasPublicAcl(exchange: RequestContext, version?: Version): boolean {
  const { acl, publicAccessBlock, ownershipControls } = exchange.found.settings;
  if (publicAccessBlock?.IgnorePublicAcls || ownershipControls === "BucketOwnerEnforced") return false;
  return version ? isProved(exchange, exchange.key, version.id, aclOf(version)) : isProved(exchange, "", "", acl);
}

/** Null unless a client of S3 gave this bucket its policy. */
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

/** Throws 403 unless a visitor may make this call. Whether an object is public shows only in `findPublic`. */
export function mustBeOpen(exchange: RequestContext, name: string): void {
  const isPlain = name === "GET" || name === "HEAD";
  if (exchange.key !== "" ? isPlain : isPlain && isOpen(exchange, "s3:ListBucket")) return;
  if (exchange.key === "" && name === "GET location" && isOpen(exchange, "s3:GetBucketLocation")) return;
  throw denied(exchange, "read");
}

/** Like `Objects.find`, for a visitor. A key that is missing looks like a private one, unless the visitor could find that out anyway. */
export async function findPublic(exchange: RequestContext, check: (version: Version) => void): Promise<Version> {
  const { objects, query, key } = exchange;
  const wanted = query.get("versionId");
  const isCovered = isGranted(grantsOf(exchange), wanted === undefined ? "s3:GetObject" : "s3:GetObjectVersion", key);
  try {
    return await objects.find(exchange, wanted, (version) => {
      if (!isCovered && !hasPublicAcl(exchange, version)) throw denied(exchange, "read");
      // Otherwise anybody could make a link at which a picture is a page.
      if ([...query.keys()].some((name) => name.startsWith("response-")))
        throw s3Error("InvalidRequest", "only a caller with the right to read may choose the headers of the answer");
      check(version);
    });
  } catch (error) {
    const isMissing = error instanceof ProblemError && (error.status === 404 || error.status === 405);
    if (!isMissing || isCovered || (wanted === undefined && isOpen(exchange, "s3:ListBucket"))) throw error;
    throw denied(exchange, "read");
  }
}

import { hasSecondHash } from "../../../core/metadata/token-hashes.ts";
import { UNAUTHENTICATED } from "../../../security/auth/principal.ts";
import { s3SecretOf } from "../../../security/auth/s3-secret.ts";
import type { GatewayParts } from "../../gateway/gateway.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { s3Error } from "../wire/errors.ts";
import type { S3Request } from "../wire/request.ts";
import type { ChunkVerifier, SignatureClaim } from "../wire/sigv4.ts";

/** Authenticates an S3 request by its signature, and counts the request. If the node requires no token, any access key is accepted,
 *  because S3 clients must sign with something. Otherwise an unsigned request has no rights.
 *  Returns the verifier for the signed chunks of the body; null if the signature is not checked. */
export function admit(parts: GatewayParts, call: HttpRequest, claim: SignatureClaim | null): ChunkVerifier | null {
  const { access, env, plane } = parts;
  claim?.checkTime(env.clock.wallMs());
  const signer = claim && access.signerOf(claim.accessKey);
  const secret = signer && s3SecretOf(parts, signer.token);
  if (!claim || !signer || !secret) {
    if (!access.requiresToken) {
      access.admit(call, null);
      return null;
    }
    if (!claim) {
      access.admitUnauthenticated(call);
      return null;
    }
    if (plane.state === null)
      throw s3Error("SlowDown", "this node has not received the cluster's tokens yet: try again");
    if (signer && hasSecondHash(signer.token))
      throw s3Error(
        "InvalidAccessKeyId",
        "this token was restored from an unencrypted backup, which has no S3 secrets: get new keys with `starling token create --s3`",
      );
    throw s3Error(
      "InvalidAccessKeyId",
      "this access key is not the id of a known token, or the token has expired or is revoked",
    );
  }
  const verifyChunk = claim.verify(secret);
  access.admitAs(call, signer.principal);
  return verifyChunk;
}

/** The error for a caller who does not have the required right on the request's bucket. */
export function denied({ call, bucket }: Pick<S3Request, "call" | "bucket">, verb: "read" | "write"): Error {
  return call.caller === UNAUTHENTICATED
    ? s3Error("AccessDenied", "this node requires authentication: sign the request with the keys of a token")
    : call.caller.lacks(verb, `bucket ${bucket}`, bucket);
}

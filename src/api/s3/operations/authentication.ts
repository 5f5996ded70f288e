import { STRANGER } from "../../../security/auth/principal.ts";
import { s3SecretOf } from "../../../security/auth/s3-secret.ts";
import type { GatewayParts } from "../../gateway/gateway.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { s3Error } from "../wire/errors.ts";
import type { S3Request } from "../wire/request.ts";
import type { ChunkVerifier, SignatureClaim } from "../wire/sigv4.ts";

/** Finds the caller, and counts the request. Where clients need no token, any access key will do, as S3's clients must sign with
 *  something. Elsewhere an unsigned request has no rights.
 *  Returns what checks a body's signed pieces; null if the signature is not checked. */
export function admit(parts: GatewayParts, call: HttpRequest, claim: SignatureClaim | null): ChunkVerifier | null {
  const { access, env, plane } = parts;
  claim?.checkTime(env.clock.wallMs());
  const signer = claim && access.signerOf(claim.accessKey);
  const secret = signer && s3SecretOf(parts, signer.token);
  if (!claim || !signer || !secret) {
    if (!access.asks) {
      access.admit(call, null);
      return null;
    }
    if (!claim) {
      access.admitStranger(call);
      return null;
    }
    if (plane.state === null) throw s3Error("SlowDown", "this node hasn't heard yet who may ask it: try again");
    throw s3Error(
      "InvalidAccessKeyId",
      "this access key is no token's id here, or the token has expired or is revoked",
    );
  }
  const check = claim.verify(secret);
  access.admitAs(call, signer.principal);
  return check;
}

/** The refusal of a caller who lacks a right on the request's bucket. */
export function denied({ call, bucket }: Pick<S3Request, "call" | "bucket">, verb: "read" | "write"): Error {
  return call.caller === STRANGER
    ? s3Error("AccessDenied", "this node asks who you are: sign the request with the keys of a token")
    : call.caller.lacks(verb, `bucket ${bucket}`, bucket);
}

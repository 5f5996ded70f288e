import { boundFrom, type Context, checkReason, TIMEOUT_MS_MAX } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { fromBinaryString } from "../../../kernel/binary-string.ts";
import { fromUtf8 } from "../../../kernel/bytes.ts";
import { isPreferred, type Preference, retryAgeMsIn } from "../../../kernel/prefer-header.ts";
import { type HttpRequest, integerOf, type Query } from "../../listener/request.ts";

/** The parameters of a read with a bound on its staleness. */
export const BOUND_PARAMETERS: readonly string[] = ["maxStaleness", "without"];

/** Builds the database `Context` (caller, session, levels, timeout) from an HTTP request. Throws InputError `bad-parameter`.
 *  @param query absent for a route without consistency levels */
export function contextOf(
  { caller, id, from, isSecure, followerRegion, headers, span }: HttpRequest,
  query?: Query,
): Context {
  return {
    caller,
    requestId: id,
    from,
    isSecure,
    followerRegion,
    session: headers.get("starling-session") ?? undefined,
    readLevel: query?.get("r"),
    writeLevel: query?.get("w"),
    keepsDefaultLevel: query?.has("r") && prefers({ headers }, "default-level"),
    needsSession: prefers({ headers }, "session"),
    bound: query?.size ? boundFrom(query) : undefined,
    timeoutMs: query?.has("timeoutMs")
      ? integerOf(query, "timeoutMs", { min: 0, max: TIMEOUT_MS_MAX, otherwise: 0 })
      : undefined,
    idempotencyKey: headers.get("idempotency-key") ?? undefined,
    retryAgeMs: retryAgeMsIn(headers.get("prefer")),
    reason: undefined,
    span,
  };
}

/** Like `contextOf`, for a write, which may give a reason. Also throws `bad-reason` and `reason-too-long`. */
export function writeContextOf(request: HttpRequest, query?: Query): Context {
  const context = contextOf(request, query);
  const reason = reasonOf(request.headers.get("starling-reason"));
  return reason === undefined ? context : { ...context, reason };
}

/** Like `contextOf`, for a stream: the caller's rights are refreshed while the stream lasts. */
export function lastingContextOf(request: HttpRequest): Context {
  return {
    ...contextOf(request),
    get caller() {
      return request.caller;
    },
  };
}

/** Reads the text of a `Starling-Reason` header. Headers carry bytes; those of a reason are UTF-8. */
export function reasonOf(header: string | null): string | undefined {
  if (header === null) return undefined;
  let reason = header;
  try {
    reason = fromUtf8(fromBinaryString(header));
  } catch {
    throw new InputError("bad-reason", "Starling-Reason must be UTF-8");
  }
  return checkReason(reason);
}

/** The value of the header `Preference-Applied` if a response omits the new value. */
export const MINIMAL = "return=minimal";

export function prefers({ headers }: Pick<HttpRequest, "headers">, preference: Preference): boolean {
  return isPreferred(headers.get("prefer"), preference);
}

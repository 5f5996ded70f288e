import { parseTags, whyTooWeak } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import type { HttpRequest } from "./request.ts";
import { type HeaderMap, toResponse } from "./responses.ts";

// Conditional reads (RFC 9110, 13). Each port compares the request's conditions with the ETag of the finished response, so they hold for
// every route, and whichever node made the response. These responses have no Last-Modified, so conditions on dates must be ignored.

export function isConditionalRead({ method, headers }: HttpRequest): boolean {
  return (method === "GET" || method === "HEAD") && (headers.has("if-match") || headers.has("if-none-match"));
}

/** True if the response is to be a 304. Throws 412 `precondition-failed`, and `bad-etag`.
 *  @param etag null if the response has none: only `*` matches then */
export function isNotModified({ headers }: HttpRequest, etag: string | null): boolean {
  const matches = (tags: ReturnType<typeof parseTags>, takesWeak: boolean): boolean =>
    tags === "*" || tags.some(({ isWeak, opaque }) => `"${opaque}"` === etag && (takesWeak || !isWeak));
  const [ifMatch, ifNoneMatch] = [headers.get("if-match"), headers.get("if-none-match")];
  const wanted = ifMatch === null ? "*" : parseTags(ifMatch);
  if (!matches(wanted, false))
    throw new InputError(
      "precondition-failed",
      etag === null
        ? "this response has no ETag that If-Match could match"
        : (whyTooWeak(wanted) ?? `the ETag is now ${etag}, which If-Match doesn't name: read from the start again`),
    );
  return ifNoneMatch !== null && matches(parseTags(ifNoneMatch), true);
}

/** A 304 keeps the headers with which a cache updates its entry, and drops those that describe the body (RFC 9110, 15.4.5). */
export function notModified(headers: Readonly<HeaderMap>): BufferedResponse {
  const kept = Object.entries(headers).filter(([name]) => !name.startsWith("content-"));
  return { status: 304, headers: Object.fromEntries(kept), body: null };
}

/** Errors and redirects take precedence over conditions. A handler may have made a 304 to save work, but If-Match comes before that. */
function isSubjectToConditions(call: HttpRequest, status: number): boolean {
  return (status < 300 || status === 304) && isConditionalRead(call);
}

/** Returns the response or a 304 in its place. Throws as `isNotModified`. */
export function conditionalAnswer(call: HttpRequest, response: BufferedResponse): BufferedResponse {
  const { status, headers } = response;
  const isReplaced = isSubjectToConditions(call, status) && isNotModified(call, headers.etag ?? null);
  return isReplaced ? notModified(headers) : response;
}

/** Like `conditionalAnswer`, for a response that may be a stream. */
export function conditionalResponse(call: HttpRequest, response: Response): Response {
  if (!isSubjectToConditions(call, response.status)) return response;
  let isSent = false;
  try {
    isSent = !isNotModified(call, response.headers.get("etag"));
    return isSent ? response : toResponse(notModified(Object.fromEntries(response.headers)));
  } finally {
    if (!isSent) void response.body?.cancel().catch(() => {}); // a stream that has failed holds nothing any more
  }
}

import type { BufferedResponse } from "../../runtime/env/env.ts";
import type { HttpRequest } from "./request.ts";

// A browser's cache would keep an answer after the person has signed out, and give it to a request without her token. The node that the
// browser has asked must forbid this, because a node to which it forwards the request sees no credentials.

export function answerForBrowser(call: HttpRequest, answer: BufferedResponse): BufferedResponse {
  return isSignedInPage(call) ? { ...answer, headers: { ...answer.headers, "cache-control": "no-store" } } : answer;
}

export function responseForBrowser(call: HttpRequest, response: Response): Response {
  if (isSignedInPage(call)) response.headers.set("cache-control", "no-store");
  return response;
}

function isSignedInPage({ headers }: HttpRequest): boolean {
  return headers.has("authorization") && (headers.has("origin") || headers.has("sec-fetch-site"));
}

import { toJson, type View } from "../../../db/values/json.ts";
import type { HttpRequest } from "../request/request.ts";
import { type Api, baseHeaders } from "./api.ts";

/** Streams of each kind that a node serves at once. A higher limit would allow more consoles; each stream costs a connection. */
export const MAX_STREAMS = 64;
/** Shorter than the idle times of proxies (60 s and more). */
export const HEARTBEAT_MS = 15_000;

/** @param body the events, as they happen */
export function eventStream(api: Api, call: HttpRequest, body: ReadableStream<Uint8Array>): Response {
  const headers = {
    ...baseHeaders(api, call),
    "content-type": "text/event-stream",
    "cache-control": "no-store",
    // nginx would gather some kilobytes before it passes any on.
    "x-accel-buffering": "no",
  };
  return new Response(body, { headers });
}

export function eventText(name: string, view: View): string {
  return `event: ${name}\ndata: ${toJson(view)}\n\n`;
}

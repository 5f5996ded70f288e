import {
  type OnEnd,
  problemIn,
  type RequestHead,
  replyOn,
  requestHead,
  sendStream,
  streamOf,
  untilEnd as streamUntilEnd,
  WITHOUT_BODY,
  withSender,
} from "../../../db/api.ts";
import { EMPTY_BYTES, utf8 } from "../../../kernel/bytes.ts";
import type { BufferedResponse, HeaderView } from "../../../runtime/env/env.ts";
import { type Channel, type Message, REPORT_BYTES, UNREAD_BYTES_MAX } from "../../../runtime/transport/channels.ts";
import { parseBody } from "../../../runtime/transport/frames.ts";
import { callerFrom, grantsText } from "../../../security/auth/principal.ts";
import { bodyError, readBody } from "../../listener/body.ts";
import type { HttpRequest } from "../../listener/request.ts";

// HTTP over a channel between two nodes: a request and its response travel as a head and a body, which may be a stream.

/** A body up to this size is buffered before it is forwarded, so that it can be retried at the next holder. A larger body is streamed. */
const BUFFERED_BODY = { bytes: 2 ** 20, slug: "body-too-large", setting: "of a request that is sent on" } as const;
/** Signals to the forwarding node that this holder accepts the request, and is waiting for its body. */
const SEND_BODY = "send-body";

/** A buffered response, or one whose body is a stream. */
export type AnyResponse = BufferedResponse | Response;

/** The request headers on which a response about data depends. Tokens and cookies stay at the node that authenticated the client. */
export const CARRIED_HEADERS: readonly string[] = [
  "accept",
  "content-encoding",
  "content-length",
  "content-type",
  "idempotency-key",
  "if-match",
  "if-none-match",
  "last-event-id",
  "prefer",
  "starling-context",
  "starling-reason",
  "starling-seen",
  "starling-session",
];

/** A request, and the route that is to handle it. */
export interface RoutedRequest {
  readonly call: HttpRequest;
  readonly route: string;
  /** The value of the path's `{id}` or `{bucket}`. */
  readonly named: string;
}

export function headOf({ call, route, named }: RoutedRequest): RequestHead {
  const { method, path, search, id, from, caller } = call;
  const headers: Record<string, string> = {};
  for (const name of CARRIED_HEADERS) {
    const value = call.headers.get(name);
    if (value !== null) headers[name] = value;
  }
  return { route, named, method, path, search, headers, id, from, caller: caller.name, grants: grantsText(caller) };
}

/** Decodes the request from a channel's first message. The other node has authenticated the client, so only the client's rights apply. */
export function callOn(channel: Channel, first: Message): RoutedRequest {
  const { route, named, headers, caller, grants, ...rest } = parseBody(requestHead, first.head);
  // A handler that abandons a body still responds, and that response ends the channel.
  const stream = { method: "POST", body: first.isLast ? null : streamOf(channel, () => {}), duplex: "half" } as const;
  const call: HttpRequest = {
    ...rest,
    headers: viewOf(headers),
    // A copy: the value stays in memory with its row, and the rest of the frame must not stay with it.
    body: first.isLast ? new Uint8Array(first.bytes ?? EMPTY_BYTES) : undefined,
    source: first.isLast ? null : new Request("http://localhost/", stream),
    authority: "localhost",
    isSecure: false,
    connection: null,
    caller: callerFrom(caller, grants),
  };
  if (!first.isLast) channel.send({ head: SEND_BODY });
  return { call, route, named };
}

export const isRead = (method: string): boolean => method === "GET" || method === "HEAD";

export const streamedBodyOf = ({ body, source }: HttpRequest): ReadableStream<Uint8Array> | null | undefined =>
  body === undefined ? source?.body : null;

/** The response to a request that the other node has accepted with this message. */
export function receiveResponse(
  call: HttpRequest,
  channel: Channel,
  first: Message,
  node: string,
): AnyResponse | Promise<AnyResponse> {
  const stream = streamedBodyOf(call);
  return stream ? sendBodyAndReceive(stream, channel, node) : decodeResponse(channel, withSender(first, node));
}

/** Sends a streamed body to the holder that has requested it, and reads the holder's response. */
async function sendBodyAndReceive(
  body: ReadableStream<Uint8Array>,
  channel: Channel,
  node: string,
): Promise<AnyResponse> {
  let broken: Error | undefined;
  void sendStream(channel, body, (cause) => {
    broken = bodyError(cause);
  });
  // If the client's body breaks off, the client is at fault, and not the holder.
  const response = channel.next().catch((error: unknown) => Promise.reject(broken ?? error));
  return decodeResponse(channel, withSender(await response, node));
}

/** The same request with its body buffered, unless the body is large or its length is unknown. */
export async function withBody(call: HttpRequest): Promise<HttpRequest> {
  if (call.body !== undefined) return call;
  if (isRead(call.method) || !call.source?.body) return { ...call, body: EMPTY_BYTES };
  const length = Number(call.headers.get("content-length") ?? Number.NaN);
  return length <= BUFFERED_BODY.bytes ? { ...call, body: await readBody(call, BUFFERED_BODY) } : call;
}

function viewOf(headers: Readonly<Record<string, string>>): HeaderView {
  const has = (name: string): boolean => Object.hasOwn(headers, name);
  return { has, get: (name) => (has(name) ? (headers[name] ?? null) : null) };
}

/** The parts of the client's request to override for one shard. A header that is null is left out. */
export interface CallChanges extends Partial<Pick<HttpRequest, "method" | "path" | "search">> {
  readonly headers?: Readonly<Record<string, string | null>>;
  readonly body?: Uint8Array | string;
}

export function callWith(call: HttpRequest, { headers = {}, body, ...rest }: CallChanges): HttpRequest {
  const overrides = body === undefined ? headers : { "content-length": null, ...headers };
  const get = (name: string): string | null =>
    Object.hasOwn(overrides, name) ? ((overrides as typeof headers)[name] ?? null) : call.headers.get(name);
  const view: HeaderView = { get, has: (name) => get(name) !== null };
  if (body === undefined) return { ...call, ...rest, headers: view };
  return { ...call, ...rest, headers: view, body: typeof body === "string" ? utf8(body) : body, source: null };
}

const STREAMS = /^(?:text\/event-stream|application\/x-ndjson)/;

export function isStream(response: AnyResponse): response is Response & { readonly body: ReadableStream<Uint8Array> } {
  return !isBuffered(response) && response.body !== null && STREAMS.test(response.headers.get("content-type") ?? "");
}

/** By shape, because the real Env has a `Response` of its own. */
function isBuffered(response: AnyResponse): response is BufferedResponse {
  return !("arrayBuffer" in response);
}

export function responseOf(response: AnyResponse): Response {
  return isBuffered(response)
    ? new Response(response.body, { status: response.status, headers: response.headers })
    : response;
}

/** The slug of a 503. */
export function unavailabilityIn(response: AnyResponse): string | undefined {
  return response.status === 503 && isBuffered(response) && response.body !== null
    ? problemIn(response.body)?.type
    : undefined;
}

export function headerOf(response: AnyResponse, name: string): string | null {
  return isBuffered(response) ? (response.headers[name] ?? null) : response.headers.get(name);
}

export function withHeader(response: AnyResponse, name: string, value: string): AnyResponse {
  if (isBuffered(response))
    return { status: response.status, headers: { ...response.headers, [name]: value }, body: response.body };
  response.headers.set(name, value);
  return response;
}

/** Reads the response to its end. */
export async function bufferResponse(response: AnyResponse): Promise<BufferedResponse> {
  if (isBuffered(response)) return response;
  const body = response.body === null ? null : new Uint8Array(await response.arrayBuffer());
  return { status: response.status, headers: Object.fromEntries(response.headers), body };
}

/** A buffered response is sent at once, so that it counts in the account before the next one is checked. */
export async function sendResponse(channel: Channel, response: AnyResponse): Promise<void> {
  if (isStream(response)) {
    channel.send({ head: { status: response.status, headers: Object.fromEntries(response.headers) } });
    return sendStream(channel, response.body);
  }
  const { status, headers, body } = isBuffered(response) ? response : await bufferResponse(response);
  const head = { status, headers };
  const bytes = typeof body === "string" ? utf8(body) : (body ?? EMPTY_BYTES);
  if (bytes.length <= UNREAD_BYTES_MAX) return channel.send({ head, bytes, isLast: true });
  // Too long for one message.
  channel.send({ head });
  for (let at = 0; at < bytes.length; at += REPORT_BYTES) {
    await channel.room();
    channel.send({ bytes: bytes.subarray(at, at + REPORT_BYTES), isLast: at + REPORT_BYTES >= bytes.length });
  }
}

/** The response that this message begins. Throws LinkError if it begins none: the holder may still have executed the request. */
export function decodeResponse(channel: Channel, first: Message): AnyResponse {
  const { status, headers, body } = replyOn(channel, first);
  if (!(body instanceof Uint8Array)) return new Response(body, { status, headers });
  return { status, headers, body: WITHOUT_BODY.has(status) ? null : body };
}

/** Aborts a streamed response as soon as `onEnd` calls back. */
export function untilEnd(response: Response & { readonly body: ReadableStream<Uint8Array> }, onEnd: OnEnd): Response {
  return new Response(streamUntilEnd(response.body, onEnd), response);
}

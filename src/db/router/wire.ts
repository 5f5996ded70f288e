import { z } from "zod";
import { fromBinaryString, toBinaryString } from "../../kernel/binary-string.ts";
import { EMPTY_BYTES, fromUtf8, utf8 } from "../../kernel/bytes.ts";
import { retryAgeMsIn } from "../../kernel/prefer-header.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Channel, Message } from "../../runtime/transport/channels.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { callerFrom, grantsText } from "../../security/auth/principal.ts";
import { boundFrom, boundParameters } from "../consistency/bound-parameters.ts";
import { type Context, TIMEOUT_MS_MAX } from "../context.ts";
import type { DatabaseDeps } from "../deps.ts";
import { PROBLEM_TYPE, type Problem } from "../problems.ts";
import { JSON_TYPE } from "../values/values.ts";

// The wire format of operations between nodes. Nodes of 0.2.0 send each other requests in the shape of HTTP, so the format keeps that
// shape. Only codecs depend on it.

/** The kind of the channels that carry operations, and clients' requests that are forwarded unchanged to a holder. */
export const KIND = "http";

export const requestHead = z.object({
  /** The name of an operation, or a route such as `get /v1/kv/{bucket}`. */
  route: z.string(),
  named: z.string(),
  method: z.string(),
  path: z.string(),
  search: z.string(),
  headers: z.record(z.string(), z.string()),
  /** The holder repeats it in a header. */
  id: z.string().regex(/^[\t -~\x80-\xff]*$/),
  from: z.string(),
  caller: z.string(),
  grants: z.string().nullable(),
});
export type RequestHead = z.infer<typeof requestHead>;

/** Only what HTTP allows: the calling node may pass these headers to its client unchanged. */
const replyHead = z.object({
  status: z.int().min(200).max(599),
  headers: z.record(z.string().regex(/^[\w!#$%&'*+.^`|~-]+$/), z.string().regex(/^[\t -~\x80-\xff]*$/)),
});
export const WITHOUT_BODY: ReadonlySet<number> = new Set([204, 205, 304]);

/** An operation's input on the wire. The router adds the fields of the context. */
export interface WireRequest extends Partial<Pick<RequestHead, "method" | "path" | "named" | "headers">> {
  /** Those that are undefined are left out. */
  readonly parameters?: Readonly<Record<string, string | undefined>>;
  readonly body?: Uint8Array | string;
}

export interface ReceivedRequest extends Pick<RequestHead, "method" | "path" | "named" | "headers"> {
  readonly parameters: URLSearchParams;
  readonly body: Uint8Array;
}

export interface WireReply<Body = Uint8Array | string | ReadableStream<Uint8Array>> {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Body;
}

export type ReceivedReply = WireReply<Uint8Array | ReadableStream<Uint8Array>>;

/** The calling node uses `request` and `output`; the holder uses `input` and `reply`. Decoders throw InputError. */
export interface Codec<I, O> {
  request(input: I): WireRequest;
  input(request: ReceivedRequest): I;
  reply(output: O, holder: Pick<DatabaseDeps, "replica" | "env">, context: Context): WireReply;
  output(reply: ReceivedReply): O;
}

/** Converts a value to JSON and back. */
export interface JsonForm<T> {
  encode(value: T): unknown;
  decode(json: unknown): T;
}

/** The form of values that are JSON already. */
export function asIs<T>(schema: z.ZodType<T>): JsonForm<T> {
  return { encode: (value) => value, decode: (json) => parseBody(schema, json) };
}

/** Sends input and output as JSON bodies. */
export function jsonCodec<I, O>(input: JsonForm<I>, output: JsonForm<O>): Codec<I, O> {
  return {
    request: (value) => ({ body: JSON.stringify(input.encode(value)) }),
    input: ({ body }) => input.decode(jsonIn(body)),
    reply: (value) => ({
      status: 200,
      headers: { "content-type": JSON_TYPE },
      body: JSON.stringify(output.encode(value)),
    }),
    output: ({ body }) => output.decode(jsonIn(body)),
  };
}

export function jsonIn(body: ReceivedReply["body"]): unknown {
  if (!(body instanceof Uint8Array)) throw new LinkError("the holder's answer is malformed");
  return JSON.parse(fromUtf8(body));
}

export function bytesOf(body: Uint8Array | string = EMPTY_BYTES): Uint8Array {
  return typeof body === "string" ? utf8(body) : body;
}

/** Encodes a request and its context. `received` is the inverse. */
export function headOf(op: { name: string; isRead: boolean }, context: Context, request: WireRequest): RequestHead {
  const { caller, requestId, from, session, idempotencyKey, reason, readLevel, writeLevel, timeoutMs } = context;
  const { method = op.isRead ? "GET" : "POST", path = `/${op.name}`, named = "" } = request;
  const options = { r: readLevel, w: writeLevel, timeoutMs: timeoutMs?.toString(), ...boundParameters(context.bound) };
  const parameters = { ...options, ...request.parameters };
  const search = defined(parameters).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
  const headers = {
    "starling-session": session,
    "starling-default-level": context.keepsDefaultLevel ? "kept" : undefined,
    "starling-needs-session": context.needsSession ? "true" : undefined,
    "idempotency-key": idempotencyKey,
    "starling-retry": context.retryAgeMs === undefined ? undefined : `retry-age-ms=${context.retryAgeMs}`,
    // A header has one character for each byte.
    "starling-reason": reason && toBinaryString(utf8(reason)),
    ...request.headers,
  };
  return {
    route: op.name,
    named,
    method,
    path,
    search: search.join("&"),
    headers: Object.fromEntries(defined(headers)),
    id: requestId,
    from,
    caller: caller.name,
    grants: grantsText(caller),
  };
}

function defined(members: Readonly<Record<string, string | undefined>>): [string, string][] {
  return Object.entries(members).filter((member): member is [string, string] => member[1] !== undefined);
}

/** The calling node has admitted the client and validated its options, so only the client's rights limit the operation. */
export function received(head: RequestHead, bytes: Uint8Array = EMPTY_BYTES): [Context, ReceivedRequest] {
  const { method, path, named, headers } = head;
  const parameters = new URLSearchParams(head.search);
  const reason = headers["starling-reason"];
  const context: Context = {
    caller: callerFrom(head.caller, head.grants),
    requestId: head.id,
    from: head.from,
    session: headers["starling-session"],
    readLevel: parameters.get("r") ?? undefined,
    writeLevel: parameters.get("w") ?? undefined,
    keepsDefaultLevel: headers["starling-default-level"] !== undefined,
    needsSession: headers["starling-needs-session"] !== undefined,
    bound: boundFrom(parameters),
    timeoutMs: timeoutIn(parameters.get("timeoutMs")),
    idempotencyKey: headers["idempotency-key"],
    retryAgeMs: retryAgeMsIn(headers["starling-retry"]),
    reason: reason && fromUtf8(fromBinaryString(reason)),
  };
  // A copy: a value stays in memory with its row, and the rest of the frame must not stay with it.
  return [context, { method, path, named, headers, parameters, body: new Uint8Array(bytes) }];
}

function timeoutIn(text: string | null): number | undefined {
  if (text === null) return undefined;
  if (/^\d{1,15}$/.test(text) && Number(text) <= TIMEOUT_MS_MAX) return Number(text);
  throw new ProblemError("bad-parameter", `timeoutMs must be an integer from 0 to ${TIMEOUT_MS_MAX}`);
}

export async function sendReply(channel: Channel, { status, headers, body }: WireReply): Promise<void> {
  const head = { status, headers };
  if (typeof body === "string" || body instanceof Uint8Array)
    return void channel.send({ head, bytes: bytesOf(body), isLast: true });
  channel.send({ head });
  await sendStream(channel, body);
}

/** The reply that starts with this message. Throws LinkError if the message is malformed; the holder may still have run the request. */
export function replyOn(channel: Channel, { head, bytes = EMPTY_BYTES, isLast }: Message): ReceivedReply {
  const { data } = replyHead.safeParse(head);
  if (!data || (!isLast && WITHOUT_BODY.has(data.status))) {
    channel.close("the answer is malformed");
    throw new LinkError("the holder's answer is malformed");
  }
  return { ...data, body: isLast ? bytes : streamOf(channel, () => channel.close("the reader has left")) };
}

export function problemReply(problem: Problem, headers: Readonly<Record<string, string>>): WireReply {
  return {
    status: problem.status,
    headers: { "content-type": PROBLEM_TYPE, ...headers },
    body: JSON.stringify(problem),
  };
}

const problemSchema = z.looseObject({ type: z.string(), detail: z.string() });

/** The holder's refusal, as if it were this node's. */
export function errorIn({ status, body }: ReceivedReply): ProblemError {
  const { type, detail, title: _, status: __, instance: ___, ...members } = parseBody(problemSchema, jsonIn(body));
  return new ProblemError(type, detail, { status, members });
}

/** Sends a body as fast as the other side reads it. If the body breaks off, the channel is closed. Never rejects.
 *  @param onBreak is called if the body breaks off while the channel is open */
export async function sendStream(
  channel: Channel,
  body: ReadableStream<Uint8Array>,
  onBreak: (cause: unknown) => void = () => {},
): Promise<void> {
  const reader = body.getReader();
  const cancel = (): void => void reader.cancel().catch(() => {}); // the stream had ended by itself
  channel.onEnd = cancel;
  try {
    for (;;) {
      await channel.room();
      const { done, value } = await reader.read();
      channel.send({ bytes: value, isLast: done });
      if (done) return;
    }
  } catch (error) {
    if (!channel.isEnded) onBreak(error);
    cancel();
    channel.close(error instanceof Error ? error.message : "the body broke off");
  }
}

export function streamOf(channel: Channel, cancel: () => void): ReadableStream<Uint8Array> {
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        for (;;) {
          const { bytes = EMPTY_BYTES, isLast } = await channel.next();
          if (bytes.length > 0) controller.enqueue(bytes);
          if (isLast) controller.close();
          if (isLast || bytes.length > 0) return;
        }
      },
      cancel,
    },
    { highWaterMark: 0 },
  );
}

/** Wraps a stream so that it fails as soon as `onEnd` calls back. */
export function untilEnd(stream: ReadableStream<Uint8Array>, onEnd: OnEnd): ReadableStream<Uint8Array> {
  const reader = stream.getReader();
  let stop: (() => void) | null = null;
  let isAborted = false;
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        stop ??= onEnd(() => {
          isAborted = true;
          void reader.cancel().catch(() => {}); // the stream had ended by itself
        });
        const { done, value } = await reader.read().catch((error: unknown) => {
          stop?.();
          throw error;
        });
        if (!done) return controller.enqueue(value);
        stop();
        if (isAborted) throw new LinkError("the node no longer holds this shard");
        controller.close();
      },
      cancel(reason) {
        stop?.();
        return reader.cancel(reason);
      },
    },
    { highWaterMark: 0 },
  );
}

export type OnEnd = (listener: () => void) => () => void;

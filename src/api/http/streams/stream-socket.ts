import { z } from "@hono/zod-openapi";
import { CLOSE, check, type Page, parseJson, sendBounded } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { EMPTY_BYTES, utf8 } from "../../../kernel/bytes.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { Signal } from "../../../runtime/async/signal.ts";
import type { HeaderView, MessageSocket, Timer } from "../../../runtime/env/env.ts";
import { type HttpRequest, openBufferedCall } from "../../listener/request.ts";
import { type Api, problemAnswer, toResponse } from "../handler/api.ts";

// Carries many streams over one WebSocket. Without TLS a browser opens at most six connections to a node for all its tabs
// together, and each stream would use one; WebSockets don't count among them.
//
// The client sends JSON. `{id, method, path, headers, body}` requests a stream under a number that the client chooses. `{id,
// read: 65536}` says how many more bytes of the stream were read, and `{id, end: true}` ends it. Each message from the node
// begins with a line of JSON: `{id, status, headers}`, then `{id}` with a piece of the body after that line, and at last `{id,
// end: true}`.

export const STREAM_SOCKET = "/v1/streams";

/** The requests that a client can make here: those whose response is a stream. */
const STREAMS = ["GET /v1/changes", "POST /v1/query"];
/** Streams on one socket. A higher limit lets a page watch more at once, but each stream costs the node as much as a connection. */
export const STREAMS_MAX = 100;
/** Bytes per stream that may be sent but unread. A larger window is faster over long distances, but slow readers cost more memory. */
const UNREAD_BYTES_MAX = 2 ** 18;
/** The longest piece of a stream. Other streams can send between two pieces. */
const PIECE_BYTES = 2 ** 15;
/** No stream sends while this much waits in the socket. The streams then keep their pages, as if each had a connection. */
const QUEUED_BYTES_MAX = 2 ** 16;
/** A socket doesn't report when its queue shrinks, so it is checked at this interval while it has one. */
const QUEUE_CHECK_MS = 20;
/** The longest message: the longest query, with each character escaped. */
export const MESSAGE_BYTES_MAX: number = 2 ** 21;
/** A socket without streams is closed after this time, like an idle connection. */
const IDLE_MS = 65_000;

/** The headers that the page itself may set. All others are taken from the browser's request for the WebSocket. */
const PAGE_HEADERS = new Set([
  "accept",
  "authorization",
  "content-type",
  "last-event-id",
  "prefer",
  "starling-session",
]);

const messageSchema = z.strictObject({
  id: z.int().min(0),
  method: z.string().exactOptional(),
  path: z.string().startsWith("/").exactOptional(),
  headers: z.record(z.string(), z.string()).exactOptional(),
  body: z.string().exactOptional(),
  read: z.int().min(1).exactOptional(),
  end: z.literal(true).exactOptional(),
});

type Message = z.infer<typeof messageSchema>;
type RequestHandler = (call: HttpRequest) => Promise<Response>;

/** @param answer calls the routes, so that a stream has the same rights, limits and tokens as on a connection of its own */
export function makeStreamSockets(api: Api, answer: RequestHandler) {
  return (call: HttpRequest) =>
    (socket: MessageSocket): void => {
      const multiplexer = new StreamMultiplexer(api, call, socket, answer);
      socket.open({ onMessage: (message) => multiplexer.take(message), onClose: () => multiplexer.end() });
    };
}

class StreamMultiplexer {
  readonly #api: Api;
  readonly #call: HttpRequest;
  readonly #socket: MessageSocket;
  readonly #handleRequest: RequestHandler;
  readonly #streams = new Map<number, MultiplexedStream>();
  #idle: Timer | null = null;
  /** Counts what waits in the socket. */
  readonly #queue: Page;
  #queueCheck: Timer | null = null;
  #queuedBytes = 0;
  #isEnded = false;
  /** Notified when a stream may be able to send. */
  readonly #changed = new Signal();

  constructor(api: Api, call: HttpRequest, socket: MessageSocket, answer: RequestHandler) {
    this.#api = api;
    this.#call = call;
    this.#socket = socket;
    this.#handleRequest = answer;
    this.#queue = api.streamMemory.page();
    this.#startIdleTimer();
  }

  take(bytes: Uint8Array): void {
    if (bytes.length > MESSAGE_BYTES_MAX) {
      this.#socket.close(CLOSE.tooLarge, `a message has at most ${MESSAGE_BYTES_MAX} bytes`);
      return;
    }
    try {
      this.#handle(check(messageSchema, parseJson(bytes), "bad-message"));
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      this.#socket.close(CLOSE.protocolError, error.message);
    }
  }

  end(): void {
    this.#isEnded = true;
    this.#idle?.cancel();
    this.#queueCheck?.cancel();
    this.#queue.close();
    for (const stream of this.#streams.values()) stream.end();
  }

  #handle(message: Message): void {
    const { id, path, read, end } = message;
    const stream = this.#streams.get(id);
    if (path === undefined) {
      if (end) stream?.end();
      else if (read !== undefined) stream?.taken(read);
      else throw new InputError("bad-message", "a message has a path, or read, or end");
      return;
    }
    if (stream) throw new InputError("bad-message", `${id} is the number of a stream that is open`);
    void this.#carry({ ...message, path });
  }

  async #carry(message: Message & { readonly path: string }): Promise<void> {
    const { id } = message;
    const response = this.#dispatch(message);
    const stream = new MultiplexedStream(this.#changed, () => this.#socket.queuedBytes < QUEUED_BYTES_MAX);
    this.#streams.set(id, stream);
    this.#idle?.cancel();
    const { status, headers, body } = await response;
    this.#send({ id, status, headers: [...headers] });
    if (body) await stream.carry(body.getReader(), (piece) => this.#send({ id }, piece));
    this.#streams.delete(id);
    this.#send({ id, end: true });
    if (this.#streams.size === 0) this.#startIdleTimer();
  }

  async #dispatch({
    id,
    method = "GET",
    path,
    headers = {},
    body,
  }: Message & { readonly path: string }): Promise<Response> {
    const pageHeaders = new Map(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]));
    const { headers: sent, authority: host } = this.#call;
    // A browser decompresses the bodies of its own requests, but not a body that arrives through a socket.
    const get = (name: string): string | null =>
      name === "accept-encoding"
        ? null
        : ((PAGE_HEADERS.has(name) ? pageHeaders.get(name) : undefined) ?? sent.get(name));
    const view: HeaderView = { get, has: (name) => get(name) !== null };
    const request = { method, target: path, headers: view, body: body === undefined ? EMPTY_BYTES : utf8(body) };
    const call = openBufferedCall(request, `${this.#call.id}-${id}`, { ...this.#call, host });
    const refusal = this.#refusalOf(call);
    return refusal ? toResponse(problemAnswer(this.#api, call, refusal)) : this.#handleRequest(call);
  }

  #refusalOf({ method, path }: HttpRequest): ProblemError | null {
    if (!STREAMS.includes(`${method} ${path}`))
      return new ProblemError("not-found", `${STREAM_SOCKET} carries ${STREAMS.join(" and ")}`);
    if (this.#streams.size < STREAMS_MAX) return null;
    return new ProblemError("too-many-streams", `one socket carries at most ${STREAMS_MAX} streams: open another`);
  }

  #send(head: object, piece: Uint8Array = EMPTY_BYTES): void {
    const line = utf8(`${JSON.stringify(head)}\n`);
    const message = new Uint8Array(line.length + piece.length);
    message.set(line);
    message.set(piece, line.length);
    sendBounded(this.#socket, message);
    this.#countQueue();
  }

  #countQueue(): void {
    const { queuedBytes } = this.#socket;
    if (queuedBytes !== this.#queuedBytes) this.#queue.holdBytes(queuedBytes);
    this.#queuedBytes = queuedBytes;
    if (queuedBytes === 0 || this.#isEnded) return;
    this.#queueCheck ??= this.#api.env.timers.after(QUEUE_CHECK_MS, () => {
      this.#queueCheck = null;
      this.#countQueue();
      if (this.#queuedBytes < QUEUED_BYTES_MAX) this.#changed.notify();
    });
  }

  #startIdleTimer(): void {
    this.#idle = this.#api.env.timers.after(IDLE_MS, () => this.#socket.close(CLOSE.normal, "nothing was asked"));
  }
}

/** One of the streams. It is read as fast as its client reads, like a stream with its own connection. */
class MultiplexedStream {
  #reader: ReadableStreamDefaultReader<Uint8Array> | null = null;
  #unreadBytes = 0;
  #isEnded = false;
  /** What is left of the chunk that is being sent. */
  #unsent: Uint8Array = EMPTY_BYTES;
  readonly #changed: Signal;
  readonly #socketHasRoom: () => boolean;

  constructor(changed: Signal, socketHasRoom: () => boolean) {
    this.#changed = changed;
    this.#socketHasRoom = socketHasRoom;
  }

  async carry(reader: ReadableStreamDefaultReader<Uint8Array>, send: (piece: Uint8Array) => void): Promise<void> {
    this.#reader = reader;
    if (this.#isEnded) return this.end();
    // A stream that fails just ends: the client retries, and then gets the reason.
    reader.closed.catch(() => this.end());
    while (!this.#isEnded)
      if (this.#unsent.length === 0) await this.#read(reader);
      else if (this.#unreadBytes >= UNREAD_BYTES_MAX || !this.#socketHasRoom()) await this.#changed.wait();
      else send(this.#takePiece());
  }

  async #read(reader: ReadableStreamDefaultReader<Uint8Array>): Promise<void> {
    const { value } = await reader.read().catch(() => ({ value: undefined }));
    if (value) this.#unsent = value;
    else this.#isEnded = true;
  }

  #takePiece(): Uint8Array {
    const piece = this.#unsent.subarray(0, PIECE_BYTES);
    this.#unsent = piece.length < this.#unsent.length ? this.#unsent.subarray(PIECE_BYTES) : EMPTY_BYTES;
    this.#unreadBytes += piece.length;
    return piece;
  }

  taken(bytes: number): void {
    this.#unreadBytes = Math.max(0, this.#unreadBytes - bytes);
    this.#changed.notify();
  }

  end(): void {
    this.#isEnded = true;
    void this.#reader?.cancel().catch(() => {}); // the stream had ended by itself
    this.#changed.notify();
  }
}

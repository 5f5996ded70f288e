import { writeSync } from "node:fs";
import { STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import { InternalError } from "../../../kernel/assert.ts";
import type { BufferedHandler, BufferedRequest, BufferedResponse, Connection, HttpLimits } from "../env.ts";
import { LARGE_BODY_BYTES } from "../responses.ts";
import { FastPathParser, type RequestLayout, requestAt } from "./llhttp.ts";
import { withSharedReadBuffer } from "./shared-read-buffer.ts";
import { RelayedSocket } from "./socket-thread/relayed-socket.ts";
import { countDirectWrite } from "./traffic.ts";
import type { UnsentResponses } from "./unsent-responses.ts";

// A fast path for small HTTP/1.1 requests and responses, which bypasses Node's server and streams, and their cost for each request.

/** What a FastPathConnection needs from its server. */
export interface FastPathParts {
  readonly handler: BufferedHandler;
  readonly limits: HttpLimits;
  /** How long a connection may be without requests. */
  readonly idleMs: () => number;
  /** How long a connection may stall while a response is being produced, or while the client isn't reading it. */
  readonly stalledMs: number;
  /** Collects tasks during one turn of the event loop and runs them at its end. */
  readonly answerLater: (task: () => void) => void;
  /** While this is true, the server is closing, and the responses in progress are the last. */
  readonly isClosing: () => boolean;
  /** Builds the response for a handler that failed. */
  readonly failed: (error: unknown) => BufferedResponse;
  readonly add: (socket: Socket) => ConnectionState;
  readonly by: (socket: Socket) => Connection;
  readonly unsent: UnsentResponses;
  /** Closes a connection whose first request didn't arrive in time, with a response that says why. */
  readonly refuseSlow: (socket: Socket) => void;
  /** Hands the connection to Node's server permanently. */
  readonly handOver: (socket: Socket) => void;
}

/** The server's state for a connection: the number of responses in progress. */
export interface ConnectionState {
  pendingResponses: number;
}

const parser = new FastPathParser();

/** Serves a connection as long as each request arrives in one read, is not pipelined, and is accepted by the BufferedHandler. The first
 *  other request, and all after it, go to Node's server, which implements all of HTTP. */
export class FastPathConnection {
  readonly #socket: Socket;
  readonly #state: ConnectionState;
  readonly #parts: FastPathParts;
  /** The client has shut its sending side. */
  #isHalfClosed = false;
  /** Bytes that arrived while a response was still in progress. */
  #pipelined: Buffer | null = null;
  #isHandedOver = false;
  #hasResponded = false;

  /** Takes a connection. Returns false if this class can't handle it. */
  static take(accepted: Socket, parts: FastPathParts): boolean {
    let connection: FastPathConnection;
    const read = (chunk: Buffer, layout?: RequestLayout | null): boolean => connection.#read(chunk, layout);
    if (accepted instanceof RelayedSocket) accepted.readWith(read);
    const socket = accepted instanceof RelayedSocket ? accepted : withSharedReadBuffer(accepted, read);
    if (socket) connection = new FastPathConnection(socket, parts);
    return socket !== null;
  }

  private constructor(socket: Socket, parts: FastPathParts) {
    this.#socket = socket;
    this.#state = parts.add(socket);
    this.#parts = parts;
    socket.setTimeout(parts.limits.requestTimeoutMs);
    socket.on("end", this.#onEnd).on("timeout", this.#onTimeout).on("error", ignore);
  }

  /** Returns false to pause reading. @param layout the socket thread's parse result, if the chunk came from that thread */
  #read(chunk: Buffer, layout?: RequestLayout | null): boolean {
    // After the handover, Node's server usually reads from the socket directly, but not always.
    if (this.#isHandedOver) return this.#socket.push(chunk);
    if (this.#state.pendingResponses > 0) {
      this.#pipelined = chunk;
      return false;
    }
    const request =
      layout === undefined ? parser.read(chunk, this.#parts.limits.headerBytes) : layout && requestAt(chunk, layout);
    if (request) {
      this.#state.pendingResponses = 1;
      this.#parts.answerLater(() => this.#respond(request, chunk));
    } else this.#handOver(chunk);
    return true;
  }

  readonly #onEnd = (): void => {
    this.#isHalfClosed = true;
    if (this.#state.pendingResponses === 0) this.#socket.end();
  };

  /** No bytes have moved. Node's sockets don't time out on a reader that is merely slow. */
  readonly #onTimeout = (): void => {
    const socket = this.#socket;
    const { stalledMs, refuseSlow } = this.#parts;
    if (this.#state.pendingResponses > 0 && socket.timeout !== stalledMs) socket.setTimeout(stalledMs);
    else if (!this.#hasResponded && socket.bytesWritten === 0) {
      this.#state.pendingResponses = 1; // so that a request that arrives now is not started
      refuseSlow(socket);
    } else socket.destroy();
  };

  #respond(request: BufferedRequest, chunk: Buffer): void {
    const { handler, by } = this.#parts;
    const response = handler(request, by(this.#socket));
    if (response) response.then(this.#onResponse, this.#onFailure);
    else {
      this.#state.pendingResponses = 0;
      this.#handOver(chunk);
    }
  }

  readonly #onResponse = (response: BufferedResponse): void => {
    try {
      this.#send(response);
    } catch (error) {
      this.#onFailure(error);
    }
  };

  readonly #onFailure = (error: unknown): void => this.#send(this.#parts.failed(error));

  #send(response: BufferedResponse): void {
    const socket = this.#socket;
    const { isClosing } = this.#parts;
    const idleMs = this.#parts.idleMs();
    if (socket.destroyed) return; // the client is gone, but its write stays committed
    if (socket.timeout !== idleMs) socket.setTimeout(idleMs);
    // A pipelined request was sent before the client could know about the shutdown, so it is still served.
    const isLast = this.#isHalfClosed || response.headers.connection === "close" || (isClosing() && !this.#pipelined);
    const hasRoom = write(socket, headOf(response, isLast ? "close" : idleMs), response.body);
    this.#hasResponded = true;
    if (!hasRoom && socket.writableLength >= LARGE_BODY_BYTES) this.#countUnsent(response.body);
    if (isLast) socket.destroySoon();
    else if (hasRoom) this.#onSent();
    else socket.once("drain", this.#onSent);
  }

  #countUnsent(body: BufferedResponse["body"]): void {
    const socket = this.#socket;
    const held = body instanceof Uint8Array ? body : socket.writableLength;
    const release = this.#parts.unsent.add(held, () => socket.destroy());
    const onSent = (): void => {
      socket.off("drain", onSent).off("close", onSent);
      release();
    };
    socket.on("drain", onSent).on("close", onSent);
  }

  /** Called when the response has been sent. A client that doesn't read its responses gets no further ones. */
  readonly #onSent = (): void => {
    this.#state.pendingResponses = 0;
    if (this.#pipelined) this.#handOver();
    else if (this.#isHalfClosed || this.#parts.isClosing()) this.#socket.destroySoon();
  };

  /** Hands the connection to Node's server. @param unread the bytes that the server reads first, before any pipelined bytes */
  #handOver(unread?: Buffer): void {
    const socket = this.#socket;
    // Pause first: only `resume` delivers all the bytes that are put back.
    socket.off("end", this.#onEnd).off("timeout", this.#onTimeout).off("error", ignore).pause();
    if (this.#pipelined) socket.unshift(this.#pipelined);
    if (unread) socket.unshift(unread);
    this.#isHandedOver = true;
    this.#parts.handOver(socket);
    socket.resume();
  }
}

/** Socket errors need no handling, because `close` follows. */
function ignore(): void {}

/** The Date header, cached for up to a second. */
let dateLine = "";

function dateNow(): string {
  if (dateLine === "") {
    dateLine = `date: ${new Date().toUTCString()}\r\n`;
    setTimeout(
      () => {
        dateLine = "";
      },
      1_000 - (Date.now() % 1_000),
    ).unref();
  }
  return dateLine;
}

/** The header lines of the last response, in order. Most lines of the next response are the same, and need no second check. */
const lastLines: { name: string; value: string; line: string }[] = [];

function lineOf(index: number, name: string, value: string): string {
  const last = lastLines[index];
  if (last?.name === name && last.value === value) return last.line;
  // No `assert` here: a closure that captures `name` makes V8 look up each header on its slow path.
  if (/[^\t -~]/.test(value)) throw new InternalError(`the header ${name} is one line of ASCII`);
  const line = `${name}: ${value}\r\n`;
  lastLines[index] = { name, value, line };
  return line;
}

/** The status, Date and Connection lines of the last response, and the inputs that they were built from. */
let lastPreamble = { status: 0, date: "", connection: null as KeepAlive, text: "" };

/** How long the connection stays open without requests, in ms; "close" if it ends; null if the response sets its own header. */
type KeepAlive = number | "close" | null;

function preambleOf(status: number, connection: KeepAlive): string {
  const date = dateNow();
  if (lastPreamble.status === status && lastPreamble.date === date && lastPreamble.connection === connection)
    return lastPreamble.text;
  const lines = [`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n`, date];
  if (connection === "close") lines.push("connection: close\r\n");
  else if (connection !== null) lines.push(`connection: keep-alive\r\nkeep-alive: timeout=${connection / 1_000}\r\n`);
  lastPreamble = { status, date, connection, text: lines.join("") };
  return lastPreamble.text;
}

/** The status line and headers. Throws if a header contains a line break, which would allow response splitting. */
function headOf({ status, headers, body }: BufferedResponse, connection: KeepAlive): string {
  let head = preambleOf(status, headers.connection === undefined ? connection : null);
  let index = 0;
  for (const name in headers) head += lineOf(index++, name, headers[name] as string);
  if (body !== null && headers["content-length"] === undefined)
    head += `content-length: ${Buffer.byteLength(body)}\r\n`;
  return `${head}\r\n`;
}

/** Returns false on backpressure: the client hasn't read the earlier bytes yet. */
function write(socket: Socket, head: string, body: BufferedResponse["body"]): boolean {
  if (body === null) return writeText(socket, head, "latin1");
  // One write for a text, two for bytes: a fifth of a small read's time.
  if (typeof body === "string") return writeText(socket, head + body, "utf8");
  socket.cork();
  socket.write(head, "latin1");
  const hasRoom = socket.write(body);
  socket.uncork();
  return hasRoom;
}

/** The internals of Node's socket that this file uses. */
interface SocketInternals {
  readonly encrypted?: boolean;
  readonly _handle?: { readonly fd?: number } | null;
  /** Restarts the socket's timeout, as each of the socket's own writes does. */
  _unrefTimer?(): void;
}

/** Longer texts often don't fit into the system's buffer, and would be encoded twice. */
const DIRECT_CHARS_MAX = 8_192;

/** Writes a short text straight to the socket's file descriptor, and everything else through its stream. For a small response, the
 *  stream's bookkeeping costs a twentieth of the whole request. `socket.bytesWritten` doesn't count direct writes.
 *  @returns false on backpressure */
export function writeText(socket: Socket, text: string, encoding: "latin1" | "utf8"): boolean {
  if (socket instanceof RelayedSocket) return socket.writeText(text, encoding);
  const internals = socket as SocketInternals;
  // Windows has no descriptors for sockets.
  const fd = internals._handle?.fd ?? -1;
  const isIdle = socket.writable && socket.writableLength === 0;
  if (fd < 0 || internals.encrypted || !internals._unrefTimer || !isIdle || text.length > DIRECT_CHARS_MAX)
    return socket.write(text, encoding);
  const sentBytes = tryWrite(fd, text, encoding);
  countDirectWrite(socket, sentBytes);
  if (sentBytes < Buffer.byteLength(text, encoding))
    return socket.write(Buffer.from(text, encoding).subarray(sentBytes));
  internals._unrefTimer();
  return true;
}

function tryWrite(fd: number, text: string, encoding: BufferEncoding): number {
  try {
    return writeSync(fd, text, null, encoding);
  } catch {
    // The buffer is full, or the client is gone. The stream will hit the same condition, and then wait or close.
    return 0;
  }
}

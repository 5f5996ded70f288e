import { writeSync } from "node:fs";
import { STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import { InternalError } from "../../../core/kernel/assert.ts";
import type { BufferedHandler, BufferedRequest, BufferedResponse, Connection, HttpLimits } from "../env.ts";
import { FastPathParser, type RequestLayout, requestAt } from "./llhttp.ts";
import { withSharedReadBuffer } from "./shared-read-buffer.ts";
import { RelayedSocket } from "./socket-thread/relayed-socket.ts";

// A fast path for small HTTP/1.1 requests and responses, which bypasses Node's server and streams, and their cost for each request.

/** What a FastPathConnection needs from its server. */
export interface WholeParts {
  readonly handler: BufferedHandler;
  readonly limits: HttpLimits;
  /** How long a connection may be without requests. */
  readonly idleMs: () => number;
  /** How long a connection may stand still while an answer is being made, or while the client doesn't read it. */
  readonly stalledMs: number;
  /** Collects tasks during one turn of the event loop and runs them at its end. */
  readonly answerLater: (task: () => void) => void;
  /** While this is true, the server is closing, and the answers on their way are the last. */
  readonly isClosing: () => boolean;
  /** Makes the answer for a handler that failed. */
  readonly failed: (error: unknown) => BufferedResponse;
  readonly add: (socket: Socket) => Answering;
  readonly by: (socket: Socket) => Connection;
  /** Ends a connection whose first request didn't come in time, and tells the client why. */
  readonly refuseSlow: (socket: Socket) => void;
  /** Gives the connection to Node's server for good. */
  readonly handOver: (socket: Socket) => void;
}

/** What a server knows of a connection: how many answers are on their way. */
export interface Answering {
  answers: number;
}

const reader = new FastPathParser();

/** Handles a connection as long as each request comes in one piece, after the answer to the one before, and is one for the BufferedHandler.
 *  The first other request, and all after it, go to Node's server, which knows the whole of HTTP. */
export class FastPathConnection {
  readonly #socket: Socket;
  readonly #state: Answering;
  readonly #parts: WholeParts;
  /** The client has shut its sending side. */
  #isLast = false;
  /** What came before its turn. */
  #early: Buffer | null = null;
  #hasLeft = false;
  #hasAnswered = false;

  /** Takes a connection. Returns false if this class can't handle it. */
  static take(accepted: Socket, parts: WholeParts): boolean {
    let connection: FastPathConnection;
    const read = (chunk: Buffer, layout?: RequestLayout | null): boolean => connection.#read(chunk, layout);
    if (accepted instanceof RelayedSocket) accepted.readWith(read);
    const socket = accepted instanceof RelayedSocket ? accepted : withSharedReadBuffer(accepted, read);
    if (socket) connection = new FastPathConnection(socket, parts);
    return socket !== null;
  }

  private constructor(socket: Socket, parts: WholeParts) {
    this.#socket = socket;
    this.#state = parts.add(socket);
    this.#parts = parts;
    socket.setTimeout(parts.limits.requestTimeoutMs);
    socket.on("end", this.#onEnd).on("timeout", this.#onTimeout).on("error", ignore);
  }

  /** False when no more should come for now. @param layout what the socket thread has found in the chunk, if it came from there */
  #read(chunk: Buffer, layout?: RequestLayout | null): boolean {
    // Node's server mostly reads for itself, but not always.
    if (this.#hasLeft) return this.#socket.push(chunk);
    if (this.#state.answers > 0) {
      this.#early = chunk;
      return false;
    }
    const request =
      layout === undefined ? reader.read(chunk, this.#parts.limits.headerBytes) : layout && requestAt(chunk, layout);
    if (request) {
      this.#state.answers = 1;
      this.#parts.answerLater(() => this.#answer(request, chunk));
    } else this.#leave(chunk);
    return true;
  }

  readonly #onEnd = (): void => {
    this.#isLast = true;
    if (this.#state.answers === 0) this.#socket.end();
  };

  /** Nothing has moved: Node's sockets don't count a reader as silent that is only slow. */
  readonly #onTimeout = (): void => {
    const socket = this.#socket;
    const { stalledMs, refuseSlow } = this.#parts;
    if (this.#state.answers > 0 && socket.timeout !== stalledMs) socket.setTimeout(stalledMs);
    else if (!this.#hasAnswered && socket.bytesWritten === 0) {
      this.#state.answers = 1; // so that what comes now is not begun
      refuseSlow(socket);
    } else socket.destroy();
  };

  #answer(request: BufferedRequest, chunk: Buffer): void {
    const { handler, by } = this.#parts;
    const answer = handler(request, by(this.#socket));
    if (answer) answer.then(this.#onAnswer, this.#onFailure);
    else {
      this.#state.answers = 0;
      this.#leave(chunk);
    }
  }

  readonly #onAnswer = (answer: BufferedResponse): void => {
    try {
      this.#send(answer);
    } catch (error) {
      this.#onFailure(error);
    }
  };

  readonly #onFailure = (error: unknown): void => this.#send(this.#parts.failed(error));

  #send(answer: BufferedResponse): void {
    const socket = this.#socket;
    const { isClosing } = this.#parts;
    const idleMs = this.#parts.idleMs();
    if (socket.destroyed) return; // the client is gone: its write stands all the same
    if (socket.timeout !== idleMs) socket.setTimeout(idleMs);
    // What came early was asked before anybody was told that this is the end.
    const isLast = this.#isLast || answer.headers.connection === "close" || (isClosing() && !this.#early);
    const hasRoom = write(socket, headOf(answer, isLast ? "close" : idleMs), answer.body);
    this.#hasAnswered = true;
    if (isLast) socket.destroySoon();
    else if (hasRoom) this.#goOn();
    else socket.once("drain", this.#goOn);
  }

  /** The answer is out; who doesn't read its answers gets no more of them. */
  readonly #goOn = (): void => {
    this.#state.answers = 0;
    if (this.#early) this.#leave();
    else if (this.#isLast || this.#parts.isClosing()) this.#socket.destroySoon();
  };

  /** @param unread what the next server begins with, before what came early */
  #leave(unread?: Buffer): void {
    const socket = this.#socket;
    // Paused first: only `resume` sends on all of what is put back.
    socket.off("end", this.#onEnd).off("timeout", this.#onTimeout).off("error", ignore).pause();
    if (this.#early) socket.unshift(this.#early);
    if (unread) socket.unshift(unread);
    this.#hasLeft = true;
    this.#parts.handOver(socket);
    socket.resume();
  }
}

/** `close` follows. */
function ignore(): void {}

/** Good for a second. */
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

/** The header lines of the last answer, in their order. Most lines of the next answer are the same, and need no second check. */
const lastLines: { name: string; value: string; line: string }[] = [];

function lineOf(place: number, name: string, value: string): string {
  const last = lastLines[place];
  if (last?.name === name && last.value === value) return last.line;
  // No `assert`: with a function that holds on to the name, V8 looks up each header as if it knew nothing of them.
  if (/[^\t -~]/.test(value)) throw new InternalError(`the header ${name} is one line of ASCII`);
  const line = `${name}: ${value}\r\n`;
  lastLines[place] = { name, value, line };
  return line;
}

/** The lines before the headers of the last answer, and what they were made from. */
let opening = { status: 0, date: "", connection: null as Kept, text: "" };

/** How long the connection stays open without requests, in ms; "close" if it ends; null if the answer's own header says so. */
type Kept = number | "close" | null;

function openingOf(status: number, connection: Kept): string {
  const date = dateNow();
  if (opening.status === status && opening.date === date && opening.connection === connection) return opening.text;
  const lines = [`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n`, date];
  if (connection === "close") lines.push("connection: close\r\n");
  else if (connection !== null) lines.push(`connection: keep-alive\r\nkeep-alive: timeout=${connection / 1_000}\r\n`);
  opening = { status, date, connection, text: lines.join("") };
  return opening.text;
}

/** The answer up to its body. Throws when a header holds a line break: it would begin another answer. */
function headOf({ status, headers, body }: BufferedResponse, connection: Kept): string {
  let head = openingOf(status, headers.connection === undefined ? connection : null);
  let place = 0;
  for (const name in headers) head += lineOf(place++, name, headers[name] as string);
  if (body !== null && headers["content-length"] === undefined)
    head += `content-length: ${Buffer.byteLength(body)}\r\n`;
  return `${head}\r\n`;
}

/** False when the client hasn't read what it was sent before. */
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

/** A socket as far as it is taken apart here. */
interface Plain {
  readonly encrypted?: boolean;
  readonly _handle?: { readonly fd?: number } | null;
  /** Starts the socket's time-out anew, as each of its own writes does. */
  _unrefTimer?(): void;
}

/** Longer texts often don't fit into the system's buffer, and would be encoded twice. */
const DIRECT_CHARS_MAX = 8_192;

/** Writes a short text straight to the socket's file descriptor, and everything else through its stream. For a small answer, the
 *  stream's bookkeeping costs a twentieth of the whole request. `socket.bytesWritten` doesn't count what went the direct way.
 *  @returns false when the client hasn't read what it was sent before */
export function writeText(socket: Socket, text: string, encoding: "latin1" | "utf8"): boolean {
  if (socket instanceof RelayedSocket) return socket.writeText(text, encoding);
  const plain = socket as Plain;
  // Windows has no descriptors for sockets.
  const fd = plain._handle?.fd ?? -1;
  const isIdle = socket.writable && socket.writableLength === 0;
  if (fd < 0 || plain.encrypted || !plain._unrefTimer || !isIdle || text.length > DIRECT_CHARS_MAX)
    return socket.write(text, encoding);
  const sentBytes = tryWrite(fd, text, encoding);
  if (sentBytes < Buffer.byteLength(text, encoding))
    return socket.write(Buffer.from(text, encoding).subarray(sentBytes));
  plain._unrefTimer();
  return true;
}

function tryWrite(fd: number, text: string, encoding: BufferEncoding): number {
  try {
    return writeSync(fd, text, null, encoding);
  } catch {
    // The buffer is full, or the client is gone. The stream finds the same, and waits or closes.
    return 0;
  }
}

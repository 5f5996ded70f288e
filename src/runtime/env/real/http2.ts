import type { IncomingMessage, ServerResponse } from "node:http";
import {
  constants,
  createServer,
  type Http2ServerRequest,
  type Http2ServerResponse,
  type Http2Session,
  type ServerHttp2Stream,
} from "node:http2";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import type { HttpLimits } from "../env.ts";
import type { Answering } from "./http-fast-path.ts";

// HTTP/2 for the Env's server, behind the same handlers as HTTP/1.1.

/** The protocols that TLS offers. With the first, browsers send all requests of a page over one connection; without it, they open six. */
export const PROTOCOLS = ["h2", "http/1.1"];

/** Requests under way in one connection. Browsers and proxies wait with more. */
const STREAMS_MAX = 100;
/** What a client may send before the node has read it, for each request: about what the system takes for a connection of HTTP/1.1.
 *  Less: uploads over long distances are slower than by that (1 MiB: by a third at 80 ms); more: who sends many at once fills more
 *  memory. */
const UPLOAD_BYTES = 4 * 2 ** 20;
/** The same for all requests of a connection. The library reads on at once, so this holds nothing in memory. */
const UPLOADS_BYTES = 16 * 2 ** 20;
/** Answers of a connection that wait for its client to take them: further requests begin when there are less. More: a client that reads
 *  slowly fills more memory; less: requests wait for the answers before them. */
const UNTAKEN_BYTES = 32 * 2 ** 20;
/** Where Node.js resets new requests. `Turns` lets them wait long before that. */
const RESET_AT_MB = 4_000;

/** How many times the limit of headers is read. Beyond that a request is reset, and its client can't be told why. */
const HEADERS_READ = 2;

/** True for a request of HTTP/2 whose headers are over the limit. The parser of HTTP/1.1 checks that by itself. */
export function isTooLarge({ httpVersionMajor, rawHeaders }: IncomingMessage, { headerBytes }: HttpLimits): boolean {
  return httpVersionMajor === 2 && rawHeaders.reduce((sum, { length }) => sum + length, 0) > headerBytes;
}

export interface Http2Parts {
  readonly limits: HttpLimits;
  /** How long a connection may be without requests. */
  readonly idleMs: () => number;
  /** How long an answer may stand still. */
  readonly stalledMs: number;
  readonly add: (socket: Socket) => Answering;
  readonly isClosing: () => boolean;
  readonly answer: (incoming: IncomingMessage, outgoing: ServerResponse) => void;
}

/** Serves connections whose clients chose HTTP/2. Their requests look like those of Node's HTTP/1.1 server. */
export function makeHttp2({ limits, idleMs, stalledMs, add, isClosing, answer }: Http2Parts): (socket: Socket) => void {
  const server = createServer({
    settings: {
      maxConcurrentStreams: STREAMS_MAX,
      maxHeaderListSize: HEADERS_READ * limits.headerBytes,
      initialWindowSize: UPLOAD_BYTES,
      enablePush: false,
    },
    maxSessionMemory: RESET_AT_MB,
  });
  const turns = new WeakMap<Http2Session, Turns>();
  server.on("request", (incoming: Http2ServerRequest, outgoing: Http2ServerResponse) => {
    watchBody(incoming, limits.requestTimeoutMs);
    const { stream } = incoming;
    // The library takes both kinds; its types know one.
    const begin = (): void => answer(incoming as unknown as IncomingMessage, outgoing as unknown as ServerResponse);
    const turn = stream.session && turns.get(stream.session);
    if (turn) turn.take(stream, begin);
    else begin();
  });
  // Node knows this expectation only in lower case, and AWS's SDK for Go writes `100-Continue`.
  server.on("checkExpectation", (incoming: Http2ServerRequest, outgoing: Http2ServerResponse) => {
    if (incoming.headers.expect?.toLowerCase() !== "100-continue") return void outgoing.writeHead(417).end();
    outgoing.writeContinue();
    server.emit("request", incoming, outgoing);
  });
  return (socket) => {
    const state = add(socket);
    server.once("session", (session) => {
      sockets.set(session, socket);
      turns.set(session, new Turns());
      session.setLocalWindowSize(UPLOADS_BYTES);
      session.setTimeout(idleMs(), () => (state.answers === 0 ? session.close() : session.destroy()));
      session.on("stream", (stream) => {
        state.answers += 1;
        session.setTimeout(stalledMs);
        stream.once("close", () => {
          state.answers -= 1;
          if (session.destroyed) return;
          if (isClosing()) session.close();
          else if (state.answers === 0) session.setTimeout(idleMs());
        });
      });
    });
    server.emit("connection", socket); // which begins the session at once
  };
}

/** Lets the requests of a connection wait while its client doesn't take the answers that are there. */
class Turns {
  readonly #begun = new Set<ServerHttp2Stream>();
  readonly #waiting = new Map<ServerHttp2Stream, () => void>();

  take(stream: ServerHttp2Stream, begin: () => void): void {
    this.#waiting.set(stream, begin);
    stream.on("drain", () => this.#next());
    stream.once("close", () => {
      this.#begun.delete(stream);
      this.#waiting.delete(stream);
      this.#next();
    });
    this.#next();
  }

  #next(): void {
    for (const [stream, begin] of this.#waiting) {
      if (this.#untakenBytes() >= UNTAKEN_BYTES) return;
      this.#waiting.delete(stream);
      this.#begun.add(stream);
      begin();
    }
  }

  #untakenBytes(): number {
    let bytes = 0;
    for (const { writableLength } of this.#begun) bytes += writableLength;
    return bytes;
  }
}

const sockets = new WeakMap<Http2Session, Socket>();

/** The socket on which a request came. Requests of HTTP/2 each name another object as their socket. */
export function socketOf({
  stream,
  socket,
}: {
  readonly stream?: Http2ServerRequest["stream"];
  readonly socket: Socket;
}): Socket {
  return (stream?.session && sockets.get(stream.session)) ?? socket;
}

/** Closes a connection of HTTP/2 after this answer, if the answer has the header `connection: close`. HTTP/2 has no such header, so it is
 *  removed. */
export async function closing(
  { session }: Http2ServerRequest["stream"],
  answer: Response | Promise<Response>,
): Promise<Response> {
  const response = await answer;
  if (response.headers.get("connection") === "close") session?.close();
  response.headers.delete("connection");
  return response;
}

export function isHttp2(socket: Socket): boolean {
  return (socket as Partial<TLSSocket>).alpnProtocol === PROTOCOLS[0];
}

/** Ends a request whose body stands still for that long, unless it is we who don't read. */
function watchBody(incoming: Http2ServerRequest, timeoutMs: number): void {
  const { stream } = incoming;
  stream.setTimeout(timeoutMs);
  stream.on("timeout", () => {
    const isOurs = stream.readableLength >= stream.readableHighWaterMark;
    // Not `incoming.complete`, which says what was read: nobody reads a GET.
    if (stream.state.remoteClose === 0 && !isOurs) stream.close(constants.NGHTTP2_CANCEL);
  });
}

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
import type { ConnectionState } from "./http-fast-path.ts";

// HTTP/2 for the Env's server, behind the same handlers as HTTP/1.1.

/** The protocols offered by ALPN. With HTTP/2, browsers send all requests of a page over one connection; without it, they open six. */
export const PROTOCOLS = ["h2", "http/1.1"];

/** The most concurrent requests on one connection. Browsers and proxies queue further requests. */
const STREAMS_MAX = 100;
/** The flow-control window of each request: about what the kernel buffers for an HTTP/1.1 connection. Smaller: long-distance uploads are
 *  slower than over HTTP/1.1 (with 1 MiB, by a third at 80 ms). Larger: a client with many concurrent uploads uses more memory. */
const UPLOAD_BYTES = 4 * 2 ** 20;
/** An upload that waits for memory fills its window, which the node's account doesn't count. So the window is smaller at a small node. */
const UPLOAD_SHARE = 1 / 256;
/** The flow-control window of a connection. The library reads on immediately, so this window holds nothing in memory. */
const UPLOADS_BYTES = 16 * 2 ** 20;
/** New requests of a connection wait while this many response bytes are unsent. Higher: a slow reader uses more memory. Lower: requests
 *  wait for earlier responses. */
const UNSENT_BYTES_MAX = 32 * 2 ** 20;
/** The session memory at which Node.js resets new requests. `RequestQueue` makes them wait long before that. */
const RESET_AT_MB = 4_000;

/** Headers are read up to this multiple of the limit. Beyond that, the request is reset without an explanation. */
const HEADERS_READ = 2;

/** True for a request of HTTP/2 whose headers are over the limit. The parser of HTTP/1.1 checks that by itself. */
export function isTooLarge({ httpVersionMajor, rawHeaders }: IncomingMessage, { headerBytes }: HttpLimits): boolean {
  return httpVersionMajor === 2 && rawHeaders.reduce((sum, { length }) => sum + length, 0) > headerBytes;
}

export interface Http2Parts {
  readonly accountBytes: number;
  readonly limits: HttpLimits;
  /** How long a connection may be without requests. */
  readonly idleMs: () => number;
  /** How long a response may stall. */
  readonly stalledMs: number;
  readonly add: (socket: Socket) => ConnectionState;
  readonly isClosing: () => boolean;
  /** For a request with a body. Returns false if it has refused the request. */
  readonly admit: (incoming: IncomingMessage, outgoing: ServerResponse) => boolean;
  readonly answer: (incoming: IncomingMessage, outgoing: ServerResponse) => void;
}

/** Serves connections whose clients chose HTTP/2. Their requests look like those of Node's HTTP/1.1 server. */
export function makeHttp2(parts: Http2Parts): (socket: Socket) => void {
  const { limits, accountBytes, idleMs, stalledMs, add, isClosing, admit, answer } = parts;
  const server = createServer({
    settings: {
      maxConcurrentStreams: STREAMS_MAX,
      maxHeaderListSize: HEADERS_READ * limits.headerBytes,
      initialWindowSize: Math.min(UPLOAD_BYTES, Math.floor(UPLOAD_SHARE * accountBytes)),
      enablePush: false,
    },
    maxSessionMemory: RESET_AT_MB,
  });
  const queues = new WeakMap<Http2Session, RequestQueue>();
  server.on("request", (incoming: Http2ServerRequest, outgoing: Http2ServerResponse) => {
    watchBody(incoming, limits.requestTimeoutMs);
    const { stream } = incoming;
    // The library accepts HTTP/2 objects too, but its types only name those of HTTP/1.1.
    const exchange = [incoming, outgoing] as unknown as [IncomingMessage, ServerResponse];
    if (!stream.endAfterHeaders && !admit(...exchange)) return;
    const begin = (): void => answer(...exchange);
    const queue = stream.session && queues.get(stream.session);
    if (queue) queue.take(stream, begin);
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
      queues.set(session, new RequestQueue());
      session.setLocalWindowSize(UPLOADS_BYTES);
      session.setTimeout(idleMs(), () => (state.pendingResponses === 0 ? session.close() : session.destroy()));
      session.on("stream", (stream) => {
        state.pendingResponses += 1;
        session.setTimeout(stalledMs);
        stream.once("close", () => {
          state.pendingResponses -= 1;
          if (session.destroyed) return;
          if (isClosing()) session.close();
          else if (state.pendingResponses === 0) session.setTimeout(idleMs());
        });
      });
    });
    server.emit("connection", socket); // which begins the session at once
  };
}

/** Delays the requests of a connection while its client isn't reading the pending responses. */
class RequestQueue {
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
      if (this.#unsentBytes() >= UNSENT_BYTES_MAX) return;
      this.#waiting.delete(stream);
      this.#begun.add(stream);
      begin();
    }
  }

  #unsentBytes(): number {
    let bytes = 0;
    for (const { writableLength } of this.#begun) bytes += writableLength;
    return bytes;
  }
}

const sockets = new WeakMap<Http2Session, Socket>();

/** The socket on which a request arrived. The `socket` property of an HTTP/2 request is a different object for each request. */
export function socketOf({
  stream,
  socket,
}: {
  readonly stream?: Http2ServerRequest["stream"];
  readonly socket: Socket;
}): Socket {
  return (stream?.session && sockets.get(stream.session)) ?? socket;
}

/** Closes an HTTP/2 connection after this response, if the response has the header `connection: close`. HTTP/2 has no such header, so
 *  the header is removed. */
export async function closing(
  { session }: Http2ServerRequest["stream"],
  pending: Response | Promise<Response>,
): Promise<Response> {
  const response = await pending;
  if (response.headers.get("connection") === "close") session?.close();
  response.headers.delete("connection");
  return response;
}

export function isHttp2(socket: Socket): boolean {
  return (socket as Partial<TLSSocket>).alpnProtocol === PROTOCOLS[0];
}

/** Ends a request whose body stalls for `timeoutMs`, unless our own backpressure holds it up. */
function watchBody(incoming: Http2ServerRequest, timeoutMs: number): void {
  const { stream } = incoming;
  stream.setTimeout(timeoutMs);
  stream.on("timeout", () => {
    const isBackpressured = stream.readableLength >= stream.readableHighWaterMark;
    // Not `incoming.complete`, which only turns true once the body was read, and no handler reads the body of a GET.
    if (stream.state.remoteClose === 0 && !isBackpressured) stream.close(constants.NGHTTP2_CANCEL);
  });
}

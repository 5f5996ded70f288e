import { once } from "node:events";
import {
  createServer,
  type IncomingMessage,
  type Server,
  type ServerOptions,
  type ServerResponse,
  STATUS_CODES,
} from "node:http";
import type { Http2ServerRequest } from "node:http2";
import { createServer as createSecureServer, Server as SecureServer } from "node:https";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import { promisify } from "node:util";
import { getRequestListener, RequestError } from "@hono/node-server";
import {
  type Address,
  type BufferedHandler,
  type BufferedResponse,
  type Connection,
  formatAddress,
  type HttpHandler,
  type HttpLimits,
  type Listener,
  type Log,
  type SocketHandler,
} from "../env.ts";
import { noteShortLived } from "./buffer-gc.ts";
import { type Answering, FastPathConnection, type WholeParts } from "./http-fast-path.ts";
import { closing, isHttp2, isTooLarge, makeHttp2, PROTOCOLS, socketOf } from "./http2.ts";
import { greetSecurely } from "./https.ts";
import { DOT_SEGMENT } from "./llhttp.ts";
import { bindError, localAddress, unmapped } from "./node-types.ts";
import { SocketThread } from "./socket-thread/socket-thread.ts";
import type { Certificates } from "./tls.ts";
import { takeSockets } from "./web-sockets.ts";

// The Env's HTTP server on Node: connection limits, timeouts, streamed bodies and graceful shutdown.

/** Shorter than a balancer's own (often 60 s), and it sends requests into closing connections; longer, and idle clients
 *  hold places in `limits.connections`. */
const IDLE_MS = 65_000;
/** A connection on which no byte moves for this long, in the middle of an answer, is dropped: its reader is gone or stuck.
 *  Streams of events must send something more often. */
const STALLED_MS = 300_000;
/** How long `close` lets answers in progress be finished. */
const CLOSE_GRACE_MS = 2_000;
/** How long a refused client may take to read why. */
const REFUSAL_LINGER_MS = 500;
/** Over the limit of connections one line of log per this long, not one per connection. */
const DROP_LOG_MS = 60_000;

export interface Handlers {
  readonly handler: HttpHandler;
  readonly whole: BufferedHandler | undefined;
  readonly sockets?: SocketHandler | undefined;
  /** If given, the server speaks HTTPS, and refuses plain HTTP unless the certificates allow it. */
  readonly certificates?: Certificates | undefined;
  /** If true, a thread has the sockets and TLS, and the server gets proxies of them. */
  readonly hasThread?: boolean | undefined;
}

export async function serveRealHttp(
  local: Address,
  { handler, whole, sockets, certificates, hasThread }: Handlers,
  limits: HttpLimits,
  log: Log,
): Promise<Listener> {
  const options = {
    ...optionsOf(limits),
    ...(certificates && { ALPNProtocols: PROTOCOLS, ...certificates.forClients }),
  };
  const server = setLimits(certificates && !hasThread ? createSecureServer(options) : createServer(options), limits);
  const connections = new Connections();
  const answerLater = makeGatherer();
  const failed = (error: unknown): BufferedResponse => problemOf(error, log);
  const by = (socket: Socket): Connection => connectionOf(socket, certificates);
  // The first listener replaces the global Request and Response, so only the real Env may load this.
  const answerTo = (request: Request, incoming: IncomingMessage | Http2ServerRequest): Response | Promise<Response> => {
    const parts = limits.takesParts && !("stream" in incoming) ? partsOf(incoming) : undefined;
    const answer = handler(request, bodyOf(incoming), by(socketOf(incoming)), incoming.url, parts);
    return "stream" in incoming ? closing(incoming.stream, answer) : answer;
  };
  const listenerOf = (hostname?: string): ReturnType<typeof getRequestListener> =>
    getRequestListener((request, { incoming }) => answerTo(request, incoming), {
      errorHandler: (error) => toResponse(problemOf(error, log)),
      ...(hostname !== undefined && { hostname }),
    });
  const listener = listenerOf();
  // HTTP/1.0 knows no Host, and balancers ask in it whether a node is well.
  const oldListener = listenerOf("localhost");
  const answerRequest = (incoming: IncomingMessage, outgoing: ServerResponse): void => {
    // What is left of such a path when a URL parser has been over it is another one.
    if (!limits.takesAnyPath && DOT_SEGMENT.test(incoming.url?.split("?", 1)[0] ?? "")) answer(outgoing, DOTS_IN_PATH);
    else if (isTooLarge(incoming, limits)) answer(outgoing, HEADERS_TOO_LARGE);
    else void (incoming.httpVersion === "1.0" ? oldListener : listener)(incoming, outgoing);
  };
  server.on("request", (incoming: IncomingMessage, outgoing: ServerResponse) => {
    connections.begin(incoming.socket, outgoing);
    answerLater(() => {
      if (incoming.complete) takeBody(incoming);
      else watchBody(incoming, limits.requestTimeoutMs);
      answerRequest(incoming, outgoing);
    });
  });
  const closeSockets =
    sockets && takeSockets(server, (request, socket) => sockets(request, by(socket)), limits, failed);
  if (limits.takesParts) continueLate(server);
  server.on("clientError", refuse);
  const takeHttp2 = makeHttp2({
    limits,
    idleMs: () => idleMsOf(limits),
    stalledMs: STALLED_MS,
    add: (socket) => connections.add(socket),
    isClosing: () => connections.isClosing,
    answer: answerRequest,
  });
  takeConnections(server, connections, takeHttp2, whole && { handler: whole, limits, answerLater, failed, by });
  const listen = hasThread ? listenInThread : listenHere;
  const port = await listen({ local, server, options, connections, limits, certificates, log });
  const close = (): Promise<void> => {
    closeSockets?.();
    return connections.close(port);
  };
  return { local: port.local, connections: port.connections, close };
}

interface PortParts {
  readonly local: Address;
  readonly server: Server;
  /** Those with which the server was made. */
  readonly options: ServerOptions;
  readonly connections: Connections;
  readonly limits: HttpLimits;
  readonly certificates: Certificates | undefined;
  readonly log: Log;
}

/** A bound port that brings a server its connections. */
interface Port {
  readonly local: Address;
  readonly connections: () => Promise<number>;
  /** Stops accepting. Resolves when the last connection has ended. */
  close(): Promise<unknown>;
  /** Ends the connections that the server doesn't have. */
  abort?(): void;
}

async function listenHere({ local, server, connections, limits, certificates, log }: PortParts): Promise<Port> {
  const logDrops = dropLogger(local, limits, log);
  server.on("drop", () => logDrops(1));
  if (certificates && server instanceof SecureServer) {
    greet(server, connections, limits, certificates);
    certificates.renew(server, () => certificates.forClients);
  }
  try {
    server.listen({ host: local.host, port: local.port, exclusive: true });
    await once(server, "listening");
  } catch (error) {
    throw bindError(local, error as NodeJS.ErrnoException);
  }
  server.on("error", (error) => log.warn("http.error", { error: error.message }));
  return {
    local: localAddress(server.address()),
    connections: promisify(server.getConnections.bind(server)),
    close: () => once(server.close(), "close"),
  };
}

async function listenInThread({ local, server, options, limits, certificates, log }: PortParts): Promise<Port> {
  const thread = new SocketThread({
    local,
    options,
    limits,
    lingerMs: STALLED_MS,
    onSocket: (socket) => {
      const isPlain = certificates && !socket.encrypted;
      if (isPlain && !admitPlain(socket as Duplex as Socket, certificates)) socket.resume();
      else server.emit("connection", socket);
    },
    onDrop: dropLogger(local, limits, log),
    onError: (error) => log.warn("http.error", { error: error.message }),
  });
  certificates?.renew(thread, () => certificates.forClients);
  // Node's server begins to look for late headers with this event.
  server.emit("listening");
  const ended = once(thread, "close").then(() => server.close());
  const close = (): Promise<unknown> => {
    thread.close();
    server.closeIdleConnections();
    return ended;
  };
  return {
    local: await thread.listening,
    connections: async () => thread.connections,
    close,
    abort: () => thread.terminate(),
  };
}

function optionsOf(limits: HttpLimits): ServerOptions {
  return {
    requestTimeout: 0, // of headers below; a body may be a long stream, `watchBody` sees to it that it moves
    // How late a timeout may be noticed.
    connectionsCheckingInterval: Math.ceil(Math.min(1_000, limits.requestTimeoutMs / 4)),
    maxHeaderSize: limits.headerBytes,
    requireHostHeader: false, // a missing one is refused below, with a body that says so
    noDelay: true,
    keepAlive: true,
    keepAliveInitialDelay: 30_000,
  };
}

function idleMsOf({ idleTimeoutMs }: HttpLimits): number {
  return idleTimeoutMs ?? IDLE_MS;
}

/** Node's server reads these properties each time it needs them, and so sees limits that have changed. */
function setLimits(server: Server, limits: HttpLimits): Server {
  Object.defineProperties(server, {
    maxConnections: { get: () => limits.connections },
    headersTimeout: { get: () => limits.requestTimeoutMs },
    keepAliveTimeout: { get: () => idleMsOf(limits) },
  });
  server.setTimeout(STALLED_MS);
  // A client may shut its sending side once it has asked (`nc`, some proxies); without this it gets no answer.
  return Object.assign(server, { httpAllowHalfOpen: true });
}

/** Where whole requests have a handler, connections begin with it, and come to Node's server if need be: its documentation
 *  has it that it can be given one by way of this event. */
function takeConnections(
  server: Server,
  connections: Connections,
  takeHttp2: (socket: Socket) => void,
  whole: Pick<WholeParts, "handler" | "limits" | "answerLater" | "failed" | "by"> | undefined,
): void {
  const event = server instanceof SecureServer ? "secureConnection" : "connection";
  const [serve] = server.listeners(event);
  const handOver = (socket: Socket): void => serve?.call(server, socket);
  const parts = whole && {
    ...whole,
    idleMs: () => idleMsOf(whole.limits),
    stalledMs: STALLED_MS,
    isClosing: () => connections.isClosing,
    add: (socket: Socket) => connections.add(socket),
    refuseSlow: (socket: Socket) => refuse(tooSlow(), socket),
    handOver,
  };
  server.removeAllListeners(event).on(event, (socket: Socket) => {
    if (isHttp2(socket)) return takeHttp2(socket);
    if (parts && FastPathConnection.take(socket, parts)) return;
    connections.add(socket);
    handOver(socket);
  });
}

/** What is encrypted comes in connections of its own. */
function greet(server: SecureServer, connections: Connections, limits: HttpLimits, certificates: Certificates): void {
  greetSecurely(server, {
    silentMs: () => limits.requestTimeoutMs,
    // Busy for as long as it lives: what it carries is closed by itself.
    onRaw: (socket) => {
      connections.add(socket).answers = 1;
    },
    onPlain: (socket) => {
      if (admitPlain(socket, certificates)) server.emit("secureConnection", socket);
    },
  });
}

/** Decides about a connection without TLS to a port that has certificates. If it is refused, its client is told why. */
function admitPlain(socket: Socket, certificates: Certificates): boolean {
  if (certificates.takesPlain) certificates.notePlain(socket);
  else refuse(Object.assign(new Error("plain"), { code: "ERR_SSL_HTTP_REQUEST" }), socket);
  return certificates.takesPlain;
}

/** Gathers what comes in one turn of the loop and runs it at its end. Answers then leave one after the other, and the
 *  programs that wait for them wake once instead of once for each: half of the system's time per request under load. */
function makeGatherer(): (task: () => void) => void {
  let tasks: (() => void)[] = [];
  const runAll = (): void => {
    const due = tasks;
    tasks = [];
    for (const task of due) task();
  };
  return (task) => {
    if (tasks.push(task) === 1) setImmediate(runAll);
  };
}

const NO_BYTES = Buffer.alloc(0);

/** Most bodies came with their headers: they need no watch, and the library's Request takes from `rawBody` what it would
 *  else wait for by way of four events. */
function takeBody(incoming: IncomingMessage & { rawBody?: Buffer }): void {
  // Without a size, Node 26 returns only the first of the pieces that have come.
  if (incoming.headers["content-length"] !== undefined)
    incoming.rawBody = incoming.read(incoming.readableLength) ?? NO_BYTES;
}

/** What `takeBody` took. The parser gives each body memory of its own; what lies in a larger piece is copied, or it would
 *  hold on to all of that for as long as it is kept. */
function bodyOf({ rawBody }: object & { rawBody?: Buffer }): Uint8Array | undefined {
  if (rawBody === undefined) return undefined;
  const { buffer, byteOffset, length } = rawBody;
  return buffer.byteLength === length ? new Uint8Array(buffer, byteOffset, length) : new Uint8Array(rawBody);
}

/** What a body must bring in each span of `requestTimeoutMs` to count as moving. Less: a drip keeps a connection for as
 *  long as it likes; more: clients on thin lines are cut off. */
const MOVING_BYTES = 65_536;

/** Ends a request whose body doesn't come: within each span it must be complete or have moved, unless it is we who don't
 *  read. A stream of any length (an import) is welcome as long as it flows. */
function watchBody(incoming: IncomingMessage, timeoutMs: number): void {
  const { socket } = incoming;
  let bytesBefore = socket.bytesRead;
  const watch = setInterval(() => {
    const isOurs = incoming.readableLength >= incoming.readableHighWaterMark;
    const moved = socket.bytesRead - bytesBefore;
    bytesBefore = socket.bytesRead;
    // A client that leaves once it was refused may end neither its request nor, by any event, what stands for it here.
    if (incoming.complete || incoming.destroyed || socket.destroyed) clearInterval(watch);
    else if (moved < MOVING_BYTES && !isOurs) refuse(tooSlow(), socket);
  }, timeoutMs);
  watch.unref();
  incoming.once("end", () => clearInterval(watch));
  incoming.once("close", () => clearInterval(watch));
}

function tooSlow(): Error {
  return Object.assign(new Error("slow"), { code: "ERR_HTTP_REQUEST_TIMEOUT" });
}

/** Which connections are in the middle of an answer; Node counts a new one that asked nothing yet as busy. */
class Connections {
  readonly #known = new Map<Socket, Answering>();
  isClosing = false;

  add(socket: Socket): Answering {
    const known = { answers: 0 };
    this.#known.set(socket, known);
    socket.once("close", () => this.#known.delete(socket));
    return known;
  }

  /** An answer of Node's server. */
  begin(socket: Socket, outgoing: ServerResponse): void {
    const known = this.#known.get(socket);
    if (!known) return;
    known.answers += 1;
    outgoing.shouldKeepAlive &&= !this.isClosing;
    outgoing.on("close", () => {
      // comes once
      known.answers -= 1;
      if (this.isClosing && known.answers === 0) socket.destroySoon();
    });
  }

  /** Ends idle connections now, the others when their answer is out or CLOSE_GRACE_MS have passed. */
  async close(port: Port): Promise<void> {
    if (this.isClosing) return;
    this.isClosing = true;
    const closed = port.close();
    for (const [socket, { answers }] of this.#known) if (answers === 0) socket.destroySoon();
    const grace = setTimeout(() => {
      for (const socket of this.#known.keys()) socket.destroy();
      port.abort?.();
    }, CLOSE_GRACE_MS);
    await closed;
    clearTimeout(grace);
  }
}

function toResponse({ status, headers, body }: BufferedResponse): Response {
  return new Response(body, { status, headers });
}

/** The answer when there is no request to hand to the handler, or the handler failed. */
function problemOf(error: unknown, log: Log): BufferedResponse {
  const isClients = error instanceof RequestError;
  if (!isClients) log.error("http.handler-failed", { error: error instanceof Error ? error.stack : String(error) });
  const problem = isClients ? BAD_REQUEST : { status: 500, type: "internal", detail: "see the log of this node" };
  return { status: problem.status, headers: { "content-type": PROBLEM_TYPE }, body: problemBody(problem) };
}

interface Problem {
  readonly status: number;
  readonly type: string;
  readonly detail: string;
}

const PROBLEM_TYPE = "application/problem+json";
const BAD_REQUEST: Problem = {
  status: 400,
  type: "bad-request",
  detail: "send a well-formed HTTP/1.1 request, with a Host, and a URL of ASCII: the rest is percent-encoded UTF-8",
};
const DOTS_IN_PATH: Problem = {
  status: 400,
  type: "bad-url",
  detail: "a path has no . or .. between slashes: a key that has them goes into ?key64=, as base64url",
};
const HEADERS_TOO_LARGE: Problem = {
  status: 431,
  type: "headers-too-large",
  detail: "the URL and the headers together are larger than limits.header_bytes: send shorter ones, or raise it",
};
/** These refusals are given before anybody knows which page asks, and they tell nothing of the node. Without this header, a page would
 *  take them for a network that is down. */
const ANY_PAGE = "Access-Control-Allow-Origin";
const PROBLEMS = new Map<string, Problem>([
  ["ERR_HTTP_REQUEST_TIMEOUT", { status: 408, type: "request-timeout", detail: "send the whole request faster" }],
  ["ERR_SSL_HTTP_REQUEST", { status: 400, type: "https-only", detail: "this port speaks HTTPS: ask https://" }],
  ["HPE_HEADER_OVERFLOW", HEADERS_TOO_LARGE],
  ["HPE_CHUNK_EXTENSIONS_OVERFLOW", { status: 413, type: "chunk-extensions-too-large", detail: "send none" }],
]);

function answer(outgoing: ServerResponse, problem: Problem): void {
  const body = problemBody(problem);
  outgoing
    .writeHead(problem.status, { "content-type": PROBLEM_TYPE, "content-length": body.length, [ANY_PAGE]: "*" })
    .end(body);
}

function problemBody(problem: Problem): string {
  return JSON.stringify({
    type: problem.type,
    title: STATUS_CODES[problem.status],
    status: problem.status,
    detail: problem.detail,
  });
}

const refused = new WeakSet<Duplex>();

/** What can't be parsed, or didn't come in time, gets its answer straight on the connection, which then ends. */
function refuse(error: NodeJS.ErrnoException, socket: Duplex & { _httpMessage?: ServerResponse }): void {
  if (refused.has(socket)) return; // more of the same garbage; the time to linger is running
  refused.add(socket);
  // Nothing can be said to who is gone, or in the middle of an answer that has begun.
  if (error.code === "ECONNRESET" || !socket.writable || socket._httpMessage?.headersSent) {
    socket.destroy();
    return;
  }
  // The garbage follows a whole request, which may be carried out. Its sender would take the refusal for the answer to that request.
  if (socket._httpMessage?.req.complete && error.code?.startsWith("HPE_")) {
    socket._httpMessage.once("finish", () => {
      refused.delete(socket);
      refuse(error, socket);
    });
    return;
  }
  const problem = PROBLEMS.get(error.code ?? "") ?? BAD_REQUEST;
  const body = problemBody(problem);
  socket.end(
    `HTTP/1.1 ${problem.status} ${STATUS_CODES[problem.status]}\r\nContent-Type: ${PROBLEM_TYPE}\r\n` +
      `${ANY_PAGE}: *\r\nContent-Length: ${body.length}\r\nConnection: close\r\n\r\n${body}`,
  );
  // A handler that waits for the rest of the request must hear at once. Otherwise read on for a moment: to close with
  // unread bytes resets the connection, and the client would lose the answer.
  if (socket._httpMessage) (socket as Socket).destroySoon();
  else setTimeout(() => socket.destroy(), REFUSAL_LINGER_MS);
}

function dropLogger(local: Address, limits: HttpLimits, log: Log): (count: number) => void {
  let dropped = 0;
  let loggedAtMs = Number.NEGATIVE_INFINITY;
  return (count) => {
    dropped += count;
    if (performance.now() - loggedAtMs < DROP_LOG_MS) return;
    loggedAtMs = performance.now();
    log.warn("http.connections-refused", { at: formatAddress(local), limit: limits.connections, dropped });
    dropped = 0;
  };
}

/** True also for the proxy of a socket with TLS. */
function isEncrypted(socket: Socket): socket is TLSSocket {
  return (socket as Partial<TLSSocket>).encrypted === true;
}

const known = new WeakMap<Socket, Connection>();

/** Returns what handlers may know of a client's socket. The same socket always gives the same object. */
function connectionOf(socket: Socket, certificates: Certificates | undefined): Connection {
  const before = known.get(socket);
  if (before) return before;
  const connection: Connection = {
    from: unmapped(socket.remoteAddress ?? ""),
    certificate: isEncrypted(socket) ? (certificates?.shownBy(socket) ?? null) : null,
    onClose: (call) => void socket.once("close", call),
    drop: () => void socket.destroy(),
  };
  known.set(socket, connection);
  return connection;
}

/** The answers to requests whose clients wait for `100 Continue`. */
const waiting = new WeakMap<object, ServerResponse>();

/** Holds back `100 Continue` until `partsOf` is read. So a client that is refused has not sent its body in vain. */
function continueLate(server: Server): void {
  // S3 ignores other expectations, where Node would answer 417.
  server.on("checkExpectation", (incoming, outgoing) => server.emit("request", incoming, outgoing));
  server.on("checkContinue", (incoming: IncomingMessage, outgoing: ServerResponse) => {
    // Nobody reads an empty body, and Node ends a connection that was not told to continue.
    if (incoming.headers["content-length"] === "0") outgoing.writeContinue();
    else waiting.set(incoming, outgoing);
    server.emit("request", incoming, outgoing);
  });
}

/** A body in the parts in which it comes. The stream of a Request would copy each of them. */
async function* partsOf(incoming: IncomingMessage): AsyncGenerator<Uint8Array> {
  const outgoing = waiting.get(incoming);
  if (outgoing?.headersSent === false) outgoing.writeContinue();
  // A reader that gives up has still to answer, so the connection stays.
  for await (const { buffer, byteOffset, length } of incoming.iterator({ destroyOnReturn: false })) {
    noteShortLived(length);
    yield new Uint8Array(buffer, byteOffset, length);
  }
}

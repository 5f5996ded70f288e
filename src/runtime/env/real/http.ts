import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerOptions, type ServerResponse } from "node:http";
import type { Http2ServerRequest } from "node:http2";
import { createServer as createSecureServer, Server as SecureServer } from "node:https";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import { promisify } from "node:util";
import { getRequestListener } from "@hono/node-server";
import { hasRoomForConnection } from "../connections.ts";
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
import type { MemoryAccount } from "../memory-account.ts";
import { isPaced } from "../responses.ts";
import { ArrivingRequests, hasSmallBody } from "./arriving-requests.ts";
import { noteShortLived } from "./buffer-gc.ts";
import { type ConnectionState, FastPathConnection, type FastPathParts } from "./http-fast-path.ts";
import {
  closeIfRefused,
  DOTS_IN_PATH,
  HEADERS_TOO_LARGE,
  problemOf,
  refuse,
  refuseBody,
  refuseConnection,
  sendProblem,
  tooSlow,
} from "./http-refusals.ts";
import { closing, type Http2Parts, isHttp2, isTooLarge, makeHttp2, PROTOCOLS, socketOf } from "./http2.ts";
import { detectTls } from "./https.ts";
import { type Binding, listen } from "./listening.ts";
import { DOT_SEGMENT } from "./llhttp.ts";
import { localAddress, unmapped, wasReset } from "./node-types.ts";
import { SocketThread } from "./socket-thread/socket-thread.ts";
import type { Certificates } from "./tls.ts";
import { TrafficMeter } from "./traffic.ts";
import { sendPaced, type UnsentResponses } from "./unsent-responses.ts";
import { takeSockets } from "./web-sockets.ts";

// The Env's HTTP server on Node: connection limits, timeouts, streamed bodies and graceful shutdown.

/** If this is shorter than a load balancer's idle timeout (often 60 s), the balancer sends requests into closing connections. If it is
 *  longer, idle clients use up `limits.connections`. */
const IDLE_MS = 65_000;
/** A connection on which no byte moves for this long, in the middle of a response, is dropped: its reader is gone or stuck.
 *  Event streams must send something more often. */
const STALLED_MS = 300_000;
/** How long `close` waits for responses in progress. */
const CLOSE_GRACE_MS = 2_000;
/** Connections dropped because of the limit are logged once in this interval, not once each. */
const DROP_LOG_MS = 60_000;

export interface Handlers {
  readonly handler: HttpHandler;
  readonly buffered: BufferedHandler | undefined;
  readonly sockets?: SocketHandler | undefined;
  readonly unsent: UnsentResponses;
  /** If given, the server speaks HTTPS, and refuses plain HTTP unless the certificates allow it. */
  readonly certificates?: Certificates | undefined;
  /** If true, a worker thread owns the sockets and TLS, and the server gets proxy sockets. */
  readonly hasThread?: boolean | undefined;
}

export async function serveRealHttp(
  binding: Binding,
  { handler, buffered, sockets, unsent, certificates, hasThread }: Handlers,
  limits: HttpLimits,
  log: Log,
): Promise<Listener> {
  const options = {
    ...optionsOf(limits),
    ...(certificates && { ALPNProtocols: PROTOCOLS, ...certificates.forClients }),
  };
  const server = setLimits(certificates && !hasThread ? createSecureServer(options) : createServer(options), limits);
  const connections = new Connections();
  const admit = admissionOf(new ArrivingRequests(unsent.account), limits);
  const answerLater = makeBatcher();
  const failed = (error: unknown): BufferedResponse => problemOf(error, log);
  const by = (socket: Socket): Connection => connectionOf(socket, certificates);
  // The first listener replaces the global Request and Response, so only the real Env may load this.
  const callHandler = (
    request: Request,
    incoming: IncomingMessage | Http2ServerRequest,
  ): Response | Promise<Response> => {
    const parts = limits.takesParts && !("stream" in incoming) ? partsOf(incoming) : undefined;
    const response = handler(request, bodyOf(incoming), by(socketOf(incoming)), incoming.url, parts);
    return "stream" in incoming ? closing(incoming.stream, response) : response;
  };
  // The objects of HTTP/2 have the members of HTTP/1.1 that are used here.
  const respond = (pending: Response | Promise<Response>, incoming: object, outgoing: object): typeof pending => {
    const send = (response: Response): typeof pending =>
      isPaced(response) ? sendPaced(response, incoming as IncomingMessage, outgoing as ServerResponse, log) : response;
    return pending instanceof Promise ? pending.then(send) : send(pending);
  };
  const listenerOf = (hostname?: string): ReturnType<typeof getRequestListener> =>
    getRequestListener(
      (request, { incoming, outgoing }) => respond(callHandler(request, incoming), incoming, outgoing),
      {
        errorHandler: (error) => toResponse(problemOf(error, log)),
        ...(hostname !== undefined && { hostname }),
      },
    );
  const listener = listenerOf();
  // HTTP/1.0 has no Host header, and load balancers use it for health checks.
  const http10Listener = listenerOf("localhost");
  const handleRequest = (incoming: IncomingMessage, outgoing: ServerResponse): void => {
    // A URL parser would turn a path with dot segments into a different path.
    if (!limits.takesAnyPath && DOT_SEGMENT.test(incoming.url?.split("?", 1)[0] ?? ""))
      sendProblem(outgoing, DOTS_IN_PATH);
    else if (isTooLarge(incoming, limits)) sendProblem(outgoing, HEADERS_TOO_LARGE);
    else
      void (incoming.httpVersion === "1.0" ? http10Listener : listener)(incoming, outgoing).then(() =>
        unsent.addRest(incoming, outgoing),
      );
  };
  server.on("request", (incoming: IncomingMessage, outgoing: ServerResponse) => {
    connections.begin(incoming.socket, outgoing);
    answerLater(() => {
      if (incoming.complete) takeBody(incoming);
      else {
        watchBody(incoming, limits.requestTimeoutMs);
        if (!admit(incoming, outgoing)) return;
      }
      handleRequest(incoming, outgoing);
    });
  });
  const closeSockets =
    sockets && takeSockets(server, (request, socket) => sockets(request, by(socket)), limits, unsent.account, failed);
  if (limits.takesParts) deferContinue(server);
  server.on("clientError", refuse);
  const takeHttp2 = makeHttp2({
    accountBytes: unsent.account.bytesMax,
    limits,
    idleMs: () => idleMsOf(limits),
    stalledMs: STALLED_MS,
    add: (socket) => connections.add(socket),
    isClosing: () => connections.isClosing,
    admit,
    answer: handleRequest,
  });
  takeConnections(
    server,
    connections,
    unsent.account,
    takeHttp2,
    buffered && { handler: buffered, limits, answerLater, failed, by, unsent },
  );
  const open = hasThread ? listenInThread : listenHere;
  const port = await open({ binding, server, options, connections, limits, certificates, log });
  const close = (): Promise<void> => {
    closeSockets?.();
    return connections.close(port);
  };
  return { local: port.local, connections: port.connections, traffic: () => connections.meter.read(), close };
}

/** Returns a function that counts a request whose body is arriving, or refuses it and returns false. */
function admissionOf(arriving: ArrivingRequests, limits: HttpLimits): Http2Parts["admit"] {
  return (incoming, outgoing) => {
    // The stream of a Request copies each piece.
    noteGarbage(incoming, limits.takesParts ? 1 : 2);
    if (!("stream" in incoming || hasSmallBody(incoming))) closeIfRefused(incoming, outgoing);
    const fits = arriving.admit(incoming, outgoing);
    if (!fits) refuseBody(incoming, outgoing);
    return fits;
  };
}

interface PortParts {
  readonly binding: Binding;
  readonly server: Server;
  /** The options with which the server was created. */
  readonly options: ServerOptions;
  readonly connections: Connections;
  readonly limits: HttpLimits;
  readonly certificates: Certificates | undefined;
  readonly log: Log;
}

/** A bound port that passes its connections to a server. */
interface Port {
  readonly local: Address;
  readonly connections: () => Promise<number>;
  /** Stops accepting. Resolves when the last connection has ended. */
  close(): Promise<unknown>;
  /** Closes the connections that haven't been passed to the server. */
  abort?(): void;
}

async function listenHere({ binding, server, connections, limits, certificates, log }: PortParts): Promise<Port> {
  const logDrops = dropLogger(binding.local, limits, log);
  server.on("drop", () => logDrops(1));
  if (certificates && server instanceof SecureServer) {
    sniffTls(server, connections, limits, certificates);
    certificates.renew(server, () => certificates.forClients);
  }
  await listen(server, binding);
  server.on("error", (error) => log.warn("http.error", { error: error.message }));
  return {
    local: localAddress(server.address()),
    connections: promisify(server.getConnections.bind(server)),
    close: () => once(server.close(), "close"),
  };
}

async function listenInThread({ binding, server, options, limits, certificates, log }: PortParts): Promise<Port> {
  // The thread's turns are short, so one socket is enough.
  const { local } = binding;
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
  // This event starts the headers-timeout check of Node's server.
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
    requestTimeout: 0, // a body may be a long stream, so `watchBody` checks its progress; `setLimits` sets the headers timeout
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
  // A client may half-close after sending its request (`nc`, some proxies). Without this flag it would get no response.
  return Object.assign(server, { httpAllowHalfOpen: true });
}

/** Routes new connections. If there is a BufferedHandler, a connection starts on the fast path and moves to Node's server when necessary.
 *  Node documents that connections can be injected through this event. */
function takeConnections(
  server: Server,
  connections: Connections,
  account: MemoryAccount,
  takeHttp2: (socket: Socket) => void,
  buffered: Pick<FastPathParts, "handler" | "limits" | "answerLater" | "failed" | "by" | "unsent"> | undefined,
): void {
  const event = server instanceof SecureServer ? "secureConnection" : "connection";
  const [serve] = server.listeners(event);
  const handOver = (socket: Socket): void => serve?.call(server, socket);
  const parts = buffered && {
    ...buffered,
    idleMs: () => idleMsOf(buffered.limits),
    stalledMs: STALLED_MS,
    isClosing: () => connections.isClosing,
    add: (socket: Socket) => connections.add(socket),
    refuseSlow: (socket: Socket) => refuse(tooSlow(), socket),
    handOver,
  };
  server.removeAllListeners(event).on(event, (socket: Socket) => {
    if (wasReset(socket)) return void socket.destroy();
    if (!hasRoomForConnection(account, connections.count)) return refuseConnection(socket);
    if (isHttp2(socket)) return takeHttp2(socket);
    if (parts && FastPathConnection.take(socket, parts)) return;
    connections.add(socket);
    handOver(socket);
  });
}

/** Tells TLS from plain connections on an HTTPS port. A TLS connection gets a second socket on top of the raw one. */
function sniffTls(
  server: SecureServer,
  connections: Connections,
  limits: HttpLimits,
  certificates: Certificates,
): void {
  detectTls(server, {
    silentMs: () => limits.requestTimeoutMs,
    // The raw socket always counts as busy: the TLS socket on top of it is closed separately.
    onRaw: (socket) => {
      connections.addRaw(socket).pendingResponses = 1;
    },
    onPlain: (socket) => {
      if (admitPlain(socket, certificates)) server.emit("secureConnection", socket);
    },
  });
}

/** Returns true if a plain connection to a port with certificates is accepted. Otherwise responds with the reason. */
function admitPlain(socket: Socket, certificates: Certificates): boolean {
  if (certificates.takesPlain) certificates.notePlain(socket);
  else refuse(Object.assign(new Error("plain"), { code: "ERR_SSL_HTTP_REQUEST" }), socket);
  return certificates.takesPlain;
}

/** Collects the tasks of one event loop turn and runs them at its end. Responses then leave back to back, and the programs that wait
 *  for them wake once instead of once for each. Under load, this halves the system time per request. */
function makeBatcher(): (task: () => void) => void {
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

/** Most bodies arrive with their headers and need no progress check. The library's Request takes such a body from `rawBody`, instead of
 *  waiting for it through four events. */
function takeBody(incoming: IncomingMessage & { rawBody?: Buffer }): void {
  // Without a size, Node 26 returns only the first of the pieces that have come.
  if (incoming.headers["content-length"] !== undefined)
    incoming.rawBody = incoming.read(incoming.readableLength) ?? NO_BYTES;
}

/** The body that `takeBody` stored. The parser gives each body its own buffer. A body inside a larger buffer is copied, or it would keep
 *  all of that buffer alive. */
function bodyOf({ rawBody }: object & { rawBody?: Buffer }): Uint8Array | undefined {
  if (rawBody === undefined) return undefined;
  const { buffer, byteOffset, length } = rawBody;
  return buffer.byteLength === length ? new Uint8Array(buffer, byteOffset, length) : new Uint8Array(rawBody);
}

/** The minimum progress of a body in each period of `requestTimeoutMs`. Lower: a trickling client can hold a connection indefinitely.
 *  Higher: clients on slow links are cut off. */
const PROGRESS_BYTES_MIN = 65_536;

/** Ends a request whose body stalls. In each period the body must complete or make progress, unless our own backpressure holds it up.
 *  A stream of any length (an import) is fine as long as it flows. */
function watchBody(incoming: IncomingMessage, timeoutMs: number): void {
  const { socket } = incoming;
  let bytesBefore = socket.bytesRead;
  const watch = setInterval(() => {
    const isBackpressured = incoming.readableLength >= incoming.readableHighWaterMark;
    const moved = socket.bytesRead - bytesBefore;
    bytesBefore = socket.bytesRead;
    // If a refused client disconnects, its request may neither complete nor emit an event, so check the socket as well.
    if (incoming.complete || incoming.destroyed || socket.destroyed) clearInterval(watch);
    else if (moved < PROGRESS_BYTES_MIN && !isBackpressured) refuse(tooSlow(), socket);
  }, timeoutMs);
  watch.unref();
  incoming.once("end", () => clearInterval(watch));
  incoming.once("close", () => clearInterval(watch));
}

/** Reports each piece of a body as it arrives, because the pieces of a refused body are garbage too. */
function noteGarbage(incoming: IncomingMessage, copies: number): void {
  const push = incoming.push.bind(incoming);
  incoming.push = (piece: Buffer | null, encoding) => {
    noteShortLived(copies * (piece?.length ?? 0));
    return push(piece, encoding);
  };
}

/** Tracks which connections have a response in progress. Node itself counts a new connection without a request as busy. */
class Connections {
  readonly #states = new Map<Socket, ConnectionState>();
  readonly meter = new TrafficMeter();
  isClosing = false;

  /** A connection with TLS counts twice, as its memory does. */
  get count(): number {
    return this.#states.size;
  }

  add(socket: Socket): ConnectionState {
    this.meter.add(socket);
    return this.addRaw(socket);
  }

  /** For the socket below a TLS socket, whose bytes must not be counted twice. */
  addRaw(socket: Socket): ConnectionState {
    const state = { pendingResponses: 0 };
    this.#states.set(socket, state);
    socket.once("close", () => this.#states.delete(socket));
    return state;
  }

  /** Counts a response of Node's server until it closes. */
  begin(socket: Socket, outgoing: ServerResponse): void {
    const state = this.#states.get(socket);
    if (!state) return;
    state.pendingResponses += 1;
    outgoing.shouldKeepAlive &&= !this.isClosing;
    outgoing.on("close", () => {
      // fires only once
      state.pendingResponses -= 1;
      if (this.isClosing && state.pendingResponses === 0) socket.destroySoon();
    });
  }

  /** Closes idle connections now, and the others when their responses are sent or CLOSE_GRACE_MS have passed. */
  async close(port: Port): Promise<void> {
    if (this.isClosing) return;
    this.isClosing = true;
    const closed = port.close();
    for (const [socket, { pendingResponses }] of this.#states) if (pendingResponses === 0) socket.destroySoon();
    const grace = setTimeout(() => {
      for (const socket of this.#states.keys()) socket.destroy();
      port.abort?.();
    }, CLOSE_GRACE_MS);
    await closed;
    clearTimeout(grace);
  }
}

function toResponse({ status, headers, body }: BufferedResponse): Response {
  return new Response(body, { status, headers });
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

const connectionsBySocket = new WeakMap<Socket, Connection>();

/** Returns what handlers may know of a client's socket. The same socket always gives the same object. */
function connectionOf(socket: Socket, certificates: Certificates | undefined): Connection {
  const cached = connectionsBySocket.get(socket);
  if (cached) return cached;
  const connection: Connection = {
    from: unmapped(socket.remoteAddress ?? ""),
    certificate: isEncrypted(socket) ? (certificates?.shownBy(socket) ?? null) : null,
    onClose: (call) => void socket.once("close", call),
    drop: () => void socket.destroy(),
  };
  connectionsBySocket.set(socket, connection);
  return connection;
}

/** The responses to requests whose clients wait for `100 Continue`. */
const waiting = new WeakMap<object, ServerResponse>();

/** Delays `100 Continue` until `partsOf` is read, so that a client doesn't upload the body of a request that is refused. */
function deferContinue(server: Server): void {
  // S3 ignores other expectations, where Node would answer 417.
  server.on("checkExpectation", (incoming, outgoing) => server.emit("request", incoming, outgoing));
  server.on("checkContinue", (incoming: IncomingMessage, outgoing: ServerResponse) => {
    // No handler reads an empty body, and Node closes a connection that never got its `100 Continue`.
    if (incoming.headers["content-length"] === "0") outgoing.writeContinue();
    else waiting.set(incoming, outgoing);
    server.emit("request", incoming, outgoing);
  });
}

/** Yields a body's chunks as they arrive. The stream of a Request would copy each chunk. */
async function* partsOf(incoming: IncomingMessage): AsyncGenerator<Uint8Array> {
  const outgoing = waiting.get(incoming);
  if (outgoing?.headersSent === false) outgoing.writeContinue();
  // A handler that stops reading still has to respond, so the connection stays open.
  for await (const { buffer, byteOffset, length } of incoming.iterator({ destroyOnReturn: false })) {
    yield new Uint8Array(buffer, byteOffset, length);
  }
}

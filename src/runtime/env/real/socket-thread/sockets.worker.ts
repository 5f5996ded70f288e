import { createServer, type Server, type Socket } from "node:net";
import { createServer as createTlsServer, TLSSocket, type TlsOptions, Server as TlsServer } from "node:tls";
import { parentPort, workerData } from "node:worker_threads";
import { present } from "../../../../kernel/assert.ts";
import type { Address } from "../../env.ts";
import { detectTls } from "../https.ts";
import { FastPathParser } from "../llhttp.ts";
import { listenOptions, localAddress } from "../node-types.ts";
import { releaseMemoryWhenQuiet } from "../release-memory.ts";
import { withSharedReadBuffer } from "../shared-read-buffer.ts";
import { BatchReader, BatchWriter, CREDIT_BYTES, costOf, EVENT, WINDOW_BYTES } from "./batches.ts";
import type { Peer } from "./relayed-socket.ts";

// The socket thread: a TLS-terminating relay. It accepts connections, reads and writes them, and parses requests that come in one piece.
// What a request means, and when a connection ends, is decided on the main thread.

/** The limits that apply before the main thread learns of a connection. */
export interface AcceptLimits {
  readonly connections: number;
  /** How long a new connection to a port with TLS may send nothing. */
  readonly silentMs: number;
}

export interface ThreadSetup {
  readonly local: Address;
  /** The options of the server. It speaks TLS if they have a certificate. */
  readonly options: TlsOptions;
  readonly limits: AcceptLimits;
  readonly headerBytes: number;
  /** How long a client may take to read the last bytes of a connection that the main thread has closed. */
  readonly lingerMs: number;
}

/** Connections over the limit are reported at most this often, so that they can't fill the main thread's queue. */
const DROP_REPORT_MS = 1_000;
/** Connection ids wrap around here, so that they stay small integers for V8. */
const ID_MAX = 2 ** 30 - 1;

const setup: ThreadSetup = workerData;
const port = present(parentPort, "this file runs as a worker");
const out = new BatchWriter(port);
const parser = new FastPathParser();
/** The connections that the main thread has not released. */
const relays = new Map<number, Relay>();
let { limits } = setup;
let lastId = 0;
/** How many of `relays` are closed. They count against the limit, or clients could queue any amount for a main thread that is busy. */
let closedRelays = 0;

/** Carries the bytes of one connection to the main thread and back. */
class Relay {
  readonly #id: number;
  readonly #socket: Socket;
  #creditBytes = WINDOW_BYTES;
  /** What was written since the last credit. */
  #owedBytes = 0;
  /** False after the first chunk that isn't one complete request. The connection then belongs to a server with its own parser. */
  #parses = true;
  #state: "open" | "closed" | "released" = "open";

  constructor(id: number, accepted: Socket) {
    this.#id = id;
    // The main thread decides what follows when a client has shut its sending side.
    accepted.allowHalfOpen = true;
    const socket =
      withSharedReadBuffer(accepted, (chunk) => this.#read(chunk)) ??
      accepted.on("data", (chunk: Buffer) => this.#read(chunk) || accepted.pause());
    this.#socket = socket;
    socket.on("error", () => socket.destroy());
    socket.on("end", () => out.add(EVENT.end, id));
    socket.on("close", () => {
      if (this.#state !== "open") return;
      this.#state = "closed";
      closedRelays += 1;
      out.add(EVENT.closed, id);
    });
  }

  /** Returns false to pause reading. */
  #read(chunk: Buffer): boolean {
    if (this.#state !== "open") return true;
    const layout = this.#parses ? parser.locate(chunk, setup.headerBytes) : null;
    this.#parses = layout !== null;
    if (layout) out.add(EVENT.request, this.#id, chunk, layout);
    else out.add(EVENT.data, this.#id, chunk);
    this.#creditBytes -= costOf(chunk.length);
    return this.#creditBytes > 0;
  }

  takeCredit(sizeBytes: number): void {
    this.#creditBytes += sizeBytes;
    if (this.#creditBytes > 0) this.#socket.resume();
  }

  write(bytes: Uint8Array): void {
    const socket = this.#socket;
    if (!socket.writable) return;
    // Copy bytes that must wait, so that they don't keep their whole batch in memory.
    const piece = socket.writableLength === 0 ? bytes : bytes.slice();
    this.#owedBytes += costOf(bytes.length);
    if (this.#owedBytes < CREDIT_BYTES) return void socket.write(piece);
    const creditBytes = this.#owedBytes;
    this.#owedBytes = 0;
    socket.write(piece, () => out.addCount(EVENT.credit, this.#id, creditBytes));
  }

  end(): void {
    this.#socket.end();
  }

  release(isAborted: boolean): void {
    const socket = this.#socket;
    if (this.#state === "closed") closedRelays -= 1;
    this.#state = "released";
    relays.delete(this.#id);
    const isFlushed = socket.writableLength === 0 && !socket.writableEnded;
    if (isAborted || isFlushed || socket.destroyed) return void socket.destroy();
    const linger = setTimeout(() => socket.destroy(), setup.lingerMs);
    socket.once("close", () => clearTimeout(linger)).destroySoon();
  }
}

function open(socket: Socket): void {
  do lastId = (lastId % ID_MAX) + 1;
  while (relays.has(lastId));
  out.addJson(EVENT.open, lastId, peerOf(socket));
  relays.set(lastId, new Relay(lastId, socket));
}

function peerOf(socket: Socket): Peer {
  const address = socket.remoteAddress ?? "";
  if (!(socket instanceof TLSSocket)) return { address };
  const { alpnProtocol: protocol, authorized, authorizationError } = socket;
  const certificate = socket.getPeerX509Certificate()?.raw.toString("base64");
  return { address, tls: { protocol, certificate, authorized, authorizationError: String(authorizationError) } };
}

function makeServer({ options }: ThreadSetup): Server {
  if (options.cert === undefined) return createServer(options, open);
  const secure = createTlsServer(options, open).on("tlsClientError", (_, socket) => socket.destroy());
  detectTls(secure, { silentMs: () => limits.silentMs, onRaw: () => {}, onPlain: open });
  return secure;
}

function dropReporter(): () => void {
  let dropped = 0;
  let isThrottled = false;
  const report = (): void => {
    isThrottled = dropped > 0;
    if (!isThrottled) return;
    out.addCount(EVENT.dropped, 0, dropped);
    dropped = 0;
    setTimeout(report, DROP_REPORT_MS).unref();
  };
  return () => {
    dropped += 1;
    if (!isThrottled) report();
  };
}

function onEvent(event: BatchReader): void {
  const relay = relays.get(event.id);
  if (event.kind === EVENT.data) relay?.write(event.bytes());
  else if (event.kind === EVENT.credit) relay?.takeCredit(event.count());
  else if (event.kind === EVENT.end) relay?.end();
  else if (event.kind === EVENT.release || event.kind === EVENT.abort) relay?.release(event.kind === EVENT.abort);
  else if (event.kind === EVENT.limits) limits = event.json();
  else if (event.kind === EVENT.certificates && server instanceof TlsServer) server.setSecureContext(event.json());
  else if (event.kind === EVENT.stop) server.close();
}

const server = makeServer(setup);
Object.defineProperty(server, "maxConnections", { get: () => limits.connections - closedRelays });
server.on("drop", dropReporter());
server.on("error", ({ code, message }: NodeJS.ErrnoException) => out.addJson(EVENT.error, 0, { code, message }));
server.on("listening", () => out.addJson(EVENT.listening, 0, localAddress(server.address())));
// In a worker, this ends only the thread.
server.on("close", () => process.exit());
port.on("message", (batch: ArrayBuffer) => {
  for (const event = new BatchReader(batch); event.next();) onEvent(event);
});
server.listen(listenOptions(setup.local));

releaseMemoryWhenQuiet();

import { connect, createServer, type Server, type Socket } from "node:net";
import { connect as connectSecurely, createServer as createSecureServer, TLSSocket } from "node:tls";
import { promisify } from "node:util";
import { assert } from "../../../kernel/assert.ts";
import { type Address, formatAddress, type Listener, type Log, type Stream, type StreamHandlers } from "../env.ts";
import { attemptsWithin } from "./address-attempts.ts";
import { detectTls } from "./https.ts";
import { type Binding, listen } from "./listening.ts";
import { isPort, localAddress, plainBytes, remoteAddress } from "./node-types.ts";
import { type Certificates, peerVerifierOf, UNTRUSTED } from "./tls.ts";
import { TrafficMeter } from "./traffic.ts";

// TCP and mutual TLS as the Env's streams.

/** How long a closed stream may still deliver what was written before, such as the reason for a refusal.
 *  Longer: a peer that doesn't read holds a socket for longer. */
const LINGER_MS = 1_000;
/** TCP probes a silent peer after this long, so that a peer that vanished without closing is noticed. */
const KEEPALIVE_MS = 30_000;

/** How long the other side of a new connection may take for its part of a handshake. */
export const HANDSHAKE_MS = 5_000;

export const TCP = { noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEPALIVE_MS };

/** @param certificates if given, connections use mutual TLS */
export async function listenReal(
  local: Address,
  onStream: (stream: Stream) => void,
  log: Log,
  certificates?: Certificates,
): Promise<Listener> {
  const serverFor = (take: TakeSocket): Server =>
    certificates ? makeSecureServer(certificates, take, log) : createServer(TCP, take);
  return listenWith(serverFor, (socket) => onStream(new RealStream(socket, certificates)), { local }, log);
}

/** Takes an accepted connection, after its TLS handshake if it has one. */
export type TakeSocket = (socket: Socket) => void;

/** @param serverFor creates a server that passes its connections to the given function */
export async function listenWith(
  serverFor: (take: TakeSocket) => Server,
  take: TakeSocket,
  binding: Binding,
  log: Log,
): Promise<Listener> {
  const meter = new TrafficMeter();
  const server = serverFor((socket) => {
    meter.add(socket);
    take(socket);
  });
  await listen(server, binding);
  server.on("error", (error) => log.warn("listener.error", { error: error.message }));
  return {
    local: localAddress(server.address()),
    connections: promisify(server.getConnections.bind(server)),
    traffic: () => meter.read(),
    // The port is free at once; the callback of `server.close` would wait for every stream to end.
    close: async () => {
      server.close();
    },
  };
}

/** Untrusted peers may complete the TLS handshake, so that they can be sent the reason for their refusal, which `whyNot` supplies. */
function makeSecureServer(certificates: Certificates, take: (socket: Socket) => void, log: Log): Server {
  const options = { ...TCP, ...PEERS, rejectUnauthorized: false, handshakeTimeout: HANDSHAKE_MS };
  const server = createSecureServer({ ...options, ...certificates.options, requestCert: true }, take);
  server.on("tlsClientError", (error: NodeJS.ErrnoException, socket) => {
    // The remote address is no longer known if the caller has already disconnected.
    const from = socket.remoteAddress === undefined ? {} : { from: remoteAddress(socket) };
    const isGone = error.code === "ECONNRESET";
    const reason = isGone
      ? "the caller ended the TLS handshake: it timed out because this node is overloaded, or it doesn't trust this node's certificate"
      : error.message;
    log.warn("peer.refused", { ...from, reason });
  });
  certificates.renew(server, () => ({ ...PEERS, ...certificates.options }));
  detectTls(server, {
    silentMs: () => HANDSHAKE_MS,
    onRaw: () => {},
    onPlain: (socket) => {
      if (!certificates.takesPlain) {
        log.warn("peer.refused", { from: remoteAddress(socket), reason: PLAIN });
        return void socket.destroy();
      }
      certificates.notePlain(socket);
      take(socket);
    },
  });
  return server;
}

const PLAIN = "the caller doesn't use TLS, and this node accepts only members with certificates";

const PEERS = { minVersion: "TLSv1.3" } as const;

/** Skips the host name check: a node is identified by the name that the link's handshake verifies, at any address. */
const ANY_HOST = { checkServerIdentity: () => undefined };

export async function connectReal(to: Address, timeoutMs: number, certificates?: Certificates): Promise<Stream> {
  if (!certificates?.takesPlain) return dialReal(to, timeoutMs, certificates);
  // A node without a certificate yet doesn't respond with a TLS handshake, so fall back to plain TCP.
  return dialReal(to, timeoutMs, certificates).catch((error: Error) => {
    if (!certificates.takesPlain || !NO_TLS.test(error.message)) throw error;
    return dialReal(to, timeoutMs, undefined, (socket) => certificates.notePlain(socket));
  });
}

const NO_TLS = /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|EPROTO|ECONNRESET/;

function dialReal(
  to: Address,
  timeoutMs: number,
  certificates?: Certificates,
  note: (socket: Socket) => void = () => {},
): Promise<Stream> {
  const name = formatAddress(to);
  return new Promise((resolve, reject) => {
    if (!isPort(to.port) || to.host === "") return reject(new Error(`cannot connect to ${name}: not an address`));
    const options = { ...to, ...TCP, ...attemptsWithin(timeoutMs) };
    const socket = certificates
      ? connectSecurely({ ...options, ...PEERS, ...ANY_HOST, ...certificates.options })
      : connect(options);
    const timeout = setTimeout(() => {
      socket.destroy();
      reject(new Error(`cannot connect to ${name}: no answer within ${Math.round(timeoutMs)} ms`));
    }, timeoutMs);
    const failed = (error: NodeJS.ErrnoException): void => {
      clearTimeout(timeout);
      const isUntrusted = socket instanceof TLSSocket && socket.authorizationError;
      const why = isUntrusted ? `${UNTRUSTED}: ` : "";
      reject(new Error(`cannot connect to ${name}: ${why}${error.code ?? error.message}`, { cause: error }));
    };
    socket.once("error", failed);
    socket.once(certificates ? "secureConnect" : "connect", () => {
      clearTimeout(timeout);
      socket.off("error", failed);
      note(socket);
      resolve(new RealStream(socket, certificates));
    });
  });
}

export class RealStream implements Stream {
  readonly remote: Address;
  readonly #socket: Socket;
  readonly #verifyPeer: ReturnType<typeof peerVerifierOf> | null;
  #handlers: StreamHandlers | undefined;
  /** The writes of this event loop turn, sent as one system call. One call per write is ten times as slow. */
  #corked: Uint8Array[] = [];
  #corkedBytes = 0;
  /** The close reason. Set once. */
  #reason: string | undefined;
  /** True once `onClose` has been called. */
  #isCloseReported = false;

  constructor(socket: Socket, certificates?: Certificates) {
    this.#socket = socket;
    this.remote = remoteAddress(socket);
    this.#verifyPeer = socket instanceof TLSSocket && certificates ? peerVerifierOf(socket, certificates) : null;
    socket.on("error", (error: NodeJS.ErrnoException) =>
      this.#end(`connection failed: ${error.code ?? error.message}`),
    );
    socket.on("end", () => {
      if (this.#reason !== undefined) return; // our own FIN was first: let it be delivered
      if (this.#handlers?.onEnd) return this.#handlers.onEnd();
      this.#end("closed by the other side");
      socket.destroy(); // the peer won't read what is still queued
    });
    socket.on("close", () => {
      this.#end("connection closed");
      this.#notifyClose();
    });
  }

  whyNot(node: string, isLate?: boolean): string | null {
    return this.#verifyPeer?.(node, isLate) ?? null;
  }

  open(handlers: StreamHandlers): void {
    assert(this.#handlers === undefined, "a stream is opened once");
    this.#handlers = handlers;
    // No data flows before there is a `data` listener. An error that occurred before `open` is reported now.
    this.listen(this.#socket, (chunk) => {
      if (this.#reason === undefined) handlers.onData(plainBytes(chunk));
    });
    if (this.#socket.closed) setImmediate(() => this.#notifyClose());
  }

  protected listen(socket: Socket, onChunk: (chunk: Buffer) => void): void {
    socket.on("data", onChunk);
  }

  write(bytes: Uint8Array): void {
    if (this.#reason !== undefined || bytes.length === 0) return;
    if (this.#corked.push(bytes) === 1) process.nextTick(() => this.#flush());
    this.#corkedBytes += bytes.length;
  }

  get queuedBytes(): number {
    return this.#corkedBytes + this.#socket.writableLength;
  }

  pause(paused: boolean): void {
    if (this.#reason !== undefined) return; // a closed stream only drains
    if (paused) this.#socket.pause();
    else this.#socket.resume();
  }

  close(): void {
    if (this.#reason !== undefined) return;
    this.#flush();
    this.#end("closed here");
    setImmediate(() => this.#notifyClose());
    // Unread bytes would make the kernel reset the connection and lose our last writes, so read and discard them.
    this.#socket.resume();
    this.#socket.end();
    const linger = setTimeout(() => this.#socket.destroy(), LINGER_MS);
    this.#socket.once("close", () => clearTimeout(linger));
  }

  #flush(): void {
    const chunks = this.#corked;
    if (chunks.length === 0) return;
    this.#corked = [];
    this.#corkedBytes = 0;
    if (this.#socket.destroyed) return;
    this.#socket.cork();
    const last = chunks.length - 1;
    for (let i = 0; i < last; i++) this.#socket.write(chunks[i] as Uint8Array);
    this.#socket.write(chunks[last] as Uint8Array, () => {
      if (this.#reason === undefined && this.queuedBytes === 0) this.#handlers?.onDrain?.();
    });
    this.#socket.uncork();
  }

  #end(reason: string): void {
    this.#reason ??= reason;
  }

  #notifyClose(): void {
    if (this.#isCloseReported || this.#handlers === undefined) return;
    this.#isCloseReported = true;
    this.#handlers.onClose(this.#reason ?? "connection closed");
  }
}

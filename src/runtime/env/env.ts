import type { Aead } from "../../kernel/aead.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { Histogram } from "../../kernel/histogram.ts";
import { splitHostPort } from "../../kernel/host-port.ts";
import type { Memory } from "../../kernel/memory-sizes.ts";
import type { Rng } from "../../kernel/rng.ts";
import type { Spans } from "../../kernel/span.ts";
import type { BlobStore } from "../../storage/blobs/blob-store.ts";
import type { RaftStore } from "../../storage/raft-store.ts";
import type { Store } from "../../storage/store.ts";
import type { Archives } from "./backup-target.ts";
import type { Cryptography } from "./cryptography.ts";
import type { MemoryAccount } from "./memory-account.ts";

// Dependency injection of all that is nondeterministic, so that the same node runs on a machine and in a deterministic simulation.

/** Everything that a node gets from outside: time, randomness, network and disk. `node/node.ts` runs unchanged on the real Env and on a
 *  simulated one. Any call that bypasses the Env would make simulated runs unrepeatable. */
export interface Env {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly rng: Rng;
  readonly network: Network;
  readonly disk: Disk;
  /** The memory that the node's work in progress holds. */
  readonly account: MemoryAccount;
  readonly sha256: Sha256;
  readonly aead: Aead;
  readonly cryptography: Cryptography;
  /** Random bytes that nobody can guess, for secrets. `rng` is not safe for those. */
  secretBytes(length: number): Uint8Array;
  /** Absent in an Env without backups. */
  readonly archives?: Archives;
  /** Absent if no keys for buckets are configured. */
  readonly wrappingKeys?: WrappingKeys;
  /** Absent if the node has no certificate. */
  readonly certificates?: OwnCertificates;
  /** The version of SQLite that stores the data, and its known bug, if any. Absent in a simulation. */
  readonly sqlite?: { readonly version: string; readonly fault: string | null };
  /** The last lines of this node's log. Absent in a simulation. */
  readonly recentLog?: () => readonly string[];
  /** Absent if no request is traced. */
  readonly spans?: Spans;
  /** The memory that this node may use. `sizesOf` returns the sizes that follow from it. Absent in a simulation. */
  readonly memory?: Memory;
  /** Resource statistics of this process. Absent in a simulation. */
  readonly process?: () => Promise<ProcessFigures>;
  /** How long the event loop has been busy since the process started. Absent in a simulation. */
  readonly loopBusyMs?: () => number;
  readonly log: Log;
  /** Absent: nothing is compressed. */
  readonly packing?: Compression;
}

/** Compresses what nodes send to other regions. */
export interface Compression {
  pack(bytes: Uint8Array): Promise<Uint8Array>;
  /** Rejects with InputError if the bytes are damaged, or would become more than `bytesMax`. */
  unpack(bytes: Uint8Array, bytesMax: number): Promise<Uint8Array>;
  /** Starts a gzip stream for a client. */
  gzip(): Gzip;
}

export interface Gzip {
  /** Compresses and flushes a piece, so that a reader can decode all of it at once. */
  add(piece: Uint8Array): Uint8Array;
  end(): Uint8Array;
}

/** Resource statistics of the process. A value is null if the operating system doesn't report it. */
export interface ProcessFigures {
  /** Since 1970. */
  readonly startedSeconds: number;
  readonly cpuSeconds: number;
  readonly memoryBytes: number;
  readonly openFiles: number | null;
  readonly openFilesMax: number | null;
  /** The bytes that the process has read from disks and written to them. Null if the system doesn't report them. */
  readonly diskBytes: { readonly read: number; readonly written: number } | null;
  /** The event loop's delay over the last minute or two. */
  readonly loopDelayMs: { readonly p50: number; readonly p99: number; readonly max: number };
  /** The latency of small durable writes in the data directory. Each call of `Env.process` starts another such write. */
  readonly diskSyncSeconds: Histogram;
  /** The lines of the log that standard output refused. */
  readonly droppedLogLines: number;
}

/** The keys that wrap the keys of buckets. They are stored outside the data directory. So if a wrapping key is destroyed, its bucket is
 *  lost in every copy of the directory. */
export interface WrappingKeys {
  /** Returns the AES keys of a bucket, the newest last. Rejects with an Error that says why the keys are unavailable. */
  find(bucket: string): Promise<readonly Uint8Array[] | "destroyed">;
  /** Destroys a bucket's keys permanently. Resolves to the steps that remain for the operator, or null if there are none. */
  destroy(bucket: string): Promise<string | null>;
}

/** This node's certificate, as its clients and peers see it. */
export interface OwnCertificates {
  /** The time from which this certificate and its authority's are both valid (ms of wall-clock time). */
  readonly beginsAtMs: number;
  /** The time at which this certificate or its authority's expires (ms of wall-clock time). */
  readonly expiresAtMs: number;
  /** Returns what the cluster knows about a node's current certificate. */
  known: (node: string) => KnownCertificate | undefined;
  /** True if connections without TLS are accepted, too, while a cluster changes over to certificates. */
  readonly takesPlain: boolean;
  /** Stops accepting connections without TLS, and closes all such connections. */
  refusePlain(): void;
  /** Checks the certificate files for changes now. */
  checkFiles(): Promise<void>;
}

export interface KnownCertificate {
  /** The SHA-256 of its public key, in hex. */
  readonly key: string;
  readonly fromMs: number;
}

export interface Clock {
  /** Wall-clock time in ms since 1970, for display and HLCs. It may jump. */
  wallMs(): number;
  /** A time that never goes back, for time-outs and rates. */
  monotonicMs(): number;
}

export interface Timer {
  cancel(): void;
}

export interface Timers {
  /** Calls `call` once, at least `delayMs` from now. */
  after(delayMs: number, call: () => void): Timer;
  /** Calls `call` after pending I/O has been handled. Long work uses this to yield to the event loop. */
  soon(call: () => void): void;
}

/** `host` is an IP address or a name. Port 0 asks for any free port when listening. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** A reliable, ordered stream of bytes. `open` sets the handlers once, before anything is delivered. */
export interface Stream {
  readonly remote: Address;
  open(handlers: StreamHandlers): void;
  /** Queues bytes. The stream buffers what it can't send yet, so callers must check `queuedBytes`. Does nothing after `close`. */
  write(bytes: Uint8Array): void;
  readonly queuedBytes: number;
  /** Pauses or resumes reading, which applies backpressure to the sender. */
  pause(paused: boolean): void;
  /** Closes the stream at once. `onClose` follows once. */
  close(): void;
  /** Checks the peer's certificate. Returns null if it proves that the peer is `node`, and otherwise the reason. Absent if streams have no
   *  certificates.
   *  @param isLate the peer may have been offline for a long time: a key that is known to be the peer's is then enough, even if its
   *  certificate isn't valid now */
  whyNot?(node: string, isLate?: boolean): string | null;
}

/** What a stream is for. Peers use mutual TLS if the Env has certificates. Gossip has its own keys. Postgres clients request TLS in
 *  plain text first. They and Redis clients are accepted without TLS only if the Env has no certificate. */
export type StreamUse = "gossip" | "peers" | "postgres" | "redis";

/** The paths of PEM files. */
export interface CertificateFiles {
  readonly cert: string;
  readonly key: string;
  /** The certificate of the authority that has signed all nodes' certificates. */
  readonly ca: string;
  /** The certificates of the authorities that sign clients' certificates. If absent, no client is asked for a certificate. */
  readonly clients?: string;
  /** See OwnCertificates. */
  readonly takesPlain?: boolean;
}

export interface StreamHandlers {
  onData(bytes: Uint8Array): void;
  /** Called when `queuedBytes` is back at zero. */
  onDrain?(): void;
  /** Called if a client of the Redis port has ended only its own side. The stream then stays open for writes until `close`. */
  onEnd?(): void;
  onClose(reason: string): void;
}

/** The bytes that a port has carried since it was opened, without the overhead of TLS. */
export interface Traffic {
  readonly receivedBytes: number;
  readonly sentBytes: number;
}

export interface DatagramSocket {
  readonly local: Address;
  /** Sends a datagram, which may be lost without notice. At most 65,507 bytes. */
  send(to: Address, bytes: Uint8Array): void;
  /** The size of the receive buffer that the kernel granted. */
  readonly receiveBufferBytes: number;
  /** Absent in a simulation. */
  traffic?(): Traffic;
  close(): void;
}

export interface Listener {
  readonly local: Address;
  /** Counts the accepted connections that are still open. Absent in a simulation. */
  connections?(): Promise<number>;
  /** Absent in a simulation. */
  traffic?(): Traffic;
  close(): Promise<void>;
}

/** A client's connection. All requests on one connection get the same object. */
export interface Connection {
  /** The client's IP address. */
  readonly from: string;
  /** Null if the client presented no certificate. */
  readonly certificate: ClientCertificate | null;
  /** Calls `call` once, when the connection ends. */
  onClose(call: () => void): void;
  /** Closes the connection at once. Its pending requests get no response. */
  drop(): void;
}

export interface ClientCertificate {
  /** The common name of the certificate's subject. */
  readonly name: string;
  readonly untilMs: number;
  /** Why the certificate doesn't prove who the client is; null if it does. */
  readonly wrong: string | null;
}

/** `body` is the complete body, which the handler may keep. It is given if it has already arrived, as most bodies do with their headers:
 *  reading it from the request would cost a copy and a wait. If `body` is absent, the handler reads the body from the request.
 *  `target` is the raw path and query; the request's URL may have lost dot segments. For `parts`, see `takesParts`. */
export type HttpHandler = (
  request: Request,
  body?: Uint8Array,
  by?: Connection,
  target?: string,
  parts?: AsyncGenerator<Uint8Array>,
) => Response | Promise<Response>;

/** A request that arrived in one read, as plain data. */
export interface BufferedRequest {
  readonly method: string;
  /** The raw path and query, still percent-encoded. */
  readonly target: string;
  readonly headers: HeaderView;
  /** The whole body, which the handler may keep. */
  readonly body: Uint8Array;
}

/** Finds headers by their names in lower case. */
export type HeaderView = Pick<Headers, "get" | "has">;

/** A response whose body is complete in memory. */
export interface BufferedResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array | null;
}

/** Handles requests as plain data, because a `Request`, a `Response` and their streams cost more than reading a record. Used for small,
 *  frequent requests. Returns null, without side effects, for a request that needs the HttpHandler. */
export type BufferedHandler = (request: BufferedRequest, by?: Connection) => Promise<BufferedResponse> | null;

/** A WebSocket that sends and receives whole messages. `open` sets the handlers once, before anything is delivered. */
export interface MessageSocket {
  open(handlers: { onMessage(message: Uint8Array): void; onClose(): void }): void;
  /** Queues a message. Does nothing after `close`. */
  send(message: Uint8Array): void;
  readonly queuedBytes: number;
  /** Closes with a code of RFC 6455 (1000 to 4999) and a reason. `onClose` follows once. */
  close(code: number, reason: string): void;
}

/** Handles a WebSocket upgrade request. Returns the function that receives the socket, or the response that refuses the upgrade. */
export type SocketHandler = (
  request: BufferedRequest,
  by?: Connection,
) => Promise<((socket: MessageSocket) => void) | BufferedResponse>;

export interface Network {
  /** Rejects if the address can't be bound. */
  bindDatagrams(local: Address, onPacket: (bytes: Uint8Array, from: Address) => void): Promise<DatagramSocket>;
  listen(local: Address, onStream: (stream: Stream) => void, use?: StreamUse): Promise<Listener>;
  /** Rejects if the connection isn't established within `timeoutMs`. */
  connect(to: Address, timeoutMs: number, use?: StreamUse): Promise<Stream>;
  /** @param buffered is tried first for requests that arrived in one read; `handler` gets all others
   *  @param sockets if absent, no request can be upgraded to a WebSocket */
  serveHttp(
    local: Address,
    handler: HttpHandler,
    limits: HttpLimits,
    buffered?: BufferedHandler,
    sockets?: SocketHandler,
  ): Promise<Listener>;
  /** Returns all IPv4 and IPv6 addresses of a name. If there are none, rejects with an Error that says why. */
  resolve(name: string, limits: ResolveLimits): Promise<readonly string[]>;
  /** Returns the SRV records of a name as DNS gives them, unchecked. Rejects like `resolve`. */
  resolveServices(name: string, limits: ResolveLimits): Promise<readonly unknown[]>;
  /** Sends a request to an external server. Resolves with any status, and rejects with an Error that says why if no complete response
   *  arrives. Redirects are not followed, because the headers may hold a secret. */
  httpGet(request: HttpGet): Promise<HttpGetResponse>;
}

export interface LookupLimits {
  readonly timeoutMs: number;
  /** Aborts the lookup, which then rejects. */
  readonly signal: AbortSignal;
}

export interface ResolveLimits extends LookupLimits {
  /** The DNS server to query. If absent, the system's resolver is used (with hosts file and search list). */
  readonly server?: Address | undefined;
}

export interface HttpGet extends LookupLimits {
  readonly secure: boolean;
  readonly server: Address;
  /** Path and query, already escaped. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  /** Certificates (PEM) to trust instead of the system's. */
  readonly ca?: string | undefined;
  /** A longer body is a failure. Null: resolve as soon as the headers arrive, and discard the body. */
  readonly bodyBytesMax: number | null;
  /** GET if absent. */
  readonly method?: "GET" | "HEAD";
}

export interface HttpGetResponse {
  readonly status: number;
  readonly body: string;
  /** The header `Location`, for a request that discards the body. */
  readonly location?: string | undefined;
}

/** A listener reads each limit when it needs it, so these may change while it listens; only `headerBytes` may not. */
export interface HttpLimits {
  /** A request gets 408 if its headers aren't complete within this time, or if less than 64 KiB of its body arrive in such a period. A
   *  body that keeps flowing may be of any length. */
  readonly requestTimeoutMs: number;
  /** How long a connection without requests is kept. 65 s if absent. */
  readonly idleTimeoutMs?: number;
  readonly headerBytes: number;
  readonly connections: number;
  /** The most bytes of one WebSocket message. A longer one ends the socket with code 4413. 1 MiB if absent. */
  readonly messageBytes?: number;
  /** True if a path may have `.` or `..` between slashes, as keys of S3 do. */
  readonly takesAnyPath?: boolean;
  /** True if the handler reads the body from `parts` when given, and closes that generator. The first read then sends `100 Continue`. */
  readonly takesParts?: boolean;
}

export interface Disk {
  /** Opens or creates the store in a data directory. Rejects with an InputError that says what to do.
   *  @param use a node has many shard stores, so each of them uses less memory and disk space */
  openStore(dataDir: string, use?: "shard"): Promise<Store>;
  /** Reads the settings of a store that another process may have open. Only a real disk has other processes. */
  peekSettings?(dataDir: string): Promise<ReadonlyMap<string, string>>;
  /** Returns the names of the data directories in a folder; none if the folder doesn't exist. */
  listStores(folder: string): Promise<readonly string[]>;
  /** Removes a data directory whose store is closed. After a crash, the directory is either complete or gone. */
  removeStore(dataDir: string): Promise<void>;
  /** Opens a member's Raft state in a data directory, and creates nothing there yet. Rejects with an InputError that says what to do. */
  openRaftStore(dataDir: string): Promise<RaftStore>;
  /** Opens the blob files in a data directory. Nothing is created before the first write. */
  openBlobs(dataDir: string): BlobStore;
  /** Reads a small file that the platform provides (a token, a certificate). Rejects with an Error that says why. */
  readText(path: string, bytesMax: number): Promise<string>;
}

/** Append-only text files in a folder of their own. All methods reject with an Error that says why. */
export interface LineFiles {
  /** Returns the names of the files; none if the folder doesn't exist yet. */
  list(): Promise<readonly string[]>;
  read(name: string): Promise<string>;
  /** Writes text at the end of a file, durably. @param at the number of bytes that stay before the new text */
  write(name: string, at: number, bytes: Uint8Array): Promise<void>;
  remove(name: string): Promise<void>;
}

export interface Log {
  info(event: string, fields?: Record<string, unknown>): void;
  warn(event: string, fields?: Record<string, unknown>): void;
  error(event: string, fields?: Record<string, unknown>): void;
  debug(event: string, fields?: Record<string, unknown>): void;
  child(fields: Record<string, unknown>): Log;
}

export function formatAddress(address: Address): string {
  return address.host.includes(":") ? `[${address.host}]:${address.port}` : `${address.host}:${address.port}`;
}

/** Parses `host:port` or `[v6]:port`. Throws InputError `bad-address`. */
export function parseAddress(text: string): Address {
  const address = splitHostPort(text);
  if (!address)
    throw new InputError("bad-address", `${JSON.stringify(text)} is no address: write host:port, or [v6]:port`);
  return address;
}

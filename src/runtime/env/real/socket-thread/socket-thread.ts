import { EventEmitter } from "node:events";
import { extname } from "node:path";
import type { SecureContextOptions } from "node:tls";
import { Worker } from "node:worker_threads";
import { InternalError } from "../../../../kernel/assert.ts";
import { type Address, formatAddress, type HttpLimits } from "../../env.ts";
import { bindError } from "../node-types.ts";
import { BatchReader, BatchWriter, EVENT } from "./batches.ts";
import { RelayedSocket } from "./relayed-socket.ts";
import type { AcceptLimits, ThreadSetup } from "./sockets.worker.ts";

// Offloads a port's sockets and TLS to a worker thread. This is the main thread's end: it starts and stops the worker, and turns its
// events into RelayedSockets.

// The worker is next to this file, both in the compiled output and in the package (bin/program.mjs).
const WORKER = new URL(`./sockets.worker${extname(import.meta.url)}`, import.meta.url);
/** There is no event for changed limits, so they are checked with each batch, and at this interval on a quiet port. */
const LIMITS_CHECK_MS = 1_000;

export interface ThreadParts extends Pick<ThreadSetup, "local" | "options" | "lingerMs"> {
  readonly limits: HttpLimits;
  readonly onSocket: (socket: RelayedSocket) => void;
  /** Called for connections that were over the limit. */
  readonly onDrop: (count: number) => void;
  /** Called when a connection could not be accepted. */
  readonly onError: (error: Error) => void;
}

/** Emits `close` when the thread has ended. If it ends without `close()`, an uncatchable InternalError is thrown. That stops the node,
 *  as the same fault on the main thread would: a node that no client can reach must not look healthy to its peers. */
export class SocketThread extends EventEmitter {
  /** Resolves to the bound address. Rejects with InputError `cannot-bind`, or with the reason why the thread didn't start. */
  readonly listening: Promise<Address>;
  readonly #parts: ThreadParts;
  readonly #worker: Worker;
  readonly #out: BatchWriter;
  readonly #sockets = new Map<number, RelayedSocket>();
  readonly #limitsTimer: NodeJS.Timeout;
  #sentLimits: AcceptLimits;
  /** Null once the port is bound. */
  #starting: { resolve(local: Address): void; reject(error: Error): void } | null = null;
  #isClosing = false;

  constructor(parts: ThreadParts) {
    super();
    const { local, options, limits, lingerMs } = parts;
    this.#parts = parts;
    this.#sentLimits = acceptLimitsOf(limits);
    const setup: ThreadSetup = { local, options, lingerMs, limits: this.#sentLimits, headerBytes: limits.headerBytes };
    this.#worker = new Worker(WORKER, { workerData: setup });
    this.#out = new BatchWriter(this.#worker);
    this.#limitsTimer = setInterval(() => this.#sendChangedLimits(), LIMITS_CHECK_MS).unref();
    this.listening = new Promise((resolve, reject) => {
      this.#starting = { resolve, reject };
    });
    let reason = "it gave no reason";
    this.#worker.on("error", (error) => {
      reason = (error instanceof Error && error.stack) || String(error);
    });
    this.#worker.on("exit", () => this.#onExit(reason));
    this.#worker.on("message", (batch: ArrayBuffer) => {
      this.#sendChangedLimits();
      for (const event = new BatchReader(batch); event.next();) this.#onEvent(event);
    });
  }

  /** Excludes connections that are still in their TLS handshake, which only the thread knows. */
  get connections(): number {
    return this.#sockets.size;
  }

  /** Applies from the next connection on. */
  setSecureContext(options: SecureContextOptions): void {
    this.#out.addJson(EVENT.certificates, 0, options);
    this.#out.flush();
  }

  /** Stops accepting. The thread ends with its last connection. */
  close(): void {
    this.#isClosing = true;
    this.#out.add(EVENT.stop, 0);
    this.#out.flush();
  }

  /** Ends the thread, and all connections with it. */
  terminate(): void {
    this.#isClosing = true;
    void this.#worker.terminate();
  }

  #onEvent(event: BatchReader): void {
    const socket = this.#sockets.get(event.id);
    if (event.kind === EVENT.request) socket?.receive(event.bytes(), event.words());
    else if (event.kind === EVENT.data) socket?.receive(event.bytes(), null);
    else if (event.kind === EVENT.credit) socket?.receiveCredit(event.count());
    else if (event.kind === EVENT.end) socket?.receiveEnd();
    else if (event.kind === EVENT.closed) socket?.receiveClose();
    else if (event.kind === EVENT.open) this.#open(event);
    else if (event.kind === EVENT.dropped) this.#parts.onDrop(event.count());
    else if (event.kind === EVENT.error) this.#onError(Object.assign(new Error(), event.json<object>()));
    else if (event.kind === EVENT.listening) {
      this.#starting?.resolve(event.json());
      this.#starting = null;
    }
  }

  #open(event: BatchReader): void {
    const { id } = event;
    // As in Node's own servers: the HTTP server keeps a half-closed connection, and the HTTPS server ends it.
    const socket = new RelayedSocket(id, event.json(), this.#out, this.#parts.options.cert === undefined);
    this.#sockets.set(id, socket);
    socket.once("close", () => this.#sockets.delete(id));
    if (this.#isClosing) socket.destroy();
    else this.#parts.onSocket(socket);
  }

  #onError(error: Error): void {
    if (this.#starting) {
      this.#starting.reject(bindError(this.#parts.local, error));
      this.terminate();
    } else this.#parts.onError(error);
  }

  #onExit(reason: string): void {
    clearInterval(this.#limitsTimer);
    for (const socket of this.#sockets.values()) socket.destroy();
    this.emit("close");
    if (this.#isClosing) return;
    const at = formatAddress(this.#parts.local);
    const error = new InternalError(
      `the thread for the sockets of ${at} has ended (client.threads = 0 does without it): ${reason}`,
    );
    if (!this.#starting) throw error;
    this.#starting.reject(error);
  }

  #sendChangedLimits(): void {
    const { connections, requestTimeoutMs } = this.#parts.limits;
    if (connections === this.#sentLimits.connections && requestTimeoutMs === this.#sentLimits.silentMs) return;
    this.#sentLimits = acceptLimitsOf(this.#parts.limits);
    this.#out.addJson(EVENT.limits, 0, this.#sentLimits);
  }
}

function acceptLimitsOf({ connections, requestTimeoutMs }: HttpLimits): AcceptLimits {
  return { connections, silentMs: requestTimeoutMs };
}

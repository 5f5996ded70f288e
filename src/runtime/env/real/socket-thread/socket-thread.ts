import { EventEmitter } from "node:events";
import { extname } from "node:path";
import type { SecureContextOptions } from "node:tls";
import { Worker } from "node:worker_threads";
import { InternalError } from "../../../../core/kernel/assert.ts";
import { type Address, formatAddress, type HttpLimits } from "../../env.ts";
import { bindError } from "../node-types.ts";
import { BatchReader, BatchWriter, EVENT } from "./batches.ts";
import { RelayedSocket } from "./relayed-socket.ts";
import type { AcceptLimits, ThreadSetup } from "./sockets.worker.ts";

// Offloads a port's sockets and TLS to a worker thread. This is the main thread's end: it starts and stops the worker, and turns its
// events into RelayedSockets.

// The worker lies beside this file: compiled, and in the package (bin/bundle.mjs).
const WORKER = new URL(`./sockets.worker${extname(import.meta.url)}`, import.meta.url);
/** Nothing announces changed limits. They are compared with each batch, and this often on a port that is quiet. */
const LIMITS_LOOK_MS = 1_000;

export interface ThreadParts extends Pick<ThreadSetup, "local" | "options" | "lingerMs"> {
  readonly limits: HttpLimits;
  readonly onSocket: (socket: RelayedSocket) => void;
  /** Called for connections that were over the limit. */
  readonly onDrop: (count: number) => void;
  /** Called when a connection could not be accepted. */
  readonly onError: (error: Error) => void;
}

/** Emits `close` when the thread has ended. If it ends without `close()`, an InternalError is thrown that nobody can catch. That stops
 *  the node, as the same fault on the main thread would: peers must not take a node for healthy that no client can reach. */
export class SocketThread extends EventEmitter {
  /** Resolves to the bound address. Rejects with InputError `cannot-bind`, or with the reason why the thread didn't start. */
  readonly listening: Promise<Address>;
  readonly #parts: ThreadParts;
  readonly #worker: Worker;
  readonly #out: BatchWriter;
  readonly #sockets = new Map<number, RelayedSocket>();
  readonly #looks: NodeJS.Timeout;
  #told: AcceptLimits;
  /** Null once the port is bound. */
  #starting: { resolve(local: Address): void; reject(error: Error): void } | null = null;
  #isClosing = false;

  constructor(parts: ThreadParts) {
    super();
    const { local, options, limits, lingerMs } = parts;
    this.#parts = parts;
    this.#told = acceptLimitsOf(limits);
    const setup: ThreadSetup = { local, options, lingerMs, limits: this.#told, headerBytes: limits.headerBytes };
    this.#worker = new Worker(WORKER, { workerData: setup });
    this.#out = new BatchWriter(this.#worker);
    this.#looks = setInterval(() => this.#tellLimits(), LIMITS_LOOK_MS).unref();
    this.listening = new Promise((resolve, reject) => {
      this.#starting = { resolve, reject };
    });
    let reason = "it gave no reason";
    this.#worker.on("error", (error) => {
      reason = (error instanceof Error && error.stack) || String(error);
    });
    this.#worker.on("exit", () => this.#onExit(reason));
    this.#worker.on("message", (batch: ArrayBuffer) => {
      this.#tellLimits();
      for (const event = new BatchReader(batch); event.next(); ) this.#take(event);
    });
  }

  /** Those that are still in their TLS handshake are known only to the thread. */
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

  #take(event: BatchReader): void {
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
    // As in Node's own servers: that of HTTP keeps a half-closed connection, and that of HTTPS ends it.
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
    clearInterval(this.#looks);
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

  #tellLimits(): void {
    const { connections, requestTimeoutMs } = this.#parts.limits;
    if (connections === this.#told.connections && requestTimeoutMs === this.#told.silentMs) return;
    this.#told = acceptLimitsOf(this.#parts.limits);
    this.#out.addJson(EVENT.limits, 0, this.#told);
  }
}

function acceptLimitsOf({ connections, requestTimeoutMs }: HttpLimits): AcceptLimits {
  return { connections, silentMs: requestTimeoutMs };
}

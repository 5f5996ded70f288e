import type { Connection, Stream, Timer } from "../../runtime/env/env.ts";
import { Client, type ClientParts } from "./client.ts";
import { CommandReader } from "./command-reader.ts";
import { errorReply } from "./refusals.ts";
import { encodeReply, type Reply, sizeOf } from "./replies.ts";
import { Session, type SessionParts } from "./session.ts";

// Connects one client's stream to its session, with backpressure and limits on memory.

/** How long a client may take to log in, and the largest command until then. */
const LOGIN_MS = 10_000;
const LOGIN_BYTES = 32_768;
/** While commands run, the stream is paused once this much input waits. */
const INPUT_BYTES = 2 ** 20;
/** The most memory for one connection's commands and unread replies. Input is not paused for a slow reader: many clients send a whole
 *  pipeline before they read, and would wait for ever. */
export const CONNECTION_BYTES_MAX: number = 64 * 2 ** 20;

export interface ConnectionParts extends SessionParts, ClientParts {
  /** Called when the memory of a connection has changed by this much. */
  onGrowth(bytes: number): void;
  onEnd(connection: RedisConnection): void;
}

export class RedisConnection implements Connection {
  readonly from: string;
  readonly certificate = null;
  readonly #parts: ConnectionParts;
  readonly #stream: Stream;
  readonly #client: Client;
  readonly #session: Session;
  readonly #loginTimer: Timer | null;
  readonly #closeListeners: (() => void)[] = [];
  #reader = new CommandReader();
  /** Replies that are encoded and not yet written to the stream. */
  #unsent = "";
  /** The memory of replies that are not complete yet. */
  #heldBytes = 0;
  #reportedBytes = 0;
  #isBusy = false;
  #isPaused = false;
  /** True once this side has ended the connection. If only the client has, the commands that it sent before still run. */
  #isDropped = false;
  #isClosed = false;

  constructor(parts: ConnectionParts, stream: Stream, number: number, idPrefix: string) {
    this.from = stream.remote.host;
    this.#parts = parts;
    this.#stream = stream;
    this.#client = new Client(parts, this, number, idPrefix);
    this.#session = new Session(parts, this.#client, {
      send: (reply) => this.#send(reply),
      hold: (bytes) => this.#hold(bytes),
      close: () => this.drop(),
    });
    const dropStranger = (): void => void (this.#client.needsLogin && this.drop());
    this.#loginTimer = this.#client.needsLogin ? parts.env.timers.after(LOGIN_MS, dropStranger) : null;
  }

  open(): void {
    this.#stream.open({
      onData: (bytes) => this.#receive(bytes),
      onDrain: () => this.measure(),
      onClose: () => this.#end(),
    });
  }

  onClose(call: () => void): void {
    if (this.#isClosed) call();
    else this.#closeListeners.push(call);
  }

  /** Sends the replies so far, and closes the connection. */
  drop(): void {
    this.#write();
    this.#isDropped = true;
    this.#reader = new CommandReader();
    this.#stream.close();
  }

  /** Closes the connection because of its memory. */
  evict(reason: string): void {
    this.#parts.env.log.warn("redis.closed", { from: this.from, reason });
    this.#unsent = "";
    this.#send({ error: `ERR ${reason}` });
    this.drop();
    this.measure();
  }

  /** Reports and returns the memory that this connection takes. */
  measure(): number {
    const waiting =
      this.#reader.bytes + this.#session.bytes + this.#heldBytes + this.#unsent.length + this.#stream.queuedBytes;
    const bytes = this.#isDropped || this.#isClosed ? 0 : waiting;
    const growth = bytes - this.#reportedBytes;
    this.#reportedBytes = bytes;
    if (bytes > CONNECTION_BYTES_MAX)
      this.evict(`a connection's commands and unread replies have at most ${CONNECTION_BYTES_MAX} bytes`);
    if (growth !== 0) this.#parts.onGrowth(growth);
    return bytes;
  }

  #receive(bytes: Uint8Array): void {
    this.#reader.push(bytes);
    this.measure();
    if (!this.#isBusy) void this.#work();
    else if (this.#reader.bytes > INPUT_BYTES) this.#pause(true);
  }

  /** Runs commands until the input has no complete one. Never rejects. */
  async #work(): Promise<void> {
    this.#isBusy = true;
    try {
      for (let words = this.#next(); words; ) {
        const checking = this.#client.check();
        if (checking) await checking;
        const taking = this.#session.take(words);
        if (taking) {
          await taking;
          this.#write();
        }
        words = this.#next();
        if (words) continue;
        await this.#session.flush();
        this.#write();
        words = this.#next();
      }
    } catch (error) {
      await this.#session.flush();
      this.#send(errorReply(error, this.#parts.env));
      this.drop();
    }
    this.#isBusy = false;
    this.#pause(false);
  }

  #next(): readonly string[] | null {
    return this.#reader.next(this.#client.needsLogin ? LOGIN_BYTES : this.#parts.config.limits.bodyBytes);
  }

  #pause(isPaused: boolean): void {
    if (isPaused !== this.#isPaused) this.#stream.pause(isPaused);
    this.#isPaused = isPaused;
  }

  #hold(bytes: number): boolean {
    this.#heldBytes = bytes;
    this.measure();
    return !this.#isDropped && !this.#isClosed;
  }

  #send(reply: Reply): void {
    this.#heldBytes = 0;
    if (this.#isDropped || this.#isClosed) return;
    // A reply that repeats one value, as HMGET can, takes much more memory once it is encoded.
    if (Array.isArray(reply) && !this.#hold(sizeOf(reply))) return;
    this.#heldBytes = 0;
    this.#unsent += encodeReply(reply, this.#client.version);
  }

  #write(): void {
    if (this.#unsent === "") return;
    this.#stream.write(Buffer.from(this.#unsent, "latin1"));
    this.#unsent = "";
    this.measure();
  }

  #end(): void {
    this.#isClosed = true;
    this.#loginTimer?.cancel();
    this.measure();
    for (const call of this.#closeListeners) call();
    this.#parts.onEnd(this);
  }
}

import { Signal } from "../../runtime/async/signal.ts";
import type { Connection, Stream, Timer } from "../../runtime/env/env.ts";
import { Client, type ClientParts } from "./client.ts";
import { CommandReader, sizeOfWords, type Words } from "./command-reader.ts";
import { PubSubCommands } from "./pubsub/commands.ts";
import { Subscriber } from "./pubsub/subscriber.ts";
import { errorReply } from "./refusals.ts";
import { encodeReply, type Reply, sizeOf } from "./replies.ts";
import { Session, type SessionParts } from "./session.ts";

// Connects one client's stream to its session, with backpressure and limits on memory.

/** How long a client may take to log in, and the largest command until then. */
export const LOGIN_MS = 10_000;
export const LOGIN_BYTES = 32_768;
/** While commands run, the stream is paused once this much input waits. */
const INPUT_BYTES = 2 ** 20;
/** Commands wait for a client that has not read this much. */
const OUTPUT_BYTES = 2 ** 20;
/** Many clients send a whole pipeline before they read. So input is still accepted meanwhile, and with this much of it, commands run on. */
const BACKLOG_BYTES = 16 * 2 ** 20;
/** The most memory for one connection's commands and unread replies. */
export const CONNECTION_BYTES_MAX: number = 64 * 2 ** 20;
/** After this time, a pipeline yields to the event loop. Reads of cached records would never do so by themselves. */
const TURN_MS = 10;

export interface ConnectionParts extends SessionParts, ClientParts {
  /** Called when the memory of a connection has changed by this much. */
  onGrowth(bytes: number): void;
  /** Called when a connection is closed, and none of its commands runs any more. */
  onEnd(connection: RedisConnection): void;
}

export class RedisConnection implements Connection {
  readonly from: string;
  readonly certificate = null;
  readonly #parts: ConnectionParts;
  readonly #stream: Stream;
  readonly #client: Client;
  readonly #session: Session;
  readonly #subscriber: Subscriber;
  readonly #loginTimer: Timer | null;
  readonly #closeListeners: (() => void)[] = [];
  /** Fires when a wait for the client may be over. */
  readonly #changed = new Signal();
  #reader = new CommandReader();
  /** Replies that are encoded and not yet written to the stream. */
  #unsent = "";
  /** Messages that the running command has published to its own connection. They follow its reply. */
  #ownMessages = "";
  #isWriteDue = false;
  /** The memory of the command that the session is taking, and of a reply that is not complete yet. */
  #takenBytes = 0;
  #heldBytes = 0;
  #reportedBytes = 0;
  #turnEndMs = 0;
  #isBusy = false;
  #isPaused = false;
  /** True once the client has ended its side. The commands that it sent before still run. */
  #isInputOver = false;
  /** True once this side has ended the connection. No command runs after that. */
  #isDropped = false;
  /** True once replies can't be delivered. */
  #isClosed = false;

  constructor(parts: ConnectionParts, stream: Stream, number: number, idPrefix: string) {
    this.from = stream.remote.host;
    this.#parts = parts;
    this.#stream = stream;
    this.#client = new Client(parts, this, number, idPrefix);
    this.#subscriber = new Subscriber(parts.server.broker, parts.access, this.#client, {
      send: (reply) => this.#send(reply),
      push: (reply, isOwn) => this.#push(reply, isOwn),
      refuse: (error) => this.#refuse(error),
    });
    const pubSub = new PubSubCommands(parts.server.broker, parts.db.router.everywhere, this.#client, this.#subscriber);
    this.#session = new Session(parts, this.#client, pubSub, {
      send: (reply) => this.#send(reply),
      hold: (bytes) => this.#hold(bytes),
      close: () => this.#stop(),
      isDropped: () => this.#isDropped,
    });
    const dropStranger = (): void => void (this.#client.needsLogin && this.drop());
    this.#loginTimer = this.#client.needsLogin ? parts.env.timers.after(LOGIN_MS, dropStranger) : null;
  }

  open(): void {
    this.#stream.open({
      onData: (bytes) => this.#receive(bytes),
      onDrain: () => this.#settle(),
      onEnd: () => {
        this.#isInputOver = true;
        this.#settle();
      },
      onClose: () => this.#closed(),
    });
  }

  onClose(call: () => void): void {
    if (this.#isClosed) call();
    else this.#closeListeners.push(call);
  }

  /** Closes the connection without waiting for the client to read. */
  drop(): void {
    this.#stop();
    this.#write();
    this.#stream.close();
    this.#closed();
  }

  /** Closes the connection because of its memory. */
  evict(reason: string): void {
    this.#parts.env.log.warn("redis.closed", { from: this.from, reason });
    this.#send({ error: `ERR connection closed: ${reason}` });
    this.drop();
  }

  /** Reports and returns the memory that this connection takes. */
  measure(): number {
    const held = this.#session.bytes + this.#heldBytes + this.#subscriber.bytes + this.#ownMessages.length;
    const input = this.#isDropped ? 0 : this.#reader.bytes + this.#takenBytes + held;
    const bytes = input + (this.#isClosed ? 0 : this.#unsent.length + this.#stream.queuedBytes);
    const growth = bytes - this.#reportedBytes;
    if (bytes > CONNECTION_BYTES_MAX) {
      this.evict(`a connection's commands and unread replies have at most ${CONNECTION_BYTES_MAX} bytes`);
      return 0;
    }
    this.#reportedBytes = bytes;
    if (growth !== 0) this.#parts.onGrowth(growth);
    return bytes;
  }

  #receive(bytes: Uint8Array): void {
    if (this.#isDropped) return;
    this.#reader.push(bytes);
    this.measure();
    if (!this.#isBusy) return void this.#work();
    if (this.#reader.bytes > INPUT_BYTES) this.#pause(true);
    this.#changed.notify();
  }

  /** Runs commands until the input has no complete one. Never rejects. */
  async #work(): Promise<void> {
    this.#isBusy = true;
    this.#turnEndMs = this.#parts.env.clock.monotonicMs() + TURN_MS;
    try {
      for (let words = this.#next(); words;) {
        const checking = this.#client.check();
        if (checking) await checking;
        const taking = this.#session.take(words);
        if (taking) {
          this.#takenBytes = sizeOfWords(words);
          await taking;
          this.#takenBytes = 0;
          await this.#hold(0);
        }
        words = this.#next();
        if (words) continue;
        await this.#session.flush();
        await this.#hold(0);
        words = this.#next();
      }
    } catch (error) {
      await this.#session.flush();
      this.#send(errorReply(error, this.#parts.env));
      this.#stop();
      this.#write();
    }
    this.#isBusy = false;
    this.#pause(false);
    this.#settle();
  }

  #next(): Words | null {
    return this.#reader.next(this.#client.needsLogin ? LOGIN_BYTES : this.#parts.config.limits.bodyBytes);
  }

  #pause(isPaused: boolean): void {
    if (isPaused !== this.#isPaused) this.#stream.pause(isPaused);
    this.#isPaused = isPaused;
  }

  /** Also sends the replies so far, waits for a slow reader, and yields to other clients. */
  async #hold(bytes: number): Promise<boolean> {
    const { clock, timers } = this.#parts.env;
    this.#heldBytes = bytes;
    this.#write();
    this.measure();
    while (!this.#isClosed && this.#stream.queuedBytes > OUTPUT_BYTES && this.#reader.bytes < BACKLOG_BYTES) {
      this.#pause(false);
      await this.#changed.wait();
    }
    if (clock.monotonicMs() > this.#turnEndMs) {
      await new Promise<void>((resolve) => timers.soon(resolve));
      this.#turnEndMs = clock.monotonicMs() + TURN_MS;
    }
    return !this.#isDropped;
  }

  #send(reply: Reply): void {
    // A reply that is too large is never encoded.
    this.#heldBytes = Array.isArray(reply) ? sizeOf(reply) : 0;
    if (this.#heldBytes > 0) this.measure();
    this.#heldBytes = 0;
    if (!this.#isDropped && !this.#isClosed)
      this.#unsent += encodeReply(reply, this.#client.version) + this.#ownMessages;
    this.#ownMessages = "";
  }

  /** Never waits for the client: one that reads too slowly reaches its limit on memory. */
  #push(reply: Reply, isOwn: boolean): void {
    if (this.#isDropped || this.#isClosed) return;
    if (isOwn) this.#ownMessages += encodeReply(reply, this.#client.version);
    else this.#unsent += encodeReply(reply, this.#client.version);
    this.measure();
    if (this.#isWriteDue) return;
    this.#isWriteDue = true;
    this.#parts.env.timers.soon(() => {
      this.#isWriteDue = false;
      if (!this.#isClosed) this.#write();
      this.measure();
    });
  }

  /** Closes the connection of a subscriber that has lost its rights. */
  #refuse(error: unknown): void {
    const reply = errorReply(error, this.#parts.env);
    this.#client.staysAfter(reply, "GET");
    this.#send(reply);
    this.drop();
  }

  #write(): void {
    if (this.#unsent !== "") this.#stream.write(Buffer.from(this.#unsent, "latin1"));
    this.#unsent = "";
  }

  /** Discards the input. The connection is closed once the client has the replies so far. */
  #stop(): void {
    this.#isDropped = true;
    this.#reader = new CommandReader();
    this.#subscriber.clear();
  }

  /** Follows each change of the stream, and the end of the work. */
  #settle(): void {
    this.measure();
    this.#changed.notify();
    if (this.#isBusy) return;
    if (this.#isClosed) {
      this.#stop();
      this.measure();
      this.#parts.onEnd(this);
    } else if ((this.#isInputOver || this.#isDropped) && this.#stream.queuedBytes === 0) this.drop();
  }

  #closed(): void {
    this.#isClosed = true;
    this.#loginTimer?.cancel();
    for (const call of this.#closeListeners.splice(0)) call();
    this.#settle();
  }
}

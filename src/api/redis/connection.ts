import { NoMemory } from "../../db/api.ts";
import { Signal } from "../../runtime/async/signal.ts";
import type { Connection, Stream, Timer } from "../../runtime/env/env.ts";
import { Client, type ClientParts } from "./client.ts";
import { CommandReader, sizeOfWords, type Words } from "./command-reader.ts";
import { ClientProgress, type Holder } from "./connection-memory.ts";
import { type Chunk, OutputQueue } from "./output-queue.ts";
import { PubSubCommands } from "./pubsub/commands.ts";
import type { Push } from "./pubsub/message.ts";
import { Subscriber } from "./pubsub/subscriber.ts";
import { errorReply } from "./refusals.ts";
import type { Reply } from "./replies.ts";
import { REPLY_COPIES, Room, SMALL_BYTES, WAIT_MS } from "./room.ts";
import { Session, type SessionParts } from "./session.ts";

// Connects one client's stream to its session, with backpressure and limits on memory.

/** How long a client may take to log in, and the largest command until then. */
export const LOGIN_MS = 10_000;
export const LOGIN_BYTES = 32_768;
/** While commands run, the stream is paused once this much input waits. */
const INPUT_BYTES = 2 ** 20;
/** An unfinished command may keep this much input for as long as its client likes. Thousands of connections may do so. */
const UNFINISHED_BYTES = 2 ** 10;
/** Commands wait for a client that has not read this much. */
const OUTPUT_BYTES = 2 ** 20;
/** Many clients send a whole pipeline before they read. So input is still accepted meanwhile, and with this much of it, commands run on. */
const BACKLOG_BYTES = 16 * 2 ** 20;
/** The most memory for one connection's commands and unread replies. */
export const CONNECTION_BYTES_MAX: number = 64 * 2 ** 20;
/** A command exists as input and as words, and later as words, as values and as log entries. */
const COMMAND_COPIES = 3;
/** A large command is admitted only if this much stays free. Commands that filled the account would all wait for room for their replies. */
const SPARED_BYTES = 4 * 2 ** 20;
/** After this time, a pipeline yields to the event loop. Reads of cached records would never do so by themselves. */
const TURN_MS = 10;

export type ConnectionParts = SessionParts & ClientParts;

export class RedisConnection implements Connection, Holder {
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
  readonly #output: OutputQueue;
  /** For the reply of the running command, until it is in the output. */
  readonly #replyRoom: Room;
  /** For a growth of the commands, until `#measure` counts it. */
  readonly #commandRoom: Room;
  readonly #reading = new ClientProgress();
  readonly #sending = new ClientProgress();
  /** Messages that the running command has published to its own connection, and their size. They follow its reply. */
  #ownMessages: Chunk[] = [];
  #ownMessageBytes = 0;
  #isWriteDue = false;
  /** The size of the commands for which there was room: those in the session, and the next one. */
  #admittedBytes = 0;
  /** The size of the command that the session is taking. */
  #takenBytes = 0;
  #reportedBytes = 0;
  #receivedBytes = 0;
  /** The output that the stream had been given at the last tick. */
  #offeredBytes = 0;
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
    this.#output = new OutputQueue(stream);
    this.#replyRoom = new Room(parts.env, REPLY_COPIES);
    this.#commandRoom = new Room(parts.env, COMMAND_COPIES);
    this.#client = new Client(parts, this, number, idPrefix);
    this.#subscriber = new Subscriber(parts.server.broker, parts.access, this.#client, {
      send: (reply) => this.#send(reply),
      push: (message, isOwn) => this.#push(message, isOwn),
      mustKeep: (bytes) => this.#mustKeep(bytes),
      refuse: (error) => this.#refuse(error),
    });
    const pubSub = new PubSubCommands(parts.server.broker, parts.db.router.everywhere, this.#client, this.#subscriber);
    this.#session = new Session(parts, this.#client, pubSub, {
      send: (reply) => this.#send(reply),
      room: this.#replyRoom,
      hold: (bytes) => this.#hold(bytes),
      mustKeep: (bytes) => this.#mustKeep(bytes),
      close: () => this.#stop(),
      isDropped: () => this.#isDropped,
      isClosed: () => this.#isClosed,
    });
    const dropStranger = (): void => void (this.#client.needsLogin && this.drop());
    this.#loginTimer = this.#client.needsLogin ? parts.env.timers.after(LOGIN_MS, dropStranger) : null;
  }

  open(): void {
    this.#stream.open({
      onData: (bytes) => this.#receive(bytes),
      onDrain: () => {
        this.#write();
        this.#settle();
      },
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

  get bytes(): number {
    return this.#reportedBytes - this.#output.ownBytes + this.#output.unreadBytes;
  }

  tick(): boolean {
    if (this.#isClosed) return false;
    this.#write();
    this.#settle();
    const { sentBytes, writtenBytes, unreadBytes } = this.#output;
    const holdsLittle = this.#admittedBytes <= SMALL_BYTES && this.#reader.bytes <= UNFINISHED_BYTES;
    if (this.#isBusy || holdsLittle) this.#sending.reset();
    const isSlowSender = this.#sending.tick(this.#receivedBytes, Number.POSITIVE_INFINITY);
    // A busy node passes on only a piece in each turn of its event loop. That is not the fault of a client that takes each piece.
    const hasTakenAll = sentBytes >= this.#offeredBytes;
    this.#offeredBytes = writtenBytes;
    return this.#reading.tick(sentBytes, sentBytes + unreadBytes, hasTakenAll) || isSlowSender;
  }

  /** Closes the connection without waiting for the client to read. */
  drop(): void {
    this.#stop();
    this.#output.pump(Number.POSITIVE_INFINITY);
    this.#stream.close();
    this.#closed();
  }

  /** Closes the connection because of its memory.
   *  @param unreadBytesMax with more unread output, the client gets neither that output nor the reason */
  evict(reason: string, unreadBytesMax: number = SMALL_BYTES): void {
    this.#parts.env.log.warn("redis.closed", { from: this.from, reason });
    this.#ownMessages = [];
    if (this.#output.unreadBytes > unreadBytesMax) this.#output.clear();
    else this.#send({ error: `ERR connection closed: ${reason}` });
    this.drop();
  }

  /** Reports the memory that this connection takes. */
  #measure(): void {
    const [session, output] = [this.#session, this.#output];
    const isOver = this.#isDropped && !this.#isBusy;
    const commands = isOver ? 0 : session.commandBytes + this.#takenBytes + this.#reader.bytes;
    const kept = isOver ? 0 : session.watchedBytes + this.#subscriber.bytes;
    const all = commands + kept + output.unreadBytes + this.#ownMessageBytes;
    if (all > CONNECTION_BYTES_MAX && !this.#isDropped) {
      const reason = `a connection's commands and unread replies have at most ${CONNECTION_BYTES_MAX} bytes`;
      return void this.evict(reason, OUTPUT_BYTES);
    }
    const bytes = Math.max(commands, isOver ? 0 : COMMAND_COPIES * this.#admittedBytes) + kept + output.ownBytes;
    const growth = bytes - this.#reportedBytes;
    this.#reportedBytes = bytes;
    if (growth !== 0) this.#parts.memory.add(growth);
  }

  #mustKeep(bytes: number): void {
    const isSmall = this.#session.watchedBytes + this.#subscriber.bytes + bytes <= SMALL_BYTES;
    if (!isSmall && !this.#parts.memory.fits(bytes)) throw new NoMemory();
  }

  #receive(bytes: Uint8Array): void {
    if (this.#isDropped) return;
    this.#receivedBytes += bytes.length;
    this.#reader.push(bytes);
    this.#measure();
    if (!this.#isBusy) return void this.#work();
    if (this.#reader.bytes > INPUT_BYTES || this.#parts.memory.isShort) this.#pause(true);
    this.#changed.notify();
  }

  /** Runs commands until the input has no complete one. Never rejects. */
  async #work(): Promise<void> {
    const session = this.#session;
    this.#isBusy = true;
    this.#turnEndMs = this.#parts.env.clock.monotonicMs() + TURN_MS;
    try {
      for (let words = this.#next(); words || !this.#admit(this.#reader.commandBytes);) {
        if (!words) {
          if (!(await this.#waitToAdmit(this.#reader.commandBytes))) this.#reader.skip();
          words = this.#next();
          continue;
        }
        const bytes = sizeOfWords(words);
        this.#takenBytes = bytes;
        const fits = !this.#reader.wasSkipped && (this.#admit(bytes) || (await this.#waitToAdmit(bytes)));
        const checking = this.#client.check();
        if (checking) await checking;
        const taking = fits ? session.take(words) : session.refuse(words, new NoMemory());
        if (taking) await taking;
        this.#takenBytes = 0;
        if (taking) await this.#finishCommands();
        words = this.#next();
        if (words) continue;
        await session.flush();
        await this.#finishCommands();
        words = this.#next();
      }
    } catch (error) {
      await session.flush();
      this.#send(errorReply(error, this.#parts.env));
      this.#stop();
      this.#write();
    }
    this.#isBusy = false;
    this.#pause(false);
    this.#settle();
  }

  /** Takes room for the next command, of which this much is known. False if there is none now. */
  #admit(bytes: number): boolean {
    const growth = this.#session.commandBytes + bytes - this.#admittedBytes;
    if (growth <= SMALL_BYTES || this.#isDropped) return true;
    if (!this.#commandRoom.tryGrow(this.#withSpared(growth))) return false;
    this.#admittedBytes += growth;
    this.#measure();
    this.#commandRoom.release();
    return true;
  }

  #withSpared(bytes: number): number {
    return Math.max(bytes, Math.min(bytes + Math.floor(SPARED_BYTES / COMMAND_COPIES), this.#commandRoom.bytesMax));
  }

  /** False if the command must be refused. A connection that already has room for a part of a command or a transaction
   *  doesn't wait, because such connections could wait for each other. */
  async #waitToAdmit(bytes: number): Promise<boolean> {
    const session = this.#session;
    const before = session.commandBytes;
    await session.flush();
    this.#admittedBytes = Math.max(0, this.#admittedBytes - before + session.commandBytes);
    await this.#hold(0);
    if (this.#admit(bytes)) return true;
    if (this.#admittedBytes > SMALL_BYTES || !this.#parts.memory.mayWait) return false;
    this.#pause(true);
    const waiting = this.#commandRoom.renew(this.#withSpared(session.commandBytes + bytes), WAIT_MS);
    return (await this.#parts.memory.during(waiting)) && this.#admit(bytes);
  }

  /** Frees the memory of the commands that have run. */
  #finishCommands(): Promise<boolean> {
    this.#admittedBytes = Math.min(this.#admittedBytes, this.#session.commandBytes);
    if (!this.#session.isInTransaction) this.#sending.reset();
    return this.#hold(0);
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
    const { env, memory } = this.#parts;
    const { clock, timers } = env;
    this.#replyRoom.resize(bytes);
    this.#write();
    this.#measure();
    while (!this.#isClosed && this.#mustWaitForReader) {
      this.#pause(memory.isShort);
      await this.#changed.wait();
    }
    if (clock.monotonicMs() > this.#turnEndMs) {
      await new Promise<void>((resolve) => timers.soon(resolve));
      this.#turnEndMs = clock.monotonicMs() + TURN_MS;
    }
    return !this.#isDropped;
  }

  get #mustWaitForReader(): boolean {
    const { unreadBytes } = this.#output;
    if (unreadBytes <= SMALL_BYTES) return false;
    return this.#parts.memory.isShort || (unreadBytes > OUTPUT_BYTES && this.#reader.bytes < BACKLOG_BYTES);
  }

  #send(reply: Reply): void {
    if (!this.#isDropped && !this.#isClosed) {
      this.#output.addReply(reply, this.#client.version);
      for (const chunk of this.#ownMessages) this.#output.add(chunk);
    }
    if (this.#ownMessageBytes > 0) [this.#ownMessages, this.#ownMessageBytes] = [[], 0];
  }

  /** Never waits for the client: one that reads too slowly is closed. */
  #push(message: Push, isOwn: boolean): void {
    if (this.#isDropped || this.#isClosed) return;
    for (const chunk of message(this.#client.version)) {
      if (!isOwn) this.#output.add(chunk);
      else {
        this.#ownMessages.push(chunk);
        this.#ownMessageBytes += chunk.data.length;
      }
    }
    this.#measure();
    if (this.#isWriteDue) return;
    this.#isWriteDue = true;
    this.#parts.env.timers.soon(() => {
      this.#isWriteDue = false;
      this.#write();
      this.#measure();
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
    if (!this.#isClosed) this.#output.pump(this.#parts.memory.pieceBytes);
  }

  /** Discards the input. The connection is closed once the client has the replies so far. */
  #stop(): void {
    this.#isDropped = true;
    this.#reader = new CommandReader();
    this.#subscriber.clear();
    this.#commandRoom.release();
    this.#replyRoom.release();
  }

  /** Follows each change of the stream, and the end of the work. */
  #settle(): void {
    this.#measure();
    this.#changed.notify();
    if (this.#isBusy) return;
    if (this.#isClosed) {
      this.#stop();
      this.#measure();
      this.#parts.memory.connections.delete(this);
    } else if ((this.#isInputOver || this.#isDropped) && this.#output.unreadBytes === 0) this.drop();
  }

  #closed(): void {
    this.#isClosed = true;
    this.#output.clear();
    this.#loginTimer?.cancel();
    for (const call of this.#closeListeners.splice(0)) call();
    this.#settle();
  }
}

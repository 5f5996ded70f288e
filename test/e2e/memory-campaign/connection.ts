// TCP connections of Redis and Postgres clients. They skip the bytes of values, so that reading costs almost nothing.

import { connect, type Socket } from "node:net";
import type { Caller } from "./http.ts";
import { cancelled } from "./lifetime.ts";
import { type Pace, restAfter, SILENCE_MS, writeAt } from "./pace.ts";
import { reset } from "./reset.ts";
import { closedBy, isRefusal, Setback } from "./setbacks.ts";
import type { Value } from "./values.ts";

/** What a protocol makes of the start of the unread input. */
export interface Item {
  /** Its whole size, which may exceed the input so far. */
  readonly bytes: number;
  readonly error?: Error | undefined;
  readonly endsReply?: boolean;
}

/** Returns undefined if it needs more input. */
export type Parser = (input: Buffer) => Item | undefined;

export class Connection implements Disposable {
  /** When the last bytes arrived. */
  receivedMs = 0;
  readonly #socket: Socket;
  readonly #parse: Parser;
  readonly #caller: Caller;
  #readingPace: Pace = "fast";
  #unparsed: Buffer = Buffer.alloc(0);
  #item: Item | undefined;
  #bytesToSkip = 0;
  #replies = 0;
  /** The first error among the replies that have not been awaited yet. */
  #error: Error | undefined;
  #end: Error | undefined;
  #wake = (): void => {};

  constructor(caller: Caller, port: "redis" | "postgres", parse: Parser) {
    this.#caller = caller;
    this.#parse = parse;
    this.#socket = connect({ host: "127.0.0.1", port: caller.node.ports[port], noDelay: true })
      .on("data", (piece: Buffer) => this.#take(piece))
      .on("error", (error) => this.#fail(closedBy(error)))
      .on("timeout", () => this.#fail(new Error(`no reply for ${SILENCE_MS} ms`)))
      .on("close", () => this.#fail(new Setback("closed", "the node has closed the connection")));
  }

  /** Sends a request, and waits for its replies. Rejects if one of them is an error. */
  async exchange(request: Value, replies: number, pace: Pace): Promise<void> {
    writeAt(pace, this.#socket, request);
    await this.#await(replies, "fast", pace === "fast");
  }

  /** Sends a request at once, and reads its replies at this pace. */
  async download(request: Value, replies: number, pace: Pace): Promise<void> {
    writeAt("fast", this.#socket, request);
    await this.#await(replies, pace, pace === "fast");
  }

  /** Waits for a message that the node sends by itself. Nothing was asked for, so nothing can be refused. */
  async receive(pace: Pace): Promise<void> {
    try {
      await this.#await(1, pace, false);
    } catch (error) {
      throw isRefusal(error) ? new Setback("closed", `the node has ended a subscription: ${error}`) : error;
    }
  }

  [Symbol.dispose](): void {
    // After an orderly close, the node would still have to run the commands that it has received.
    reset(this.#socket);
  }

  async #await(replies: number, pace: Pace, isDue: boolean): Promise<void> {
    this.#readingPace = pace;
    this.#socket.setTimeout(isDue ? SILENCE_MS : 0);
    if (pace === "stalled") this.#socket.pause();
    const sentMs = performance.now();
    const forget = this.#caller[isDue ? "grace" : "round"].onEnd(() => {
      const isWaiting = this.#socket.writableLength === 0 && this.receivedMs < sentMs;
      if (!isDue || !isWaiting) this.#fail(cancelled());
    });
    while (this.#replies < replies && !this.#end)
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    forget();
    // A node may refuse with an error, and close the connection.
    if (this.#replies < replies) throw this.#error ?? this.#end;
    this.#replies -= replies;
    const error = this.#error;
    this.#error = undefined;
    if (error) throw error;
  }

  #take(piece: Buffer): void {
    this.receivedMs = performance.now();
    let input = this.#unparsed.length === 0 ? piece : Buffer.concat([this.#unparsed, piece]);
    while (input.length > 0) {
      if (!this.#item) {
        this.#item = this.#parse(input);
        if (!this.#item) break;
        this.#bytesToSkip = this.#item.bytes;
      }
      const skipped = Math.min(this.#bytesToSkip, input.length);
      input = input.subarray(skipped);
      this.#bytesToSkip -= skipped;
      if (this.#bytesToSkip > 0) break;
      this.#error ??= this.#item.error;
      if (this.#item.endsReply) this.#replies += 1;
      this.#item = undefined;
    }
    this.#unparsed = input;
    if (this.#replies > 0) this.#wake();
    restAfter(piece.length, this.#readingPace, this.#socket);
  }

  #fail(error: Error): void {
    this.#end ??= error;
    this.#wake();
  }
}

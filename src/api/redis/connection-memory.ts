import { Signal } from "../../runtime/async/signal.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import { SMALL_BYTES } from "./room.ts";

// What all Redis connections hold of the node's account: commands, unread replies and messages, and subscriptions.
//
// Large commands and replies first need room (room.ts). After that, their client decides how long they stay. So while
// memory is short, connections stop reading ahead, publishers wait, and the clients that are behind are closed. A client
// that keeps up is never closed, because it frees its memory by itself.

/** The connections may always hold this much, so that they make progress when other parts fill the account. */
const GRANTED_BYTES = 2 * 2 ** 20;
/** A connection whose command waits for room has read its first pieces. One may wait for each so many bytes of the account. */
export const ACCOUNT_BYTES_PER_WAITER: number = 2 ** 19;
/** Time is counted in ticks of a timer, so that a blocked event loop makes no client seem slow. */
const TICK_MS = 250;
/** A client is behind if, in this time, it has neither finished what it had to read or send, nor moved this much. */
export const PACE: { readonly ms: number; readonly bytes: number } = { ms: 2_000, bytes: 2 ** 20 };
/** The most that a connection passes to its stream at once, and the same for all connections. TLS copies those bytes. */
const PIECE_BYTES = { min: 2 ** 14, max: 2 ** 18, ofAll: 4 * 2 ** 20 };

export interface Holder {
  /** What it has reported to `add`, and its unread messages. */
  readonly bytes: number;
  /** To be called at each tick. Returns true if the client is behind. */
  tick(): boolean;
  evict(reason: string): void;
  drop(): void;
}

export class ConnectionMemory {
  /** A connection stays until it is closed, and none of its commands runs any more. */
  readonly connections: Set<Holder> = new Set();
  readonly #env: Pick<Env, "account" | "timers">;
  readonly #claim: MemoryClaim;
  readonly #freed = new Signal();
  #messageBytes = 0;
  #waiting = 0;
  #refusals = 0;
  #timer: Timer | null = null;

  constructor(env: Pick<Env, "account" | "timers">) {
    this.#env = env;
    this.#claim = env.account.claim("redis");
  }

  get isShort(): boolean {
    return this.#claim.bytes > GRANTED_BYTES && this.#env.account.freeBytes("redis") < 0;
  }

  /** True while publishers must wait for subscribers. */
  get isFullOfMessages(): boolean {
    return this.#messageBytes > GRANTED_BYTES && this.isShort;
  }

  /** False if a large command that doesn't fit must be refused at once. */
  get mayWait(): boolean {
    return this.#waiting * ACCOUNT_BYTES_PER_WAITER < this.#env.account.bytesMax;
  }

  get pieceBytes(): number {
    return Math.max(PIECE_BYTES.min, Math.min(PIECE_BYTES.max, Math.floor(PIECE_BYTES.ofAll / this.connections.size)));
  }

  /** Counts memory that is in use already. */
  add(bytes: number): void {
    this.#claim.resize(this.#claim.bytes + bytes);
    this.#schedule();
  }

  /** Like `add`, for messages that wait for subscribers. */
  readonly addMessages = (bytes: number): void => {
    this.#messageBytes += bytes;
    this.add(bytes);
    if (bytes < 0 && !this.isFullOfMessages) this.#freed.notify();
  };

  /** Whether a connection may keep this much more for as long as its client likes. */
  fits(bytes: number): boolean {
    const trial = this.#env.account.claim("redis");
    const fits = this.#claim.bytes + bytes <= GRANTED_BYTES || trial.tryResize(bytes);
    trial.release();
    return fits;
  }

  /** Resolves when `isFullOfMessages` may have changed. Each subscriber either keeps the pace or is closed, so the
   *  messages get fewer. */
  messagesFreed(): Promise<void> {
    return this.#freed.wait();
  }

  /** Closes the clients that are behind for as long as a command waits for room. */
  async during<T>(wait: Promise<T>): Promise<T> {
    this.#waiting += 1;
    return wait.finally(() => {
      this.#waiting -= 1;
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #schedule(): void {
    if (this.#claim.bytes > SMALL_BYTES) this.#timer ??= this.#env.timers.after(TICK_MS, () => this.#tick());
  }

  #tick(): void {
    const { refusals } = this.#env.account;
    const isWanted = this.#waiting > 0 || refusals > this.#refusals;
    this.#refusals = refusals;
    const behind = [...this.connections].filter((holder) => holder.tick());
    for (const holder of behind.sort((a, b) => b.bytes - a.bytes))
      if (this.isShort || (isWanted && this.#claim.bytes > GRANTED_BYTES))
        holder.evict("the client reads or sends too slowly, and the node needs its memory");
    this.#freed.notify();
    this.#timer = null;
    this.#schedule();
  }
}

/** Tells whether a client keeps up with reading, or with sending. */
export class ClientProgress {
  #goal = 0;
  #ticks = 0;

  /** To be called at each tick. Returns true if the client is behind.
   *  @param done the bytes that the client has moved so far
   *  @param due how many it has to move in all
   *  @param isExcused true if the time since the last tick doesn't count */
  tick(done: number, due: number, isExcused = false): boolean {
    if (done >= this.#goal) [this.#goal, this.#ticks] = [Math.min(due, done + PACE.bytes), 0];
    return !isExcused && this.#ticks++ * TICK_MS >= PACE.ms;
  }

  /** The client has finished what was due. */
  reset(): void {
    this.#goal = 0;
  }
}

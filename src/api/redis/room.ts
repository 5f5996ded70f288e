import { NoMemory } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Env } from "../../runtime/env/env.ts";
import { type MemoryClaim, SMALL_CLAIM_BYTES } from "../../runtime/env/memory-account.ts";

// The memory that a running command takes from the node's account, as a request.

/** Commands and replies up to this size need no room, so they work however full the account is. */
export const SMALL_BYTES: number = 2 ** 14;
/** How long a command waits for room. Clients of Redis don't retry, and slow clients are closed well within this time. */
export const WAIT_MS = 5_000;
/** A reply exists twice while it is encoded. */
export const REPLY_COPIES = 2;
/** What one room may take of the account. With all of it, the room would fit only at a node that does nothing else. */
export const ROOM_SHARE = 0.95;
/** The same on any node, without the copies. */
export const ROOM_BYTES_MAX: number = 64 * 2 ** 20;

export class Room {
  readonly #env: Pick<Env, "account" | "timers">;
  readonly #claim: MemoryClaim;
  readonly #copies: number;

  /** The owner must release the room.
   *  @param copies how often each byte exists */
  constructor(env: Pick<Env, "account" | "timers">, copies: number) {
    this.#env = env;
    this.#claim = env.account.claim("requests");
    this.#copies = copies;
  }

  get bytesMax(): number {
    const share = ROOM_SHARE * this.#env.account.bytesMaxOf("requests");
    return Math.min(ROOM_BYTES_MAX, Math.floor(share / this.#copies));
  }

  /** Returns false, and changes nothing, if this much doesn't fit now. */
  tryGrow(bytes: number): boolean {
    if (bytes <= SMALL_BYTES || this.#copies * bytes <= this.#claim.bytes) return true;
    const fits = this.#claim.tryResize(this.#asLargeClaim(bytes));
    if (fits) this.resize(bytes);
    return fits;
  }

  /** Throws NoMemory, or InputError if this much never fits. */
  mustGrow(bytes: number): void {
    if (bytes > this.bytesMax) throw tooLarge(this.bytesMax);
    if (!this.tryGrow(bytes)) throw new NoMemory();
  }

  /** Releases the room, and waits for a new one. Resolves with false after `ms`, or if it is released meanwhile. */
  async renew(bytes: number, ms: number): Promise<boolean> {
    this.release();
    const timer = this.#env.timers.after(ms, () => this.release());
    const isGranted = await this.#claim.resizeWhenFree(this.#asLargeClaim(bytes));
    timer.cancel();
    if (isGranted) this.resize(bytes);
    return isGranted;
  }

  /** Counts memory that is in use already. */
  resize(bytes: number): void {
    if (bytes <= SMALL_BYTES && this.#claim.bytes === 0) return;
    this.#claim.resize(this.#copies * bytes);
  }

  release(): void {
    this.#claim.release();
  }

  /** A client decides how long its connection keeps this memory afterwards, so it must not come from the account's
   *  reserve for small requests. */
  #asLargeClaim(bytes: number): number {
    return Math.max(this.#copies * bytes, SMALL_CLAIM_BYTES + 1);
  }
}

export function tooLarge(bytesMax: number): InputError {
  return new InputError(
    "too-many-items",
    `what a command loads and returns has at most ${bytesMax} bytes at this node: split the command`,
  );
}

import { ProblemError } from "../../kernel/problem-error.ts";
import { withTimeout } from "../../runtime/async/timeout.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import { NoMemory } from "../request-budget.ts";
import { type ChunkClaim, type ChunkMemory, type Direction, NO_CLAIM } from "./chunker.ts";

// The memory of uploads and downloads. A transfer claims one chunk at a time, and holds none while it waits for the next.
// So any number of transfers take turns, and none waits for another that waits itself.
//
// A client can keep a chunk in memory by not sending or reading the rest of it. While memory is short, such a transfer is ended.

/** How long a transfer waits for its first chunk. Some clients give up after 30 s. */
export const FIRST_WAIT_MS = 20_000;
/** It waits longer for each later chunk, because a refusal then wastes what was sent. Many proxies end a connection that is silent for longer. */
export const LATER_WAIT_MS = 60_000;
/** A waiting upload has about 400 KiB in the buffers of its socket and streams. One may wait for each so many bytes of the account. */
export const ACCOUNT_BYTES_PER_WAITER: number = 2 ** 20;
/** A client has stalled if it moves fewer bytes than this in `STALL_MS`. */
export const PROGRESS_BYTES: number = 128 * 2 ** 10;
export const STALL_MS = 5_000;
/** Time is counted in checks, so that a pause of the process isn't blamed on clients. */
const CHECK_MS = 1_000;
/** Waiting transfers take memory as soon as it is free. They leave this share of the account to work that can't wait. */
const SPARED_SHARE = 1 / 6;
/** Memory is short if less than this share of the account is free. Then no transfer works ahead. */
const AMPLE_SHARE = 1 / 3;
/** A claim up to this size needn't leave the spared share, so that small objects don't queue behind large ones. */
const SMALL_BYTES = 256 * 2 ** 10;

/** What all transfers of a node share. */
export class Transfers {
  readonly env: Pick<Env, "account" | "timers">;
  /** The transfers that hold memory and wait for their clients. */
  readonly atClients: Set<Transfer> = new Set();
  readonly #waiters: Record<Direction, number> = { upload: 0, download: 0 };
  #isChecking = false;

  constructor(env: Pick<Env, "account" | "timers">) {
    this.env = env;
  }

  /** How many more bytes may be claimed before memory is short. */
  get ampleBytes(): number {
    const { account } = this.env;
    return account.freeBytes("uploads") - AMPLE_SHARE * account.bytesMax;
  }

  /** Grows an empty claim. Rejects with NoMemory. */
  async admit(claim: MemoryClaim, bytes: number, direction: Direction, isFirst: boolean): Promise<void> {
    const { account, timers } = this.env;
    const needed = bytes > SMALL_BYTES ? bytes + Math.floor(SPARED_SHARE * account.bytesMax) : bytes;
    if (bytes > this.ampleBytes) this.#checkLater();
    if (needed > account.freeBytes("uploads")) {
      const isQueueFull =
        isFirst && direction === "upload" && this.#waiters.upload * ACCOUNT_BYTES_PER_WAITER >= account.bytesMax;
      const waitMs = isFirst ? FIRST_WAIT_MS : LATER_WAIT_MS;
      this.#waiters[direction] += 1;
      const isGranted = isQueueFull
        ? claim.tryResize(needed)
        : await withTimeout(timers, waitMs, claim.resizeWhenFree(needed), () => false);
      this.#waiters[direction] -= 1;
      if (!isGranted) throw new NoMemory();
    }
    claim.resize(bytes);
  }

  #checkLater(): void {
    if (this.#isChecking) return;
    this.#isChecking = true;
    this.env.timers.after(CHECK_MS, () => {
      this.#isChecking = false;
      const waiters = this.#waiters.upload + this.#waiters.download;
      // An ended transfer releases its memory a moment later, so the shortage isn't measured again after each.
      let wanted = Math.max(waiters, this.ampleBytes < 0 ? 1 : 0);
      if (wanted > 0 && waiters + this.atClients.size > 0) this.#checkLater();
      for (const transfer of this.atClients) if (transfer.isStalled() && wanted-- > 0) transfer.abort();
    });
  }
}

/** The memory of one upload, download or copy. */
export class Transfer implements ChunkMemory {
  readonly #all: Transfers;
  /** The claim that is waiting for room. */
  #waiting: MemoryClaim | null = null;
  #reservation: ChunkClaim | null = null;
  #isFirst = true;
  #onStall: ((error: Error) => void) | null = null;
  #stalledMs = 0;
  #movedBytes = 0;

  constructor(all: Transfers) {
    this.#all = all;
  }

  /** For a copy, which holds a chunk of its source while it needs one for its target. Claims both until `end`. */
  async reserve(bytes: number): Promise<void> {
    this.#reservation ??= await this.claim(bytes, "download");
  }

  async claim(bytes: number, direction: Direction): Promise<ChunkClaim> {
    if (this.#reservation) return NO_CLAIM;
    const claim = this.#all.env.account.claim("uploads");
    this.#waiting = claim;
    try {
      await this.#all.admit(claim, bytes, direction, this.#isFirst);
      this.#isFirst = false;
      return claim;
    } catch (error) {
      claim.release();
      throw error;
    } finally {
      this.#waiting = null;
    }
  }

  claimIfAmple(bytes: number): ChunkClaim | null {
    if (bytes > this.#all.ampleBytes) return null;
    const claim = this.#all.env.account.claim("uploads");
    claim.resize(bytes);
    this.#isFirst = false;
    return claim;
  }

  awaitClient(onStall: (error: Error) => void): void {
    this.#onStall = onStall;
    this.#all.atClients.add(this);
  }

  clientMoved(bytes: number): void {
    this.#all.atClients.delete(this);
    this.#movedBytes += bytes;
    if (this.#movedBytes >= PROGRESS_BYTES) [this.#movedBytes, this.#stalledMs] = [0, 0];
  }

  /** To be called once in each check. */
  isStalled(): boolean {
    this.#stalledMs += CHECK_MS;
    return this.#stalledMs > STALL_MS;
  }

  abort(): void {
    this.#all.atClients.delete(this);
    this.#onStall?.(new ProblemError("overloaded", "this transfer has stalled, and others need its memory: retry"));
  }

  /** Also ends a wait. The claims for chunks are released by the code that uses the chunks. */
  end(): void {
    this.#all.atClients.delete(this);
    this.#waiting?.release();
    this.#reservation?.release();
    this.#reservation = null;
  }
}

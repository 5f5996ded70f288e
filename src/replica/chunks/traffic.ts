import type { MemoryAccount } from "../../runtime/env/memory-account.ts";
import { MemoryGate } from "../../runtime/env/memory-gate.ts";
import { CHUNK_BYTES } from "../../storage/blobs/manifest.ts";
import { Semaphore } from "../../storage/mutex.ts";
import { Unavailable } from "../api.ts";

/** Chunks that all replicas of a node fetch at a time, if it has the memory. */
const FETCHES_AT_ONCE = 32;
/** Each concurrent write to the disk has a thread of about 12 MiB. One may run for each so many bytes of the account. */
const ACCOUNT_BYTES_PER_WRITE = 24 * 2 ** 20;

/** The memory of the chunks that a node moves without a client. Each kind of work always continues with at least one
 *  chunk. Each has its own gate, because a fetch at one node waits for a read at another. */
export class ChunkTraffic {
  readonly #fetchSlots = new Semaphore(FETCHES_AT_ONCE);
  readonly #writeSlots: Semaphore;
  readonly #reads: MemoryGate;
  readonly #fetches: MemoryGate;
  readonly #relays: MemoryGate;
  readonly #arrivals: MemoryGate;

  constructor(account: MemoryAccount) {
    this.#writeSlots = new Semaphore(Math.max(1, Math.floor(account.bytesMax / ACCOUNT_BYTES_PER_WRITE)));
    this.#reads = new MemoryGate(account, "uploads");
    this.#fetches = new MemoryGate(account, "uploads");
    this.#relays = new MemoryGate(account, "uploads");
    this.#arrivals = new MemoryGate(account, "uploads");
  }

  /** Reads a chunk from the disk. */
  read<T>(job: () => Promise<T>): Promise<T> {
    return this.#reads.run(CHUNK_BYTES, job);
  }

  /** Writes a chunk that is counted already to the disk. */
  write<T>(job: () => Promise<T>): Promise<T> {
    return this.#writeSlots.run(job);
  }

  /** Gets a chunk from another node, and stores it. */
  fetch<T>(job: () => Promise<T>): Promise<T> {
    return this.#fetchSlots.run(() => this.#fetches.run(CHUNK_BYTES, job));
  }

  /** Loads a chunk, and sends it to another node or shard. */
  relay<T>(job: () => Promise<T>): Promise<T> {
    return this.#relays.run(2 * CHUNK_BYTES, job);
  }

  /** Stores a chunk that another node has sent. Waiting would keep it in memory, so this rejects with Unavailable. */
  async receive<T>({ length }: Uint8Array, job: () => Promise<T>): Promise<T> {
    if (!this.#arrivals.admits(length))
      throw new Unavailable("overloaded", "this node has no memory for another chunk now: retry shortly");
    return this.#arrivals.run(length, job);
  }
}

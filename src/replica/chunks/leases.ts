import type { NodeId } from "../../kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { ChunkStore, Pins } from "./chunk-store.ts";
import type { ChunkFetcher } from "./fetch.ts";
import type { ChunkPeers } from "./peers.ts";

// Leases on chunks, for uploads and downloads. The node that serves the client may be another one, and may die, so
// leases expire.

/** The slowest client that the listener allows needs eight minutes for a chunk. */
export const LEASE_IDLE_MS: number = 10 * 60_000;
/** Beyond this number, a new lease evicts the least recently used one. */
export const LEASES_MAX = 16_384;
/** A neighbour that takes longer for a chunk is left to fetch the rest later. */
const PASS_ON_MS = 2_000;

export interface ChunkLeasesParts {
  readonly env: Pick<Env, "clock">;
  readonly chunkStore: ChunkStore;
  readonly fetcher: ChunkFetcher;
  readonly neighbours: ChunkPeers;
}

interface Lease {
  readonly pins: Pins;
  /** The node that immediately gets each uploaded chunk. */
  neighbour: NodeId | undefined;
  usedMs: number;
}

/** The garbage collector spares the chunks of a lease. If a lease ends early, its request may fail, but no object is
 *  lost: a node that writes a record fetches and pins its chunks first. Methods reject with Unavailable. */
export class ChunkLeases {
  readonly #parts: ChunkLeasesParts;
  /** In the order of their last use. */
  readonly #leases = new Map<string, Lease>();

  constructor(parts: ChunkLeasesParts) {
    this.#parts = parts;
  }

  /** Stores a chunk, passes it on to one more owner of the region, and returns its name. */
  async put(id: string, bytes: Uint8Array): Promise<string> {
    const { chunkStore, neighbours } = this.#parts;
    const lease = this.#use(id);
    const name = await chunkStore.add(lease.pins, bytes);
    if (lease.neighbour && !(await neighbours.ask(lease.neighbour, "put/", bytes, PASS_ON_MS)))
      lease.neighbour = undefined;
    return name;
  }

  /** Renews the lease, if there is one. */
  get(id: string, name: string): Promise<Uint8Array> {
    const { chunkStore, fetcher } = this.#parts;
    if (this.#leases.has(id)) this.#use(id);
    return chunkStore.pinning((pins) => fetcher.read(pins, name));
  }

  pin(id: string, names: readonly string[]): void {
    const { pins } = this.#use(id);
    for (const name of names) pins.add(name);
  }

  release(id: string): void {
    this.#leases.get(id)?.pins.release();
    this.#leases.delete(id);
  }

  expire(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    for (const [id, { usedMs }] of this.#leases) {
      if (nowMs - usedMs < LEASE_IDLE_MS && this.#leases.size <= LEASES_MAX) return;
      this.release(id);
    }
  }

  #use(id: string): Lease {
    const { chunkStore, neighbours, env } = this.#parts;
    const lease = this.#leases.get(id) ?? { pins: chunkStore.pins(), neighbour: neighbours.near[0], usedMs: 0 };
    lease.usedMs = env.clock.monotonicMs();
    this.#leases.delete(id);
    this.#leases.set(id, lease);
    this.expire();
    return lease;
  }
}

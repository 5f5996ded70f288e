import type { Level, PartitionSeen } from "../replica/api.ts";
import type { BodyWriteOptions } from "../replica/chunks/chunker.ts";
import type { Chunks } from "../replica/chunks/chunks.ts";
import type { Body, Piece } from "../storage/blobs/manifest.ts";
import type { RowKey } from "../storage/store.ts";
import type { WriteLevel } from "./consistency/levels.ts";

// The bodies of objects, which lie in chunks beside the records. Every node has all chunks, so these calls need no router.

/** All access to bodies goes through a lease. The garbage collector spares each chunk that it has touched, until it ends. */
export interface BodyLease {
  /** Resolves when all chunks are on this node's disk. */
  write(source: AsyncIterable<Uint8Array>, options: BodyWriteOptions): Promise<Body>;
  /** The bytes from `from` up to `to`, which is left out. Rejects with Unavailable if a chunk can't be had. */
  read(body: Body, from?: number, to?: number): AsyncGenerator<Uint8Array>;
  /** Brings a body's chunks to this node. A record may name a body only after this or `write`, and before the lease ends. */
  hold(body: Body): Promise<void>;
  /** One body of these, without copying their bytes.
   *  @param key the one that seals them all */
  concat(bodies: readonly Body[], key: string | undefined): Promise<Body>;
  release(): void;
}

export class ObjectBodies {
  readonly #chunks: Chunks;

  constructor(chunks: Chunks) {
    this.#chunks = chunks;
  }

  /** The caller must release it. */
  lease(): BodyLease {
    const { chunkStore, bodies, fetcher } = this.#chunks;
    const pins = chunkStore.pins();
    return {
      write: (source, options) => bodies.write(pins, source, options),
      read: (body, from, to) => bodies.read(pins, body, from, to),
      hold: (body) => fetcher.hold(pins, body),
      async concat(parts, key) {
        const pieces: Piece[][] = [];
        for (const part of parts) pieces.push(await fetcher.piecesOf(pins, part));
        return bodies.of(pins, pieces.flat(), key);
      },
      release: () => pins.release(),
    };
  }

  /** Runs work with a lease that ends with it. */
  async withLease<T>(work: (lease: BodyLease) => Promise<T>): Promise<T> {
    const lease = this.lease();
    try {
      return await work(lease);
    } finally {
      lease.release();
    }
  }

  /** The level that all live nodes of the region meet, or all live owners; null if there is no other one. */
  levelOfLive(among: "region" | "owners"): Level | null {
    const { near, live } = this.#chunks.neighbours;
    const others = (among === "region" ? near : live).length;
    return others === 0 ? null : { among, amount: others + 1 };
  }

  /** Waits until enough nodes for a level have a write of a record, with its chunks. False if they don't in time. */
  spread(
    key: RowKey,
    wrote: PartitionSeen,
    awaited: Pick<WriteLevel, "level" | "timeoutMs">,
    hasChunks: boolean,
  ): Promise<boolean> {
    return this.#chunks.durability.reach(key, wrote, awaited, hasChunks);
  }
}

import { InputError } from "../../kernel/assert.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import { BLOB_NAME } from "../../storage/blobs/blob-store.ts";
import { type Body, bodiesIn } from "../../storage/blobs/manifest.ts";
import type { ReplicaApi } from "../api.ts";
import type { ChunkStore, Pins } from "./chunk-store.ts";
import { type ChunkFetcher, ChunkMissing } from "./fetch.ts";
import type { ChunkResync } from "./resync.ts";

// The receiving end of a restore of objects into a running cluster.

/** A restore sends all chunks first, and then the records. The chunks stay pinned for this long after the last
 *  chunk. */
const PINNED_MS = 3_600_000;
const WANTED_AT_ONCE = 100;

type Wanted = { bucket: string; key: string; bodies: Pick<Body, "size" | "pieces" | "isListed">[] };

export interface ChunkRestoreParts {
  readonly replica: Pick<ReplicaApi, "read">;
  readonly env: Pick<Env, "timers">;
  readonly chunkStore: ChunkStore;
  readonly fetcher: ChunkFetcher;
  readonly resync: ChunkResync;
}

/** Receives the chunks that are restored from a backup. */
export class ChunkRestore {
  readonly #parts: ChunkRestoreParts;
  #pinned: { readonly pins: Pins; readonly timer: Timer } | null = null;

  constructor(parts: ChunkRestoreParts) {
    this.#parts = parts;
  }

  /** True if this node now has the chunk. If `bytes` is empty, it checks its disk and then the other nodes. Rejects
   *  with Unavailable. */
  async take(name: string, bytes: Uint8Array): Promise<boolean> {
    const { chunkStore, fetcher, env } = this.#parts;
    if (bytes.length > 0 ? (await chunkStore.nameOf(bytes)) !== name : !BLOB_NAME.test(name))
      throw new InputError("bad-parameter", "`chunk` must be the SHA-256 of the chunk's bytes, in hex");
    this.#pinned?.timer.cancel();
    const pins = this.#pinned?.pins ?? chunkStore.pins();
    this.#pinned = { pins, timer: env.timers.after(PINNED_MS, () => this.stop()) };
    try {
      await (bytes.length > 0 ? chunkStore.put(pins, name, bytes) : fetcher.keep(pins, [name]));
      return true;
    } catch (error) {
      if (error instanceof ChunkMissing) return false;
      throw error;
    }
  }

  /** Some records whose chunks may be missing here, in the order of `bucket/key`. The keys of encrypted objects are
   *  left out. */
  wanted(after: string): Promise<Wanted[]> {
    const { resync, replica } = this.#parts;
    const next = [...resync.waiting].filter(([id]) => id > after).sort(([a], [b]) => (a < b ? -1 : 1));
    return Promise.all(
      next.slice(0, WANTED_AT_ONCE).map(async ([, { bucket, key }]) => {
        const { row } = await replica.read({ bucket, key });
        return { bucket, key, bodies: bodiesIn(row).map(({ size, pieces, isListed }) => ({ size, pieces, isListed })) };
      }),
    );
  }

  stop(): void {
    this.#pinned?.timer.cancel();
    this.#pinned?.pins.release();
    this.#pinned = null;
  }
}

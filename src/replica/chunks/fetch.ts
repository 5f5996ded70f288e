import { type Body, chunksOf } from "../../storage/blobs/manifest.ts";
import type { RowKey } from "../../storage/store.ts";
import { isTransient, Unavailable } from "../api.ts";
import type { ChunkStore, Pins } from "./chunk-store.ts";
import type { ChunkPeers } from "./peers.ts";
import type { ChunkTraffic } from "./traffic.ts";

// Read-through access to chunks, with read repair: a record may arrive before its chunks, and a file may be damaged.

/** Chunks that one body fetches at a time. A higher number is faster over long distances, but takes more memory. */
export const AT_ONCE = 4;

/** Gets a chunk from another replica; null if that fails. */
export type ChunkSource = (name: string) => Promise<Uint8Array | null>;

/** No reachable node has a chunk. */
export class ChunkMissing extends Unavailable {
  /** How many other owners have responded that they don't have the chunk. */
  readonly denials: number;

  constructor(name: string, denials: number) {
    super(
      "chunk-missing",
      `no node that can be reached has chunk ${name} of this object: try again when all nodes are back`,
    );
    this.denials = denials;
  }
}

/** Reads chunks from this node's disk. It fetches missing and damaged chunks from other nodes, and stores them. */
export class ChunkFetcher {
  readonly #chunkStore: ChunkStore;
  readonly #neighbours: ChunkPeers;
  readonly #fetching = new Map<string, Promise<Fetched>>();
  /** The node that had the last chunk is likely to have the next one. */
  #lastSource: string | null = null;
  readonly #traffic: ChunkTraffic;
  /** Where a record's chunks are while its bucket moves here. */
  sourceFor: (key: RowKey) => ChunkSource | undefined = () => undefined;

  constructor(chunkStore: ChunkStore, neighbours: ChunkPeers, traffic: ChunkTraffic) {
    this.#traffic = traffic;
    this.#chunkStore = chunkStore;
    this.#neighbours = neighbours;
  }

  /** A node whose disk is full still serves chunks that others have. Rejects with ChunkMissing. */
  async read(pins: Pins, name: string, source?: ChunkSource): Promise<Uint8Array> {
    pins.add(name);
    return (await this.#chunkStore.get(name)) ?? (await this.#fetch(name, source)).bytes;
  }

  /** Resolves when these chunks are on this node's disk. Otherwise rejects with Unavailable, after fetching all
   *  available chunks. */
  async keep(pins: Pins, names: readonly string[], source?: ChunkSource): Promise<void> {
    const remaining = names.values();
    const failures: Unavailable[] = [];
    const work = async (): Promise<void> => {
      for (const name of remaining) {
        try {
          if (await this.#chunkStore.has(pins, name)) continue;
          // Otherwise a node with a full disk would fetch the same chunks again and again.
          await this.#chunkStore.checkFreeSpace();
          const { refusal } = await this.#traffic.fetch(() => this.#fetch(name, source));
          if (refusal) throw refusal;
        } catch (error) {
          if (!(error instanceof Unavailable)) throw error;
          failures.push(error);
        }
      }
    };
    await Promise.all(Array.from({ length: Math.min(AT_ONCE, names.length) }, work));
    throwWorst(failures);
  }

  /** A node may write a record that references a body only after this call, and while it has the pins. Otherwise the
   *  last node that has a chunk could delete the chunk before it receives the record. */
  async hold(pins: Pins, body: Body, source?: ChunkSource): Promise<void> {
    await this.keep(pins, await this.namesOf(pins, body, source), source);
  }

  namesOf(pins: Pins, body: Body, source?: ChunkSource): Promise<string[]> {
    return chunksOf(body, (name) => this.read(pins, name, source));
  }

  #fetch(name: string, source: ChunkSource | undefined): Promise<Fetched> {
    const running = this.#fetching.get(name) ?? this.#fetchNow(name, source).finally(() => this.#fetching.delete(name));
    this.#fetching.set(name, running);
    return running;
  }

  async #fetchNow(name: string, source: ChunkSource | undefined): Promise<Fetched> {
    const bytes = await this.#find(name, source);
    try {
      await this.#chunkStore.pinning((pins) => this.#chunkStore.put(pins, name, bytes));
      return { bytes, refusal: null };
    } catch (refusal) {
      if (refusal instanceof Unavailable) return { bytes, refusal };
      throw refusal;
    }
  }

  async #find(name: string, source: ChunkSource | undefined): Promise<Uint8Array> {
    const { live, near } = this.#neighbours;
    const rank = (node: (typeof live)[number]): number =>
      (near.includes(node) ? 0 : 2) + (node === this.#lastSource ? 0 : 1);
    let denials = 0;
    for (const node of live.sort((a, b) => rank(a) - rank(b))) {
      const bytes = await this.#neighbours.ask(node, `get/${name}`);
      if (bytes === null) denials += 1;
      if (!bytes || (await this.#chunkStore.nameOf(bytes)) !== name) continue;
      this.#lastSource = node;
      return bytes;
    }
    const bytes = await source?.(name);
    if (bytes && (await this.#chunkStore.nameOf(bytes)) === name) return bytes;
    throw new ChunkMissing(name, denials);
  }
}

/** Throws the most serious failure, if there is one. A chunk that many owners are missing ranks lowest. */
export function throwWorst(failures: readonly Error[]): void {
  const rank = (error: Error): number => (error instanceof ChunkMissing ? error.denials : isTransient(error) ? -1 : -2);
  if (failures.length > 0) throw failures.reduce((worst, failure) => (rank(failure) < rank(worst) ? failure : worst));
}

interface Fetched {
  readonly bytes: Uint8Array;
  /** Why the disk didn't take the chunk. */
  readonly refusal: Unavailable | null;
}

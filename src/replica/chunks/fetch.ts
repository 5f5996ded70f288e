import { concatBytes } from "../../core/kernel/bytes.ts";
import { type Body, type Piece, piecesIn, unpackPieces } from "../../storage/blobs/manifest.ts";
import { Unavailable } from "../api.ts";
import type { ChunkStore, Pins } from "./chunk-store.ts";
import type { ChunkPeers } from "./peers.ts";

// Read-through access to chunks, with read repair: a record may arrive before its chunks, and a file may be damaged.

/** Chunks that one body fetches at a time. More: faster over long distances; less: less memory. */
export const AT_ONCE = 4;

/** No node that can be reached has a chunk. */
export class ChunkMissing extends Unavailable {
  constructor(name: string) {
    super(
      "chunk-missing",
      `no node that can be reached has chunk ${name} of this object: try again when all nodes are back`,
    );
  }
}

/** Gives chunks from this node's disk. It fetches missing and damaged ones from other nodes, and keeps them. */
export class ChunkFetcher {
  readonly #chunkStore: ChunkStore;
  readonly #neighbours: ChunkPeers;
  readonly #fetching = new Map<string, Promise<Fetched>>();
  /** The node that had the last chunk is likely to have the next one. */
  #lastSource: string | null = null;

  constructor(chunkStore: ChunkStore, neighbours: ChunkPeers) {
    this.#chunkStore = chunkStore;
    this.#neighbours = neighbours;
  }

  /** A node whose disk is full still serves chunks that others have. Rejects with ChunkMissing. */
  async read(pins: Pins, name: string): Promise<Uint8Array> {
    pins.add(name);
    return (await this.#chunkStore.get(name)) ?? (await this.#fetch(name)).bytes;
  }

  /** Resolves when these chunks are on this node's disk. Rejects with Unavailable, once it has all that can be had. */
  async keep(pins: Pins, names: readonly string[]): Promise<void> {
    const left = names.values();
    const failures: Unavailable[] = [];
    const work = async (): Promise<void> => {
      for (const name of left) {
        try {
          if (await this.#chunkStore.has(pins, name)) continue;
          // Otherwise a node with a full disk would fetch the same chunks again and again.
          await this.#chunkStore.mustHaveRoom();
          const { refusal } = await this.#fetch(name);
          if (refusal) throw refusal;
        } catch (error) {
          if (!(error instanceof Unavailable)) throw error;
          failures.push(error);
        }
      }
    };
    await Promise.all(Array.from({ length: Math.min(AT_ONCE, names.length) }, work));
    if (failures[0]) throw failures[0];
  }

  /** A node may write a record that names a body only after this, and while it has the pins. Otherwise the last node that has a chunk
   *  could delete it before it hears of the record. */
  async hold(pins: Pins, body: Body): Promise<void> {
    await this.keep(pins, await this.namesOf(pins, body));
  }

  /** The chunks of a body, those of its list included. */
  async namesOf(pins: Pins, body: Body): Promise<string[]> {
    const pieces = [...(body.isListed ? piecesIn(body) : []), ...(await this.piecesOf(pins, body))];
    return pieces.map(({ name }) => name);
  }

  async piecesOf(pins: Pins, body: Body): Promise<Piece[]> {
    if (!body.isListed) return piecesIn(body);
    const lists: Uint8Array[] = [];
    for (const { name } of piecesIn(body)) lists.push(await this.read(pins, name));
    return unpackPieces(concatBytes(lists));
  }

  #fetch(name: string): Promise<Fetched> {
    const running = this.#fetching.get(name) ?? this.#fetchNow(name).finally(() => this.#fetching.delete(name));
    this.#fetching.set(name, running);
    return running;
  }

  async #fetchNow(name: string): Promise<Fetched> {
    const { live, near } = this.#neighbours;
    const rank = (node: (typeof live)[number]): number =>
      (near.includes(node) ? 0 : 2) + (node === this.#lastSource ? 0 : 1);
    for (const node of live.sort((a, b) => rank(a) - rank(b))) {
      const bytes = await this.#neighbours.ask(node, `get/${name}`);
      if (!bytes || this.#chunkStore.nameOf(bytes) !== name) continue;
      this.#lastSource = node;
      try {
        await this.#chunkStore.pinning((pins) => this.#chunkStore.put(pins, name, bytes));
        return { bytes, refusal: null };
      } catch (refusal) {
        if (refusal instanceof Unavailable) return { bytes, refusal };
        throw refusal;
      }
    }
    throw new ChunkMissing(name);
  }
}

interface Fetched {
  readonly bytes: Uint8Array;
  /** Why the disk didn't take the chunk. */
  readonly refusal: Unavailable | null;
}

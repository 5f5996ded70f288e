import { concatBytes, EMPTY_BYTES, fromBase64, toBase64 } from "../../core/kernel/bytes.ts";
import type { Env, Timers } from "../../runtime/env/env.ts";
import { type Body, CHUNK_BYTES, type Piece, packPieces } from "../../storage/blobs/manifest.ts";
import { Unavailable } from "../api.ts";
import type { ChunkStore, Pins } from "./chunk-store.ts";
import { AT_ONCE, type ChunkFetcher } from "./fetch.ts";
import type { ChunkPeers } from "./peers.ts";

// Chunking of object bodies, so that an object of any size is streamed in bounded memory.

/** Up to this size, bytes cost less in a record than in a file. */
const INLINE_BYTES_MAX = 4_096;
/** Listings read records, so a longer list of pieces goes into chunks of its own. */
const LIST_BYTES_MAX = 16 * 2 ** 10;
/** A neighbour that takes longer for a chunk is left to fetch the rest later. */
const PASS_ON_MS = 2_000;
/** An upload lets the event loop turn after so many bytes. Otherwise it would hash 2 MiB in each turn, and a small write needs several. */
const TURN_BYTES = 64 * 2 ** 10;

export interface BodyWriteOptions {
  /** Seals the chunks. */
  readonly key?: string | undefined;
  /** False for a body that becomes part of a larger one. */
  readonly mayInline: boolean;
}

/** Cuts streams of bytes into chunks, and puts them together again, with a few chunks in memory. */
export class Chunker {
  readonly #env: Pick<Env, "aead" | "timers">;
  readonly #chunkStore: ChunkStore;
  readonly #fetcher: ChunkFetcher;
  readonly #neighbours: ChunkPeers;

  constructor(
    env: Pick<Env, "aead" | "timers">,
    chunkStore: ChunkStore,
    fetcher: ChunkFetcher,
    neighbours: ChunkPeers,
  ) {
    this.#env = env;
    this.#chunkStore = chunkStore;
    this.#fetcher = fetcher;
    this.#neighbours = neighbours;
  }

  /** Resolves when all chunks are on this node's disk. Meanwhile one more node of the region gets each of them. */
  async write(pins: Pins, source: AsyncIterable<Uint8Array>, { key, mayInline }: BodyWriteOptions): Promise<Body> {
    const pieces: Piece[] = [];
    const storing: Promise<void>[] = [];
    let [neighbour] = this.#neighbours.near;
    const store = async (name: string, stored: Uint8Array): Promise<void> => {
      await this.#chunkStore.put(pins, name, stored);
      if (neighbour && !(await this.#neighbours.ask(neighbour, "put/", stored, PASS_ON_MS))) neighbour = undefined;
    };
    for await (const bytes of inChunks(source, this.#env.timers)) {
      if (mayInline && pieces.length === 0 && bytes.length <= INLINE_BYTES_MAX)
        return { size: bytes.length, data: toBase64(bytes) };
      const stored = key === undefined ? bytes : this.#env.aead.seal(fromBase64(key), bytes, EMPTY_BYTES);
      const name = this.#chunkStore.nameOf(stored);
      pieces.push({ name, size: bytes.length });
      if (storing.push(awaitedLater(store(name, stored))) >= AT_ONCE) await storing.shift();
    }
    await Promise.all(storing);
    return this.of(pins, pieces, key);
  }

  /** The body that has these pieces. */
  async of(pins: Pins, pieces: readonly Piece[], key: string | undefined): Promise<Body> {
    const size = pieces.reduce((sum, piece) => sum + piece.size, 0);
    if (size === 0) return { size, data: "" };
    const packed = packPieces(pieces);
    if (packed.length <= LIST_BYTES_MAX) return { size, pieces: toBase64(packed), key };
    const lists: Piece[] = [];
    for (let at = 0; at < packed.length; at += CHUNK_BYTES) {
      const list = packed.subarray(at, at + CHUNK_BYTES);
      const name = this.#chunkStore.nameOf(list);
      await this.#chunkStore.put(pins, name, list);
      lists.push({ name, size: list.length });
    }
    return { size, pieces: toBase64(packPieces(lists)), isListed: true, key };
  }

  /** The bytes from `from` up to `to`, which is left out. Rejects with Unavailable if a chunk can't be had. */
  async *read(pins: Pins, body: Body, from = 0, to: number = body.size): AsyncGenerator<Uint8Array> {
    if (body.data !== undefined) return yield fromBase64(body.data).subarray(from, to);
    const wanted: (Piece & { readonly at: number })[] = [];
    let at = 0;
    for (const piece of await this.#fetcher.piecesOf(pins, body)) {
      if (at < to && at + piece.size > from) wanted.push({ ...piece, at });
      at += piece.size;
    }
    if (at !== body.size) throw broken();
    // The object may be deleted while it is read.
    for (const { name } of wanted) pins.add(name);
    const reading: Promise<Uint8Array>[] = [];
    for (const piece of wanted) {
      const part = this.#open(pins, piece, body).then((all) =>
        all.subarray(Math.max(0, from - piece.at), to - piece.at),
      );
      if (reading.push(awaitedLater(part)) >= AT_ONCE) yield await (reading.shift() as Promise<Uint8Array>);
    }
    for (const part of reading) yield await part;
  }

  async #open(pins: Pins, { name, size }: Piece, { key }: Body): Promise<Uint8Array> {
    const stored = await this.#fetcher.read(pins, name);
    const bytes = key === undefined ? stored : this.#env.aead.open(fromBase64(key), stored, EMPTY_BYTES);
    if (bytes?.length !== size) throw broken();
    return bytes;
  }
}

function broken(): Unavailable {
  return new Unavailable("bad-manifest", "the record of this object doesn't fit its chunks: upload the object again");
}

/** Keeps a failure from ending the process while earlier work is awaited. */
function awaitedLater<T>(work: Promise<T>): Promise<T> {
  work.catch(() => {});
  return work;
}

/** Only the last chunk may be short, and it comes after the source has ended without an error. */
async function* inChunks(source: AsyncIterable<Uint8Array>, timers: Timers): AsyncGenerator<Uint8Array> {
  let parts: Uint8Array[] = [];
  let [size, turnBytes] = [0, 0];
  for await (let bytes of source) {
    turnBytes += bytes.length;
    while (size + bytes.length >= CHUNK_BYTES) {
      const room = CHUNK_BYTES - size;
      // A buffer that is used again would be slower: without new ones, V8 frees the network's buffers by full collections only.
      yield concatBytes([...parts, bytes.subarray(0, room)]);
      [parts, size, bytes] = [[], 0, bytes.subarray(room)];
    }
    parts.push(bytes);
    size += bytes.length;
    if (turnBytes < TURN_BYTES) continue;
    turnBytes = 0;
    await new Promise<void>((resume) => timers.soon(resume));
  }
  if (size > 0) yield concatBytes(parts);
}

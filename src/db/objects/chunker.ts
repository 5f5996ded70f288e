import { present } from "../../kernel/assert.ts";
import { concatBytes, EMPTY_BYTES, fromBase64, toBase64 } from "../../kernel/bytes.ts";
import { Unavailable } from "../../replica/api.ts";
import { AT_ONCE } from "../../replica/chunks/fetch.ts";
import { nextTurn } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import { type Body, CHUNK_BYTES, type Piece, packPieces, piecesOf } from "../../storage/blobs/manifest.ts";
import { ByteReader } from "./byte-reader.ts";

// Chunking of object bodies, so that an object of any size is streamed in bounded memory.

/** Up to this size, bytes cost less in a record than in a file. */
const INLINE_BYTES_MAX = 4_096;
/** Listings read records, so a longer list of pieces goes into chunks of its own. */
const LIST_BYTES_MAX = 16 * 2 ** 10;
/** An upload yields to the event loop after this many bytes. Otherwise it would hash 2 MiB per turn, and a small write takes several. */
const TURN_BYTES = 64 * 2 ** 10;

/** Chunks of one upload that are written concurrently. A disk syncs several as fast as one, but the commits of other requests wait
 *  behind them. So at a busy node an upload writes one chunk at a time. */
const PUTS_AT_ONCE = 6;
/** Chunk buffers are reused: each lives until its bytes are on disk, so only a full garbage collection would free it. */
const spareChunks: Uint8Array[] = [];
const SPARE_CHUNKS_MAX = 8;
/** The beginning of a chunk is read before its memory is claimed. So a short body needs no buffer of a chunk's size, and a client that
 *  sends next to nothing holds none. */
const HEAD = { bytes: 64 * 2 ** 10, pieces: 16 };
/** A chunk in flight has a second copy: its encrypted form, its frame between nodes, or the garbage of the chunk before it. */
export const CHUNK_COPIES = 2;

export type Direction = "upload" | "download";
export type ChunkClaim = Pick<MemoryClaim, "release">;

/** The memory for the chunks of one upload or download. */
export interface ChunkMemory {
  /** Waits for room, so the caller must hold no other claim. Rejects with Unavailable. */
  claim(bytes: number, direction: Direction): Promise<ChunkClaim>;
  /** For working ahead. Null if memory is short. */
  claimIfAmple(bytes: number): ChunkClaim | null;
  /** The client keeps a claim from being released, until `clientMoved`. `onStall` must release it. */
  awaitClient(onStall: (error: Error) => void): void;
  clientMoved(bytes: number): void;
}

export const NO_CLAIM: ChunkClaim = { release() {} };
/** For programs that are not a node. */
const UNCOUNTED: ChunkMemory = {
  claim: async () => NO_CLAIM,
  claimIfAmple: () => NO_CLAIM,
  awaitClient() {},
  clientMoved() {},
};

export interface ChunkerEnv extends Pick<Env, "aead" | "timers"> {
  /** True while uploads should give way to other requests. */
  isBusy(): boolean;
}

export interface BodyWriteOptions {
  /** Encrypts the chunks. */
  readonly key?: string | undefined;
  /** False for a body that becomes part of a larger one. */
  readonly mayInline: boolean;
}

/** The chunks of one shard, wherever that is. Methods reject with errors that a client may see. */
export interface ChunkAccess {
  /** Resolves with the chunk's name when it is on a holder's disk. Then the caller may change the bytes. */
  put(bytes: Uint8Array): Promise<string>;
  get(name: string): Promise<Uint8Array>;
  /** Protects these chunks from the garbage collector. */
  pin(names: readonly string[]): Promise<void>;
}

/** Splits streams of bytes into chunks and reassembles them, with only a few chunks in memory. */
export class Chunker {
  readonly #env: ChunkerEnv;
  readonly #chunks: ChunkAccess;
  readonly #memory: ChunkMemory;
  #turnBytes = 0;

  constructor(env: ChunkerEnv, chunks: ChunkAccess, memory: ChunkMemory = UNCOUNTED) {
    this.#env = env;
    this.#chunks = chunks;
    this.#memory = memory;
  }

  /** Only the last chunk may be short, and it is stored after the source has ended without an error. */
  async write(source: AsyncIterable<Uint8Array>, { key, mayInline }: BodyWriteOptions): Promise<Body> {
    const input = new ByteReader(source);
    const pieces: Promise<Piece>[] = [];
    const allPut = (): Promise<unknown> => Promise.all(pieces.slice(-PUTS_AT_ONCE));
    const claimFor = async (size: number): Promise<ChunkClaim> =>
      this.#memory.claimIfAmple(CHUNK_COPIES * size) ??
      allPut().then(() => this.#memory.claim(CHUNK_COPIES * size, "upload"));
    // A function of its own, so that no variable keeps a chunk in memory while the next one waits for its claim.
    const storeNext = async (): Promise<Body | null> => {
      const { bytes, free } = await this.#readChunk(input, claimFor);
      if (mayInline && pieces.length === 0 && bytes.length <= INLINE_BYTES_MAX) {
        const data = toBase64(bytes);
        free();
        return { size: bytes.length, data };
      }
      pieces.push(awaitedLater(this.#put(bytes, key).finally(free)));
      return null;
    };
    try {
      while (await input.hasMore()) {
        const inline = await storeNext();
        if (inline) return inline;
        await (this.#env.isBusy() ? allPut() : pieces.at(-PUTS_AT_ONCE));
      }
    } finally {
      input.close();
    }
    return this.of(await Promise.all(pieces), key);
  }

  async #put(bytes: Uint8Array, key: string | undefined): Promise<Piece> {
    const stored = key === undefined ? bytes : this.#env.aead.seal(fromBase64(key), bytes, EMPTY_BYTES);
    return { name: await this.#chunks.put(stored), size: bytes.length };
  }

  async #readChunk(
    input: ByteReader,
    claimFor: (size: number) => Promise<ChunkClaim>,
  ): Promise<{ readonly bytes: Uint8Array; free(): void }> {
    const head: Uint8Array[] = [];
    let size = 0;
    while (size < HEAD.bytes && head.length < HEAD.pieces) {
      const bytes = await input.read(HEAD.bytes - size);
      if (bytes.length === 0) {
        const claim = await claimFor(size);
        return { bytes: concatBytes(head), free: () => claim.release() };
      }
      head.push(bytes);
      size += bytes.length;
    }
    const claim = await claimFor(CHUNK_BYTES);
    const buffer = spareChunks.pop() ?? new Uint8Array(CHUNK_BYTES);
    const free = (): void => {
      if (spareChunks.length < SPARE_CHUNKS_MAX) spareChunks.push(buffer);
      claim.release();
    };
    try {
      buffer.set(concatBytes(head.splice(0)));
      return { bytes: buffer.subarray(0, await this.#fill(buffer, size, input)), free };
    } catch (error) {
      free();
      throw error;
    }
  }

  /** Fills the buffer from `from` on. Returns where its bytes end. */
  async #fill(buffer: Uint8Array, from: number, input: ByteReader): Promise<number> {
    let at = from;
    this.#memory.clientMoved(from);
    while (at < buffer.length) {
      const bytes = await new Promise<Uint8Array>((resolve, reject) => {
        this.#memory.awaitClient(reject);
        input.read(buffer.length - at).then(resolve, reject);
      });
      this.#memory.clientMoved(bytes.length);
      if (bytes.length === 0) break;
      buffer.set(bytes, at);
      at += bytes.length;
      this.#turnBytes += bytes.length;
      if (this.#turnBytes < TURN_BYTES) continue;
      this.#turnBytes = 0;
      await nextTurn(this.#env.timers);
    }
    return at;
  }

  /** The body that has these pieces. */
  of(pieces: readonly Piece[], key: string | undefined): Promise<Body> {
    return bodyOfPieces(pieces, key, (bytes) => this.#chunks.put(bytes));
  }

  /** The bytes from `from` up to, but excluding, `to`. A chunk is counted until the next one is requested. Rejects with Unavailable if a chunk can't be fetched. */
  async *read(body: Body, from = 0, to: number = body.size): AsyncGenerator<Uint8Array> {
    if (body.data !== undefined) return yield fromBase64(body.data).subarray(from, to);
    const wanted: (Piece & { readonly at: number })[] = [];
    let at = 0;
    for (const piece of await piecesOf(body, (name) => this.#chunks.get(name))) {
      if (at < to && at + piece.size > from) wanted.push({ ...piece, at });
      at += piece.size;
    }
    if (at !== body.size) throw badManifest();
    // The object may be deleted while it is read.
    if (wanted.length > AT_ONCE) await this.#chunks.pin(wanted.map(({ name }) => name));
    // Only this list may refer to a chunk: a variable would keep it in memory while the next one waits for its claim.
    const reading: { readonly part: Promise<Uint8Array>; readonly claim: ChunkClaim }[] = [];
    const begin = (piece: (typeof wanted)[number], claim: ChunkClaim): void => {
      const part = this.#open(piece, body).then((all) => all.subarray(Math.max(0, from - piece.at), to - piece.at));
      reading.push({ part: awaitedLater(part), claim });
    };
    const oldest = (): Promise<Uint8Array> => present(reading[0], "a chunk is being read").part;
    const releaseOldest = (): void => reading.shift()?.claim.release();
    try {
      for (let next = 0; next < wanted.length || reading.length > 0;) {
        const piece = reading.length < AT_ONCE ? wanted[next] : undefined;
        const bytes = CHUNK_COPIES * (piece?.size ?? 0);
        let claim = piece && this.#memory.claimIfAmple(bytes);
        if (reading.length === 0) claim ??= await this.#memory.claim(bytes, "download");
        if (piece && claim) {
          begin(piece, claim);
          next += 1;
        } else {
          yield await oldest();
          releaseOldest();
        }
      }
    } finally {
      for (const { part, claim } of reading) void awaitedLater(part.finally(() => claim.release()));
    }
  }

  async #open({ name, size }: Piece, { key }: Body): Promise<Uint8Array> {
    const stored = await this.#chunks.get(name);
    const bytes = key === undefined ? stored : this.#env.aead.open(fromBase64(key), stored, EMPTY_BYTES);
    if (bytes?.length !== size) throw badManifest();
    return bytes;
  }
}

/** @param put stores a chunk of the list of pieces, if that is too long for a record */
export async function bodyOfPieces(
  pieces: readonly Piece[],
  key: string | undefined,
  put: ChunkAccess["put"],
): Promise<Body> {
  const size = pieces.reduce((sum, piece) => sum + piece.size, 0);
  if (size === 0) return { size, data: "" };
  const packed = packPieces(pieces);
  if (packed.length <= LIST_BYTES_MAX) return { size, pieces: toBase64(packed), key };
  const lists: Piece[] = [];
  for (let at = 0; at < packed.length; at += CHUNK_BYTES) {
    const list = packed.subarray(at, at + CHUNK_BYTES);
    lists.push({ name: await put(list), size: list.length });
  }
  return { size, pieces: toBase64(packPieces(lists)), isListed: true, key };
}

function badManifest(): Unavailable {
  return new Unavailable("bad-manifest", "this object's record doesn't match its chunks: upload the object again");
}

/** Prevents an unhandled rejection, which would end the process, while earlier work is awaited. */
function awaitedLater<T>(work: Promise<T>): Promise<T> {
  work.catch(() => {});
  return work;
}

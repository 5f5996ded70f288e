import { concatBytes, EMPTY_BYTES, fromBase64, toBase64 } from "../../kernel/bytes.ts";
import { Unavailable } from "../../replica/api.ts";
import { AT_ONCE } from "../../replica/chunks/fetch.ts";
import { nextTurn } from "../../runtime/async/sleep.ts";
import type { Env, Timers } from "../../runtime/env/env.ts";
import { type Body, CHUNK_BYTES, type Piece, packPieces, piecesOf } from "../../storage/blobs/manifest.ts";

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
const SPARE_CHUNKS_MAX = 16;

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

  constructor(env: ChunkerEnv, chunks: ChunkAccess) {
    this.#env = env;
    this.#chunks = chunks;
  }

  async write(source: AsyncIterable<Uint8Array>, { key, mayInline }: BodyWriteOptions): Promise<Body> {
    const pieces: Promise<Piece>[] = [];
    for await (const bytes of inChunks(source, this.#env.timers)) {
      const size = bytes.length;
      if (mayInline && pieces.length === 0 && size <= INLINE_BYTES_MAX) return { size, data: toBase64(bytes) };
      const stored = key === undefined ? bytes : this.#env.aead.seal(fromBase64(key), bytes, EMPTY_BYTES);
      const piece = this.#chunks.put(stored).then((name) => {
        if (size === CHUNK_BYTES && spareChunks.length < SPARE_CHUNKS_MAX) spareChunks.push(bytes);
        return { name, size };
      });
      pieces.push(awaitedLater(piece));
      await (this.#env.isBusy() ? Promise.all(pieces.slice(-PUTS_AT_ONCE)) : pieces.at(-PUTS_AT_ONCE));
    }
    return this.of(await Promise.all(pieces), key);
  }

  /** The body that has these pieces. */
  of(pieces: readonly Piece[], key: string | undefined): Promise<Body> {
    return bodyOfPieces(pieces, key, (bytes) => this.#chunks.put(bytes));
  }

  /** The bytes from `from` up to, but excluding, `to`. Rejects with Unavailable if a chunk can't be fetched. */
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
    const reading: Promise<Uint8Array>[] = [];
    for (const piece of wanted) {
      const part = this.#open(piece, body).then((all) => all.subarray(Math.max(0, from - piece.at), to - piece.at));
      if (reading.push(awaitedLater(part)) >= AT_ONCE) yield await (reading.shift() as Promise<Uint8Array>);
    }
    for (const part of reading) yield await part;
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

function assembleChunk(parts: readonly Uint8Array[]): Uint8Array {
  const chunk = spareChunks.pop() ?? new Uint8Array(CHUNK_BYTES);
  let at = 0;
  for (const part of parts) {
    chunk.set(part, at);
    at += part.length;
  }
  return chunk;
}

/** Only the last chunk may be short, and it comes after the source has ended without an error. */
async function* inChunks(source: AsyncIterable<Uint8Array>, timers: Timers): AsyncGenerator<Uint8Array> {
  let parts: Uint8Array[] = [];
  let [size, turnBytes] = [0, 0];
  for await (let bytes of source) {
    turnBytes += bytes.length;
    while (size + bytes.length >= CHUNK_BYTES) {
      const remaining = CHUNK_BYTES - size;
      yield assembleChunk([...parts, bytes.subarray(0, remaining)]);
      [parts, size, bytes] = [[], 0, bytes.subarray(remaining)];
    }
    parts.push(bytes);
    size += bytes.length;
    if (turnBytes < TURN_BYTES) continue;
    turnBytes = 0;
    await nextTurn(timers);
  }
  if (size > 0) yield concatBytes(parts);
}

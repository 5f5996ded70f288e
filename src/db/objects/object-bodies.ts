import { type Body, CHUNK_BYTES, chunksOf, type Piece, piecesOf } from "../../storage/blobs/manifest.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Router } from "../router/router.ts";
import { contextOf } from "../rows/routed-rows.ts";
import { ByteReader } from "./byte-reader.ts";
import { GET_CHUNK, PIN_CHUNKS, PUT_CHUNK, RELEASE_CHUNKS } from "./chunk-ops.ts";
import { type BodyWriteOptions, CHUNK_COPIES, Chunker, type ChunkerEnv } from "./chunker.ts";
import { RoutedChunks } from "./routed-chunks.ts";
import { PROGRESS_BYTES, Transfer, Transfers } from "./transfers.ts";

// Reads and writes the bodies of objects, which are stored as chunks at the holders of their records.

/** A body, and the record that names it. */
export interface StoredBody {
  readonly record: RowKey;
  readonly body: Body;
}

/** Access to the bodies of one record. Until the lease ends, the garbage collector keeps the chunks that it has written or is reading. */
export class BodyLease {
  readonly #env: ChunkerEnv;
  readonly #chunksOf: (record: RowKey) => RoutedChunks;
  readonly #chunks: RoutedChunks;
  readonly #transfer: Transfer;
  readonly #chunker: Chunker;

  constructor(env: ChunkerEnv, record: RowKey, chunksOf: (record: RowKey) => RoutedChunks, transfer: Transfer) {
    this.#env = env;
    this.#chunksOf = chunksOf;
    this.#chunks = chunksOf(record);
    this.#transfer = transfer;
    this.#chunker = new Chunker(env, this.#chunks, transfer);
  }

  /** Resolves when each chunk is on a holder's disk. */
  write(source: AsyncIterable<Uint8Array>, options: BodyWriteOptions): Promise<Body> {
    return this.#chunker.write(source, options);
  }

  /** The bytes from `from` up to, but excluding, `to`. Rejects with 503 if a chunk can't be fetched. */
  read(body: Body, from?: number, to?: number): AsyncGenerator<Uint8Array> {
    return this.#chunker.read(body, from, to);
  }

  /** Like `read`, for the body of any record, whose bytes go to this lease's `write`. Waits until there is memory for both. */
  async readToCopy(source: StoredBody, from?: number, to?: number): Promise<AsyncGenerator<Uint8Array>> {
    await this.#transfer.reserve(2 * CHUNK_COPIES * CHUNK_BYTES);
    return this.#readOther(source, from, to);
  }

  async *#readOther({ record, body }: StoredBody, from?: number, to?: number): AsyncGenerator<Uint8Array> {
    const chunks = this.#chunksOf(record);
    try {
      yield* new Chunker(this.#env, chunks, this.#transfer).read(body, from, to);
    } finally {
      chunks.release();
    }
  }

  /** Like `read`, for a paced response. The lease ends with the stream. The first chunk is read at once, so that most failures get a proper
   *  error. A later failure aborts the connection: after a clean end, half a file would look complete. */
  async stream(body: Body, from: number, to: number): Promise<ReadableStream<Uint8Array>> {
    const input = new ByteReader(this.read(body, from, to));
    const end = (): void => {
      input.close();
      this.release();
    };
    const fail = (error: unknown): never => {
      end();
      throw error;
    };
    await input.hasMore().catch(fail);
    const awaitClient = (controller: ReadableStreamDefaultController<Uint8Array>): void =>
      this.#transfer.awaitClient((error) => {
        end();
        controller.error(error);
      });
    const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
      this.#transfer.clientMoved(PROGRESS_BYTES);
      const bytes = await input.read(PROGRESS_BYTES).catch(fail);
      if (bytes.length === 0) {
        end();
        return controller.close();
      }
      controller.enqueue(bytes);
      awaitClient(controller);
    };
    return new ReadableStream<Uint8Array>({ start: awaitClient, pull, cancel: end }, { highWaterMark: 0 });
  }

  /** Lets this lease's record refer to the body of another record. */
  async share({ record, body }: StoredBody): Promise<void> {
    this.#chunks.share(await chunksOf(body, (name) => this.#chunks.get(name, record)), record);
  }

  /** Concatenates these bodies into one, which shares their chunks.
   *  @param key the key that encrypts all of them */
  async concat(parts: readonly StoredBody[], key: string | undefined): Promise<Body> {
    const all: Piece[][] = [];
    for (const { record, body } of parts) {
      const pieces = await piecesOf(body, (name) => this.#chunks.get(name, record));
      this.#chunks.share(
        pieces.map(({ name }) => name),
        record,
      );
      all.push(pieces);
    }
    return this.#chunker.of(all.flat(), key);
  }

  /** Copies all written or shared chunks to the record's current shard. Call this before each attempt to write the record. */
  gather(): Promise<void> {
    return this.#chunks.gather();
  }

  release(): void {
    this.#chunks.release();
    this.#transfer.end();
  }
}

export class ObjectBodies {
  readonly #router: Router;
  readonly #env: ChunkerEnv;
  readonly #transfers: Transfers;
  #leases = 0;

  constructor(router: Router, env: ChunkerEnv) {
    this.#router = router;
    this.#env = env;
    this.#transfers = new Transfers(router.everywhere.env);
    router.serve(PUT_CHUNK);
    router.serve(GET_CHUNK);
    router.serve(PIN_CHUNKS);
    router.serve(RELEASE_CHUNKS);
  }

  /** The caller must release the lease. */
  lease(record: RowKey): BodyLease {
    return new BodyLease(this.#env, record, (of) => this.#chunksOf(of), new Transfer(this.#transfers));
  }

  #chunksOf(record: RowKey): RoutedChunks {
    const { caller, from } = contextOf(null);
    const requestId = `${this.#router.everywhere.replica.node}-${++this.#leases}`;
    return new RoutedChunks(this.#router, { caller, from, requestId }, record);
  }

  /** Runs work with a lease that ends with it. */
  async withLease<T>(record: RowKey, work: (lease: BodyLease) => Promise<T>): Promise<T> {
    const lease = this.lease(record);
    try {
      return await work(lease);
    } finally {
      lease.release();
    }
  }

  /** Like `BodyLease.read`, under a lease that ends with the reading. */
  async *read({ record, body }: StoredBody, from?: number, to?: number): AsyncGenerator<Uint8Array> {
    const lease = this.lease(record);
    try {
      yield* lease.read(body, from, to);
    } finally {
      lease.release();
    }
  }
}

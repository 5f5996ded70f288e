import { EMPTY_BYTES } from "../../kernel/bytes.ts";

/** The most bytes of one read, so that the code that hashes them lets other requests run in between. */
const SLICE_BYTES = 256 * 2 ** 10;

/** Reads a stream of bytes in sizes that the caller chooses. It copies nothing, and holds one piece of the source. */
export class ByteReader {
  readonly #source: AsyncIterator<Uint8Array>;
  #piece: Uint8Array = EMPTY_BYTES;

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]();
  }

  /** False once the source has ended without an error. */
  async hasMore(): Promise<boolean> {
    while (this.#piece.length === 0) {
      const next = await this.#source.next();
      if (next.done) return false;
      this.#piece = next.value;
    }
    return true;
  }

  /** Empty at the end. */
  async read(bytesMax: number): Promise<Uint8Array> {
    if (this.#piece.length === 0) await this.hasMore();
    const bytes = this.#piece.subarray(0, Math.min(bytesMax, SLICE_BYTES));
    // An empty view would keep the whole piece in memory.
    this.#piece = bytes.length < this.#piece.length ? this.#piece.subarray(bytes.length) : EMPTY_BYTES;
    return bytes;
  }

  /** The next `size` bytes, or fewer at the end. */
  async *take(size: number): AsyncGenerator<Uint8Array> {
    for (let left = size; left > 0;) {
      const bytes = await this.read(left);
      if (bytes.length === 0) return;
      left -= bytes.length;
      yield bytes;
    }
  }

  /** Doesn't wait for the source, whose client may have stalled. */
  close(): void {
    this.#source.return?.().catch(() => {});
  }
}

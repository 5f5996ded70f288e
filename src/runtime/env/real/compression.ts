import { promisify } from "node:util";
import { brotliCompress, brotliDecompress, constants, crc32, deflateRawSync } from "node:zlib";
import { InputError } from "../../../kernel/assert.ts";
import type { Compression, Gzip } from "../env.ts";

// The real compressor for traffic between regions.

const compress = promisify(brotliCompress) as (bytes: Uint8Array, options: object) => Promise<Buffer>;
const decompress = promisify(brotliDecompress) as (bytes: Uint8Array, options: object) => Promise<Buffer>;

/** The fastest quality that compresses changes as well as deflate, in less than half the time. Higher qualities cost at least twice as
 *  much, and gain a few percent. */
export const PACKING_OPTIONS = { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } };

const GZIP_HEAD = Buffer.from([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff]);
const OPEN_BLOCKS = { level: 1, finishFlush: constants.Z_SYNC_FLUSH };

/** Compresses each piece by itself. A compressor that stays open would take 256 KiB for each reader, and most readers only wait. */
function gzip(): Gzip {
  let [head, sum, bytes] = [[GZIP_HEAD], 0, 0];
  const afterHead = (...parts: Buffer[]): Uint8Array => {
    const all = Buffer.concat([...head, ...parts]);
    head = [];
    return all;
  };
  return {
    add(piece) {
      [sum, bytes] = [crc32(piece, sum), bytes + piece.length];
      return afterHead(deflateRawSync(piece, OPEN_BLOCKS));
    },
    end() {
      const tail = Buffer.alloc(8);
      tail.writeUInt32LE(sum);
      tail.writeUInt32LE(bytes % 2 ** 32, 4);
      return afterHead(deflateRawSync(""), tail);
    },
  };
}

/** `pack` and `unpack` run in libuv's thread pool, so they don't block requests. */
export const packing: Compression = {
  gzip,
  pack: (bytes) => compress(bytes, PACKING_OPTIONS),
  async unpack(bytes, maxOutputLength) {
    try {
      return await decompress(bytes, { maxOutputLength });
    } catch (error) {
      throw new InputError(
        "bad-frame",
        `a compressed body can't be decompressed: ${error instanceof Error ? error.message : error}`,
      );
    }
  },
};

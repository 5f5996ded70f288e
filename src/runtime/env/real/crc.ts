import { crc32 } from "node:zlib";
import { bigEndian } from "../../../kernel/binary-cursor.ts";
import { concatBytes } from "../../../kernel/bytes.ts";
import type { Hasher } from "../cryptography.ts";

// The checksums that S3 clients send: CRC32, CRC32C and CRC64/NVME. Node provides only CRC32.

function zlibCrc(): Hasher {
  let sum = 0;
  return {
    update(bytes) {
      if (bytes.length > 0) sum = crc32(bytes, sum);
    },
    digest: () => bigEndian(sum, 4),
  };
}

/** A reflected CRC that begins and ends with all bits set. It is kept as two halves, because BigInt is slow. */
function tableCrc(polynomial: bigint, width: 4 | 8): () => Hasher {
  let tables: readonly [Int32Array, Int32Array] | undefined;
  return () => {
    tables ??= tablesOf(polynomial);
    const [highs, lows] = tables;
    const sum = Int32Array.of(width === 8 ? -1 : 0, -1);
    return {
      update(bytes) {
        let [high, low] = [sum[0] as number, sum[1] as number];
        for (let i = 0; i < bytes.length; i++) {
          const at = (low ^ (bytes[i] as number)) & 0xff;
          low = ((low >>> 8) | (high << 24)) ^ (lows[at] as number);
          high = (high >>> 8) ^ (highs[at] as number);
        }
        sum.set([high, low]);
      },
      digest: () => concatBytes([...sum].map((half) => bigEndian(~half >>> 0, 4))).subarray(-width),
    };
  };
}

function tablesOf(polynomial: bigint): [Int32Array, Int32Array] {
  const all = Array.from({ length: 256 }, (_, byte) => {
    let value = BigInt(byte);
    for (let bit = 0; bit < 8; bit++) value = (value >> 1n) ^ (value & 1n ? polynomial : 0n);
    return value;
  });
  const half = (shift: bigint): Int32Array =>
    Int32Array.from(all, (value) => Number(BigInt.asIntN(32, value >> shift)));
  return [half(32n), half(0n)];
}

export const CRCS: ReadonlyMap<string, () => Hasher> = new Map([
  ["crc32", zlibCrc],
  ["crc32c", tableCrc(0x82f63b78n, 4)],
  ["crc64nvme", tableCrc(0x9a6c9329ac4bc9b5n, 8)],
]);

import type { Packr } from "msgpackr";

// All encoders of msgpackr write into one buffer. It grows to four times the largest message, and the library never shrinks it.

/** A larger buffer isn't used for further messages. */
export const SHARED_BYTES_MAX: number = 2 ** 20;
/** The library's own first size. */
const FIRST_BYTES = 8_192;

/** Returns a view of a larger buffer. Copy it if it is kept for long. */
export function pack(packr: Packr, value: unknown): Uint8Array {
  const packed = packr.pack(value);
  // biome-ignore lint/correctness/useHookAtTopLevel: this is no hook of React
  if (packed.buffer.byteLength > SHARED_BYTES_MAX) packr.useBuffer(Buffer.allocUnsafeSlow(FIRST_BYTES));
  return packed;
}

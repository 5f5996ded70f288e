import { type Packr, RESET_BUFFER_MODE } from "msgpackr";

// All encoders of msgpackr write into one buffer. It grows to four times the largest message, and the library never shrinks it. By default
// the library also takes a new buffer of that size whenever one is full.

/** The buffer of a larger message isn't used for further messages. */
export const SHARED_BYTES_MAX: number = 2 * 2 ** 20;
/** The library's own first size. */
const FIRST_BYTES = 8_192;

/** Returns a view that the next call overwrites. */
export function pack(packr: Packr, value: unknown): Uint8Array {
  const packed = packr.pack(value, RESET_BUFFER_MODE);
  // biome-ignore lint/correctness/useHookAtTopLevel: this is no hook of React
  if (packed.length > SHARED_BYTES_MAX) packr.useBuffer(Buffer.allocUnsafeSlow(FIRST_BYTES));
  return packed;
}

import { InputError } from "./assert.ts";

// A bounds-checked reader for foreign binary formats; bytes.ts has the one for our own.

/** Reads the formats of other systems, whose numbers are big-endian. Throws InputError at the end of the bytes. */
export class BinaryCursor {
  at = 0;
  readonly #bytes: Uint8Array;
  readonly #what: string;

  /** @param what names the bytes in errors, such as "a packet" */
  constructor(bytes: Uint8Array, what: string) {
    this.#bytes = bytes;
    this.#what = what;
  }

  get left(): number {
    return this.#bytes.length - this.at;
  }

  /** Returns a view, not a copy. */
  take(length: number): Uint8Array {
    return this.#bytes.subarray(this.#advance(length), this.at);
  }

  /** Advances by `length` bytes, and returns the previous position. */
  #advance(length: number): number {
    if (length > this.left) throw new InputError("cut-off", `${this.#what} is cut off`);
    this.at += length;
    return this.at - length;
  }

  rest(): Uint8Array {
    return this.take(this.left);
  }

  uint(width: number): number {
    let value = 0;
    for (let i = this.#advance(width); i < this.at; i++) value = 256 * value + (this.#bytes[i] as number);
    return value;
  }
}

export function bigEndian(value: number, width: number): Uint8Array {
  const bytes = new Uint8Array(width);
  for (let i = width - 1, rest = value; i >= 0; i--, rest = Math.floor(rest / 256)) bytes[i] = rest % 256;
  return bytes;
}

import { assert } from "./assert.ts";
import { Writer } from "./bytes.ts";
import type { Sha256 } from "./hashing.ts";

// A fast message authentication code, mainly so that clients can't forge the tokens that a node hands out.

export const MAC_BYTES = 16;

const KEY_BYTES = 32;

/** AMAC (Bellare, Bernstein, Tessaro 2016): the first half of SHA-256(key ‖ message). Truncating the hash prevents length extension. HMAC
 *  achieves the same with twice as many hashes, and the response to a write carries two MACs. */
export class Mac {
  readonly #sha256: Sha256;
  readonly #key: Uint8Array;

  constructor(sha256: Sha256, key: Uint8Array) {
    assert(key.length === KEY_BYTES, `a key has ${KEY_BYTES} bytes: shorter and longer ones could meet in one message`);
    this.#sha256 = sha256;
    this.#key = key;
  }

  /** Starts a message. The caller writes the message into the returned Writer. */
  begin(): Writer {
    return new Writer().raw(this.#key);
  }

  /** Appends the MAC to a message that `begin` started. */
  end(message: Writer): Writer {
    return message.raw(this.#sha256(message.soFar), MAC_BYTES);
  }

  /** Finishes a message that `begin` started, and checks in constant time whether `signed` has its MAC at this
   *  offset. */
  verify(message: Writer, signed: Uint8Array, at: number): boolean {
    const expected = message.finishInto(this.#sha256);
    let difference = signed.length - at - MAC_BYTES;
    for (let i = 0; i < MAC_BYTES; i++) difference |= (expected[i] as number) ^ (signed[at + i] as number);
    return difference === 0;
  }
}

/** Compares two MACs in a time that doesn't depend on where they differ. Otherwise an attacker could guess a MAC byte by byte. */
export function equalMacs(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  let difference = 0;
  for (let i = 0; i < a.length; i++) difference |= (a[i] as number) ^ (b[i] as number);
  return difference === 0;
}

import { InputError } from "./assert.ts";
import { fromBase64 } from "./bytes.ts";

// The interface of authenticated encryption (AEAD), so that pure code can encrypt without importing a cipher.

/** Authenticated encryption. The Env provides it to pure code, which has no access to `crypto` or randomness. */
export interface Aead {
  /** Encrypts. Returns the nonce (12 bytes), the ciphertext and the tag (16 bytes). `key` has 16, 24 or 32 bytes.
   *  `starlingdb/gossip/machine` exports the method under this name.
   *  @param nonce must never be reused for two plaintexts under one key. If absent, each call generates a fresh nonce */
  seal(key: Uint8Array, plain: Uint8Array, associated: Uint8Array, nonce?: Uint8Array): Uint8Array;
  /** Returns undefined if these bytes were not encrypted with this key and this associated data. */
  open(key: Uint8Array, encrypted: Uint8Array, associated: Uint8Array): Uint8Array | undefined;
}

/** Parses an AES key in base64. Throws InputError unless it has 16, 24 or 32 bytes. */
export function parseAesKey(text: string): Uint8Array {
  const bytes = fromBase64(text);
  if (![16, 24, 32].includes(bytes.length))
    throw new InputError(
      "bad-key",
      `a key has 16, 24 or 32 bytes, not ${bytes.length}: \`starling keys generate\` makes one`,
    );
  return bytes;
}

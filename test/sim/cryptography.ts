import { createPublicKey, verify } from "node:crypto";
import type { Cryptography } from "../../src/runtime/env/cryptography.ts";
import { keyObjectOf, cryptography as real } from "../../src/runtime/env/real/cryptography.ts";
import { sha256 } from "../../src/runtime/env/real/env.ts";

/** As the real one, but in no thread: nothing may depend on how long a check takes. */
export const cryptography: Cryptography = {
  hasher: real.hasher,
  sha256: async (bytes) => sha256(bytes),
  async verify({ key, hash, data, signature }) {
    try {
      return verify(hash, data, keyObjectOf(key), signature);
    } catch {
      return false; // the key is malformed
    }
  },
  /** Knows only the keys of the trial issuer. */
  async verifyJws(token, key) {
    if (key.kty !== "OKP") return false;
    const at = token.lastIndexOf(".");
    const signature = Buffer.from(token.slice(at + 1), "base64url");
    return verify(
      null,
      Buffer.from(token.slice(0, at)),
      createPublicKey({ key: { ...key }, format: "jwk" }),
      signature,
    );
  },
};

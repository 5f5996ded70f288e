import { createHash, createPublicKey, type KeyObject, verify } from "node:crypto";
import { type Cryptography, JWS_ALGORITHMS } from "../cryptography.ts";
import { CRCS } from "./crc.ts";

// The implementation of ../cryptography.ts on `node:crypto`.

/** Reading a key takes longer than checking a signature, and one key's signatures come one after the other. */
const known = new WeakMap<Uint8Array, KeyObject>();

/** Throws if the key is malformed. */
export function keyObjectOf(der: Uint8Array): KeyObject {
  const key = known.get(der) ?? createPublicKey({ key: Buffer.from(der), format: "der", type: "spki" });
  known.set(der, key);
  return key;
}

export const cryptography: Cryptography = {
  hasher: (name) => CRCS.get(name)?.() ?? createHash(name),
  verify: ({ key, hash, data, signature }) =>
    new Promise<boolean>((resolve) => {
      verify(hash, data, keyObjectOf(key), signature, (error, holds) => resolve(!error && holds));
    }).catch(() => false),
  async verifyJws(token, key) {
    // Loaded when needed: most clusters have no issuer.
    const { compactVerify } = await import("jose/jws/compact/verify");
    return compactVerify(token, key, { algorithms: [...JWS_ALGORITHMS] }).then(
      ({ protectedHeader }) => protectedHeader.b64 !== false,
      () => false,
    );
  },
};

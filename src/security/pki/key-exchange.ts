import {
  createCipheriv,
  createDecipheriv,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
} from "node:crypto";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes } from "../../kernel/bytes.ts";

// Hybrid public-key encryption, so that a secret can pass through nodes that must not read it.

/** Size of a public key on P-256 as DER. */
const POINT_BYTES = 91;
const TAG_BYTES = 16;
const NONCE = new Uint8Array(12); // a fixed nonce is safe because each key encrypts only once
const CURVE = { namedCurve: "P-256" } as const;
const DER = { type: "spki", format: "der" } as const;

/** Encrypts so that only the owner of the private key can decrypt. Throws InputError `bad-key`.
 *  @param publicKey PEM */
export function encryptFor(publicKey: string, plain: Uint8Array): Uint8Array {
  const { privateKey, publicKey: ephemeralKey } = generateKeyPairSync("ec", CURVE);
  const point = new Uint8Array(ephemeralKey.export(DER));
  const cipher = createCipheriv("aes-256-gcm", deriveSharedKey(privateKey, parsePublicKey(publicKey), point), NONCE);
  const ciphertext = [cipher.update(plain), cipher.final()];
  return concatBytes([point, new Uint8Array(cipher.getAuthTag()), ...ciphertext.map((part) => new Uint8Array(part))]);
}

/** Throws InputError `bad-key` if the bytes are damaged or were encrypted for another key. */
export function decryptWith(privateKey: string, ciphertext: Uint8Array): Uint8Array {
  try {
    const point = ciphertext.slice(0, POINT_BYTES);
    const ephemeralKey = createPublicKey({ key: Buffer.from(point), ...DER });
    const decipher = createDecipheriv(
      "aes-256-gcm",
      deriveSharedKey(createPrivateKey(privateKey), ephemeralKey, point),
      NONCE,
    );
    decipher.setAuthTag(ciphertext.subarray(POINT_BYTES, POINT_BYTES + TAG_BYTES));
    const plain = [decipher.update(ciphertext.subarray(POINT_BYTES + TAG_BYTES)), decipher.final()];
    return concatBytes(plain.map((part) => new Uint8Array(part)));
  } catch {
    throw new InputError("bad-key", "these secrets are damaged, or were encrypted for another key");
  }
}

function deriveSharedKey(privateKey: KeyObject, publicKey: KeyObject, point: Uint8Array): Uint8Array {
  const shared = diffieHellman({ privateKey, publicKey });
  return new Uint8Array(hkdfSync("sha256", shared, point, "starling secrets", 32));
}

function parsePublicKey(publicKey: string): KeyObject {
  try {
    const key = createPublicKey(publicKey);
    if (key.asymmetricKeyDetails?.namedCurve === "prime256v1") return key;
  } catch {
    // reported below
  }
  throw new InputError("bad-key", "a node's key must be a P-256 key in PEM format");
}

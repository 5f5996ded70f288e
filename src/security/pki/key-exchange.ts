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
import { InputError } from "../../core/kernel/assert.ts";
import { concatBytes } from "../../core/kernel/bytes.ts";

// Hybrid public-key encryption, so that a secret can pass through nodes that must not read it.

/** Size of a public key on P-256 as DER. */
const POINT_BYTES = 91;
const TAG_BYTES = 16;
const NONCE = new Uint8Array(12); // each key seals once
const CURVE = { namedCurve: "P-256" } as const;
const DER = { type: "spki", format: "der" } as const;

/** Encrypts for the owner of a key, whoever carries the result. Throws InputError `bad-key`.
 *  @param publicKey PEM */
export function sealFor(publicKey: string, plain: Uint8Array): Uint8Array {
  const { privateKey, publicKey: once } = generateKeyPairSync("ec", CURVE);
  const point = new Uint8Array(once.export(DER));
  const cipher = createCipheriv("aes-256-gcm", keyBetween(privateKey, parsed(publicKey), point), NONCE);
  const sealed = [cipher.update(plain), cipher.final()];
  return concatBytes([point, new Uint8Array(cipher.getAuthTag()), ...sealed.map((part) => new Uint8Array(part))]);
}

/** Throws InputError `bad-key` if the bytes are damaged or were encrypted for another key. */
export function openSealed(privateKey: string, sealed: Uint8Array): Uint8Array {
  try {
    const point = sealed.slice(0, POINT_BYTES);
    const once = createPublicKey({ key: Buffer.from(point), ...DER });
    const decipher = createDecipheriv("aes-256-gcm", keyBetween(createPrivateKey(privateKey), once, point), NONCE);
    decipher.setAuthTag(sealed.subarray(POINT_BYTES, POINT_BYTES + TAG_BYTES));
    const plain = [decipher.update(sealed.subarray(POINT_BYTES + TAG_BYTES)), decipher.final()];
    return concatBytes(plain.map((part) => new Uint8Array(part)));
  } catch {
    throw new InputError("bad-key", "these secrets are sealed for another key than this node's");
  }
}

function keyBetween(privateKey: KeyObject, publicKey: KeyObject, point: Uint8Array): Uint8Array {
  const shared = diffieHellman({ privateKey, publicKey });
  return new Uint8Array(hkdfSync("sha256", shared, point, "starling secrets", 32));
}

function parsed(publicKey: string): KeyObject {
  try {
    const key = createPublicKey(publicKey);
    if (key.asymmetricKeyDetails?.namedCurve === "prime256v1") return key;
  } catch {
    // told below
  }
  throw new InputError("bad-key", "a node's key is one on the curve P-256, as PEM");
}

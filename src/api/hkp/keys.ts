import { BinaryCursor, bigEndian } from "../../kernel/binary-cursor.ts";
import { concatBytes, fromHex, toHex } from "../../kernel/bytes.ts";
import { type Cryptography, hashOf } from "../../runtime/env/cryptography.ts";
import { bitsOf, malformed, numberAt } from "./packets.ts";

// Parses OpenPGP public keys (RFC 9580, section 5.5), and converts signing keys to DER.

export type Hashing = Pick<Cryptography, "hasher">;

export interface PublicKey {
  readonly version: 4 | 6;
  /** In lower-case hex. */
  readonly fingerprint: string;
  readonly madeSeconds: number;
  readonly algorithm: number;
  /** The bytes of the key that are hashed for signatures and for the fingerprint. */
  readonly hashed: Uint8Array;
  /** Null if the key can't sign, or its algorithm is unknown. */
  readonly signing: SigningKey | null;
}

export interface SigningKey {
  readonly kind: "rsa" | "dsa" | "ecdsa" | "legacy-eddsa" | "eddsa";
  readonly bits: number;
  /** A SubjectPublicKeyInfo. */
  readonly der: Uint8Array;
}

/** Larger numbers make each check of a signature take too long. */
const NUMBER_BITS_MAX = 16_384;
const EXPONENT_BITS_MAX = 64;

/** Throws InputError. */
export function readKey(hashing: Hashing, body: Uint8Array): PublicKey {
  const cursor = new BinaryCursor(body, "a key");
  const version = cursor.uint(1);
  if (version !== 4 && version !== 6)
    throw malformed(`keys of version ${version} are not supported, only versions 4 and 6`);
  const [madeSeconds, algorithm] = [cursor.uint(4), cursor.uint(1)];
  if (version === 6) cursor.take(4);
  const head =
    version === 4 ? [Uint8Array.of(0x99), bigEndian(body.length, 2)] : [Uint8Array.of(0x9b), bigEndian(body.length, 4)];
  const hashed = concatBytes([...head, body]);
  const fingerprint = toHex(hashOf(hashing, version === 4 ? "sha1" : "sha256", hashed));
  return { version, fingerprint, madeSeconds, algorithm, hashed, signing: signingKeyAt(cursor, algorithm) };
}

export function keyIdOf(fingerprint: string): string {
  return fingerprint.length === 64 ? fingerprint.slice(0, 16) : fingerprint.slice(-16);
}

const OID = {
  rsa: "2a864886f70d010101",
  dsa: "2a8648ce380401",
  ec: "2a8648ce3d0201",
  ed25519: "2b6570",
  ed448: "2b6571",
};
const LEGACY_ED25519 = "2b06010401da470f01";

function signingKeyAt(cursor: BinaryCursor, algorithm: number): SigningKey | null {
  if (algorithm === 1 || algorithm === 3) {
    const [n, e] = [numberAt(cursor), numberAt(cursor)];
    if (bitsOf(n) > NUMBER_BITS_MAX || bitsOf(e) > EXPONENT_BITS_MAX) return null;
    return { kind: "rsa", bits: bitsOf(n), der: keyInfo(OID.rsa, [der(5)], derIntegers([n, e])) };
  }
  if (algorithm === 17) {
    const group = [numberAt(cursor), numberAt(cursor), numberAt(cursor)] as const;
    const key = keyInfo(OID.dsa, [derIntegers(group)], derInteger(numberAt(cursor)));
    return { kind: "dsa", bits: bitsOf(group[0]), der: key };
  }
  if (algorithm === 19 || algorithm === 22) {
    const [curve, point] = [cursor.take(cursor.uint(1)), numberAt(cursor)];
    // A point of P-521 has two numbers of 66 bytes.
    const bits = point.length === 133 ? 521 : 4 * (point.length - 1);
    if (algorithm === 19) return { kind: "ecdsa", bits, der: keyInfo(OID.ec, [der(6, curve)], point) };
    if (toHex(curve) !== LEGACY_ED25519) return null;
    return { kind: "legacy-eddsa", bits: 255, der: keyInfo(OID.ed25519, [], point.subarray(1)) };
  }
  if (algorithm === 27) return { kind: "eddsa", bits: 255, der: keyInfo(OID.ed25519, [], cursor.take(32)) };
  if (algorithm === 28) return { kind: "eddsa", bits: 448, der: keyInfo(OID.ed448, [], cursor.take(57)) };
  return null;
}

function keyInfo(oid: string, parameters: readonly Uint8Array[], key: Uint8Array): Uint8Array {
  return der(0x30, der(0x30, der(6, fromHex(oid)), ...parameters), der(3, Uint8Array.of(0), key));
}

function der(tag: number, ...parts: Uint8Array[]): Uint8Array {
  const body = concatBytes(parts);
  const width = body.length < 256 ? 1 : 2;
  const head = body.length < 128 ? [tag] : [tag, 0x80 + width];
  return concatBytes([Uint8Array.from(head), bigEndian(body.length, width), body]);
}

function derInteger(number: Uint8Array): Uint8Array {
  return der(2, new Uint8Array((number[0] ?? 0x80) >= 0x80 ? 1 : 0), number);
}

export function derIntegers(numbers: readonly Uint8Array[]): Uint8Array {
  return der(0x30, ...numbers.map(derInteger));
}

import { InputError } from "../../kernel/assert.ts";
import { BinaryCursor, bigEndian } from "../../kernel/binary-cursor.ts";
import { concatBytes, EMPTY_BYTES, equalBytes, fromHex, toHex } from "../../kernel/bytes.ts";
import { type HashName, hashOf, type SignedData } from "../../runtime/env/cryptography.ts";
import { derIntegers, type Hashing, keyIdOf, type PublicKey, type SigningKey } from "./keys.ts";
import { encodeNumber, lengthAt, lengthBytes, malformed, numberAt } from "./packets.ts";

// Parses and normalizes OpenPGP signatures (RFC 9580, section 5.2), and prepares them for verification.

export const TYPE = {
  binary: 0x00,
  text: 0x01,
  approval: 0x16,
  binding: 0x18,
  backBinding: 0x19,
  direct: 0x1f,
  keyRevocation: 0x20,
  subkeyRevocation: 0x28,
  nameRevocation: 0x30,
} as const;
export const CERTIFICATIONS: readonly number[] = [0x10, 0x11, 0x12, 0x13];
export const REVOCATIONS: readonly number[] = [TYPE.keyRevocation, TYPE.subkeyRevocation, TYPE.nameRevocation];

const FIELD = { made: 2, keyLife: 9, issuer: 16, embedded: 32, fingerprint: 33, approved: 37 } as const;

const HASHES: Readonly<Record<number, HashName>> = {
  2: "sha1",
  3: "ripemd160",
  8: "sha256",
  9: "sha384",
  10: "sha512",
  11: "sha224",
  12: "sha3-256",
  14: "sha3-512",
};

export interface Signature {
  readonly version: 4 | 6;
  readonly type: number;
  readonly algorithm: number;
  /** Null for MD5, and for hashes that are unknown. */
  readonly hash: HashName | null;
  /** The beginning of the packet, which the signature covers. */
  readonly signed: Uint8Array;
  readonly hashStart: Uint8Array;
  readonly salt: Uint8Array;
  readonly values: Uint8Array;
  /** The id of the key that made it, as the packet claims. */
  readonly issuer: string | null;
  readonly isIssuerSigned: boolean;
  readonly madeSeconds: number;
  /** The lifetime of the signed key; 0 if it never expires. */
  readonly keyLifeSeconds: number;
  /** The hashes of the third-party signatures that an approval lists. */
  readonly approved: Uint8Array;
  /** The subkey's back signature, if it is in the unhashed area of the packet. */
  readonly embedded: Uint8Array | null;
}

/** Throws InputError. */
export function readSignature(body: Uint8Array): Signature {
  const cursor = new BinaryCursor(body, "a signature");
  const version = cursor.uint(1);
  if (version !== 4 && version !== 6) throw malformed(`a signature has version ${version}`);
  const [type, algorithm, hash] = [cursor.uint(1), cursor.uint(1), HASHES[cursor.uint(1)] ?? null];
  const hashed = fieldsOf(cursor.take(cursor.uint(widthOf(version))));
  const signed = body.subarray(0, cursor.at);
  const unhashed = fieldsOf(cursor.take(cursor.uint(widthOf(version))));
  const hashStart = cursor.take(2);
  const salt = version === 6 ? cursor.take(cursor.uint(1)) : EMPTY_BYTES;
  const seconds = (field: number): number => {
    const bytes = hashed.get(field);
    return bytes ? new BinaryCursor(bytes, "a time").uint(4) : 0;
  };
  return {
    version,
    type,
    algorithm,
    hash,
    signed,
    hashStart,
    salt,
    values: cursor.rest(),
    issuer: issuerIn(hashed) ?? issuerIn(unhashed),
    isIssuerSigned: hashed.has(FIELD.issuer),
    madeSeconds: seconds(FIELD.made),
    keyLifeSeconds: seconds(FIELD.keyLife),
    approved: hashed.get(FIELD.approved) ?? EMPTY_BYTES,
    embedded: hashed.has(FIELD.embedded) ? null : (unhashed.get(FIELD.embedded) ?? null),
  };
}

const widthOf = (version: number): number => (version === 4 ? 2 : 4);

const KNOWN_FIELDS: ReadonlySet<number> = new Set(Object.values(FIELD));

/** An area may have as many fields as bytes, so only the last field of each known type is built. */
function fieldsOf(area: Uint8Array): ReadonlyMap<number, Uint8Array> {
  const ranges = new Map<number, readonly [start: number, end: number]>();
  for (const cursor = new BinaryCursor(area, "a field of a signature"); cursor.left > 0;) {
    const length = lengthAt(cursor);
    if (length > cursor.left) throw new InputError("cut-off", "a field of a signature is cut off");
    const type = (area[cursor.at] ?? 0) & 0x7f;
    if (length > 0 && KNOWN_FIELDS.has(type)) ranges.set(type, [cursor.at + 1, cursor.at + length]);
    cursor.at += length;
  }
  const fields = new Map<number, Uint8Array>();
  for (const [type, [start, end]] of ranges) fields.set(type, area.subarray(start, end));
  return fields;
}

function issuerIn(fields: ReadonlyMap<number, Uint8Array>): string | null {
  const [fingerprint, id] = [fields.get(FIELD.fingerprint), fields.get(FIELD.issuer)];
  if (fingerprint?.length === 21 || fingerprint?.length === 33) return keyIdOf(toHex(fingerprint.subarray(1)));
  return id?.length === 8 ? toHex(id) : null;
}

/** Rewrites the unhashed area with only the issuer and the embedded signature. Otherwise anybody could create countless forms of one valid
 *  signature. */
export function encodeSignature(signature: Signature): Uint8Array {
  const { version, issuer, isIssuerSigned, embedded } = signature;
  const field = (type: number, bytes: Uint8Array): Uint8Array[] => [
    lengthBytes(1 + bytes.length),
    Uint8Array.of(type),
    bytes,
  ];
  return withUnhashedArea(signature, [
    ...(version === 4 && issuer !== null && !isIssuerSigned ? field(FIELD.issuer, fromHex(issuer)) : []),
    ...(embedded ? field(FIELD.embedded, embedded) : []),
  ]);
}

function withUnhashedArea({ version, signed, hashStart, salt, values }: Signature, fields: Uint8Array[]): Uint8Array {
  const area = concatBytes(fields);
  const saltLength = version === 6 ? Uint8Array.of(salt.length) : EMPTY_BYTES;
  return concatBytes([signed, bigEndian(area.length, widthOf(version)), area, hashStart, saltLength, salt, values]);
}

/** The hash by which an approval lists a signature. */
export function hashForApproval(hashing: Hashing, signature: Signature, hash: HashName): Uint8Array {
  const bare = withUnhashedArea(signature, []);
  return hashOf(hashing, hash, Uint8Array.of(0x88), bigEndian(bare.length, 4), bare);
}

function numbersOf({ values }: Signature, kind: SigningKey["kind"]): Uint8Array[] {
  const cursor = new BinaryCursor(values, "a signature");
  return kind === "rsa" ? [numberAt(cursor)] : [numberAt(cursor), numberAt(cursor)];
}

/** The same signature as this key would have written it: with its id, and its numbers in their shortest form. Throws InputError. */
export function asMadeBy(signature: Signature, key: PublicKey): Signature {
  const { signing } = key;
  const isRaw = !signing || signing.kind === "eddsa";
  const values = isRaw ? signature.values : concatBytes(numbersOf(signature, signing.kind).map(encodeNumber));
  return { ...signature, values, issuer: keyIdOf(key.fingerprint) };
}

/** The data to verify in order to prove that the key made this signature over these bytes. Null if the key certainly didn't. */
export function claimOf(hashing: Hashing, key: PublicKey, signature: Signature, over: Uint8Array): SignedData | null {
  const { hash, version, signed, salt } = signature;
  if (!hash || !key.signing || version !== key.version || signature.algorithm !== key.algorithm) return null;
  const data = concatBytes([salt, over, signed, Uint8Array.of(version, 0xff), bigEndian(signed.length, 4)]);
  const digest = hashOf(hashing, hash, data);
  if (!equalBytes(digest.subarray(0, 2), signature.hashStart)) return null;
  const { kind, der, bits } = key.signing;
  if (kind === "eddsa") return { key: der, hash: null, data: digest, signature: signature.values };
  const numbers = numbersOf(signature, kind);
  const padded = (width: number): Uint8Array =>
    concatBytes(numbers.flatMap((number) => [new Uint8Array(Math.max(0, width - number.length)), number]));
  if (kind === "legacy-eddsa") return { key: der, hash: null, data: digest, signature: padded(32) };
  return { key: der, hash, data, signature: kind === "rsa" ? padded(Math.ceil(bits / 8)) : derIntegers(numbers) };
}

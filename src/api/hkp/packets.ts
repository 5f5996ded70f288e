import { InputError } from "../../kernel/assert.ts";
import { BinaryCursor, bigEndian } from "../../kernel/binary-cursor.ts";
import { concatBytes } from "../../kernel/bytes.ts";

// Reads and writes the framing of OpenPGP packets (RFC 9580, section 4).

export const TAG = { signature: 2, secretKey: 5, key: 6, secretSubkey: 7, userId: 13, subkey: 14, photo: 17 } as const;

export interface Packet {
  readonly tag: number;
  readonly body: Uint8Array;
}

export function malformed(why: string): InputError {
  return new InputError("bad-certificate", why);
}

/** Throws InputError when it reaches bytes that are not a packet. */
export function* packetsOf(bytes: Uint8Array): Generator<Packet> {
  for (const cursor = new BinaryCursor(bytes, "an OpenPGP packet"); cursor.left > 0;) {
    const head = cursor.uint(1);
    if ((head & 0x80) === 0) throw malformed(`there is no OpenPGP packet at byte ${cursor.at - 1}`);
    const isLegacy = (head & 0x40) === 0;
    const length = isLegacy ? legacyLength(cursor, head & 3) : lengthAt(cursor, 224);
    yield { tag: isLegacy ? (head >> 2) & 15 : head & 0x3f, body: cursor.take(length) };
  }
}

const OPEN_LENGTH = "a packet has no definite length: this is a message, not a certificate";

function legacyLength(cursor: BinaryCursor, kind: number): number {
  if (kind === 3) throw malformed(OPEN_LENGTH);
  return cursor.uint(2 ** kind);
}

/** @param partialFrom a first byte of this value or more means a partial length, which subpackets don't have */
export function lengthAt(cursor: BinaryCursor, partialFrom = 255): number {
  const first = cursor.uint(1);
  if (first < 192) return first;
  if (first === 255) return cursor.uint(4);
  if (first >= partialFrom) throw malformed(OPEN_LENGTH);
  return 256 * (first - 192) + cursor.uint(1) + 192;
}

/** The shortest form, for packets and subpackets. */
export function lengthBytes(length: number): Uint8Array {
  if (length < 192) return Uint8Array.of(length);
  if (length < 8_384) return bigEndian(length - 192 + 192 * 256, 2);
  return concatBytes([Uint8Array.of(255), bigEndian(length, 4)]);
}

/** The encoding is canonical, so that all nodes respond with the same bytes. */
export function encodePacket({ tag, body }: Packet): Uint8Array {
  return concatBytes([Uint8Array.of(0xc0 | tag), lengthBytes(body.length), body]);
}

/** Reads a multiprecision integer, without its leading zeros. */
export function numberAt(cursor: BinaryCursor): Uint8Array {
  const bytes = cursor.take(Math.ceil(cursor.uint(2) / 8));
  const first = bytes.findIndex((byte) => byte !== 0);
  return bytes.subarray(first < 0 ? bytes.length : first);
}

export function bitsOf(number: Uint8Array): number {
  return number.length === 0 ? 0 : 8 * (number.length - 1) + 32 - Math.clz32(number[0] as number);
}

export function encodeNumber(number: Uint8Array): Uint8Array {
  return concatBytes([bigEndian(bitsOf(number), 2), number]);
}

import { InputError } from "../../kernel/assert.ts";
import { bigEndian } from "../../kernel/binary-cursor.ts";
import { concatBytes, EMPTY_BYTES } from "../../kernel/bytes.ts";
import type { Cryptography } from "../../runtime/env/cryptography.ts";
import {
  addTo,
  approvalsOf,
  CERTIFICATE_BYTES_MAX,
  type Certificate,
  isBetterForm,
  nameOfApproved,
  nameOfOwn,
  nameOfPart,
  union,
} from "./certificate.ts";
import { keyIdOf, type PublicKey, readKey } from "./keys.ts";
import { type Packet, packetsOf, TAG } from "./packets.ts";
import {
  asMadeBy,
  CERTIFICATIONS,
  claimOf,
  encodeSignature,
  readSignature,
  type Signature,
  TYPE,
} from "./signatures.ts";
import type { Throttle } from "./throttle.ts";

// Validates uploads. A certificate accepts only packets that its own key has signed or approved, so nobody else can make it larger.

/** The most signatures that are verified for one certificate of an upload. Known signatures and third-party signatures need no check. */
export const CHECKS_MAX = 2_000;
export const PACKET_BYTES_MAX: number = 8 * 2 ** 10;
/** For photos and signatures. */
export const LARGE_PACKET_BYTES_MAX: number = 64 * 2 ** 10;

const TYPES_UNDER: Readonly<Record<number, readonly number[]>> = {
  [TAG.key]: [TYPE.direct, TYPE.keyRevocation],
  [TAG.userId]: [...CERTIFICATIONS, TYPE.nameRevocation, TYPE.approval],
  [TAG.photo]: [...CERTIFICATIONS, TYPE.nameRevocation, TYPE.approval],
  [TAG.subkey]: [TYPE.binding, TYPE.subkeyRevocation],
};

export interface ValidationParts {
  readonly cryptography: Cryptography;
  readonly pace: Throttle;
}

/** Larger packets are left out. */
export function fits({ tag, body }: Packet): boolean {
  return body.length <= (tag === TAG.photo || tag === TAG.signature ? LARGE_PACKET_BYTES_MAX : PACKET_BYTES_MAX);
}

export function tooLarge({ fingerprint }: PublicKey): InputError {
  return new InputError("too-large", `${fingerprint} would have more than ${CERTIFICATE_BYTES_MAX} bytes`);
}

/** Null if the bytes are malformed. */
export function unlessMalformed<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (error instanceof InputError) return null;
    throw error;
  }
}

interface SignedPart {
  readonly name: string;
  readonly packet: Packet;
}

/** Finds what one certificate of an upload adds to the stored one. */
export class Validation {
  readonly added: Certificate = new Map();
  /** How many packets were left out, by the reason. */
  readonly leftOut = new Map<string, number>();
  readonly #parts: ValidationParts;
  readonly #key: PublicKey;
  /** The stored certificate with all that was added so far. */
  readonly merged: Certificate;
  #checks = 0;
  #addedBytes = 0;

  constructor(parts: ValidationParts, key: PublicKey, stored: Certificate) {
    this.#parts = parts;
    this.#key = key;
    this.merged = union(stored);
  }

  /** @param bytes begin with the primary key. Throws InputError if there are too many signatures to check, or too much is new */
  async take(bytes: Uint8Array): Promise<void> {
    let thirdPartyCount = 0;
    for await (const [under, signature] of this.#signaturesIn(bytes, (why) => this.#leaveOut(why)))
      if (this.#isOwn(signature)) await this.#addOwn(under, signature);
      else thirdPartyCount += 1;
    // An approval may follow the signatures that it lists. These are parsed again, because keeping a flood of them would fill the heap.
    const unapproved = thirdPartyCount > 0 ? thirdPartyCount - (await this.#addApproved(bytes)) : 0;
    if (unapproved > 0) this.leftOut.set("signatures of others that the key has not approved", unapproved);
  }

  async *#signaturesIn(bytes: Uint8Array, leaveOut: (why: string) => void): AsyncGenerator<[SignedPart, Signature]> {
    const { cryptography, pace } = this.#parts;
    let under: SignedPart | null = null;
    for (const packet of packetsOf(bytes)) {
      await pace.spend(packet.body.length);
      if (packet.tag in TYPES_UNDER) under = fits(packet) ? { name: nameOfPart(cryptography, packet), packet } : null;
      if (!fits(packet)) leaveOut("too large");
      else if (packet.tag === TAG.signature && under) {
        const signature = unlessMalformed(() => readSignature(packet.body));
        if (signature) yield [under, signature];
        else leaveOut("unreadable signatures");
      }
    }
  }

  #isOwn({ issuer }: Signature): boolean {
    return issuer === null || issuer === keyIdOf(this.#key.fingerprint);
  }

  #leaveOut(why: string): void {
    this.leftOut.set(why, (this.leftOut.get(why) ?? 0) + 1);
  }

  #add({ name, packet }: SignedPart, signature: [string, Uint8Array]): void {
    const part = this.merged.get(name);
    const replacedBytes = part?.signatures.get(signature[0])?.length ?? 0;
    if (!addTo(this.merged, name, packet, signature)) return;
    addTo(this.added, name, packet, signature);
    this.#addedBytes += (part ? 0 : packet.body.length) + signature[1].length - replacedBytes;
    if (this.#addedBytes > CERTIFICATE_BYTES_MAX) throw tooLarge(this.#key);
  }

  async #addOwn(under: SignedPart, sent: Signature): Promise<void> {
    const { cryptography, pace } = this.#parts;
    const { tag, body } = under.packet;
    await pace.spend(this.#key.hashed.length + body.length);
    const subkey = tag === TAG.subkey ? unlessMalformed(() => readKey(cryptography, body)) : null;
    const normalized = unlessMalformed(() => asMadeBy(sent, this.#key));
    if (!normalized || !TYPES_UNDER[tag]?.includes(sent.type) || (tag === TAG.subkey && !subkey))
      return this.#leaveOut("wrong signatures");
    const name = nameOfOwn(cryptography, sent);
    const known = this.merged.get(under.name)?.signatures.get(name);
    if (known) await pace.spend(known.length);
    const back = subkey && backSignatureOf(sent, subkey);
    const formWith = (embedded: Signature | null): Uint8Array =>
      encodeSignature({ ...normalized, embedded: embedded && encodeSignature({ ...embedded, embedded: null }) });
    if (!isBetterForm(formWith(back), known)) return;
    const over = concatBytes([this.#key.hashed, subkey?.hashed ?? hashedName(under.packet)]);
    if (!(await this.#verify(this.#key, normalized, over))) return this.#leaveOut("wrong signatures");
    const isBacked = subkey && back && (await this.#verify(subkey, back, over));
    this.#add(under, [name, formWith(isBacked ? back : null)]);
  }

  async #verify(key: PublicKey, signature: Signature, over: Uint8Array): Promise<boolean> {
    if (++this.#checks > CHECKS_MAX)
      throw new InputError(
        "too-large",
        `an upload may add at most ${CHECKS_MAX} new signatures of its own key to a certificate`,
      );
    return isSignedBy(this.#parts.cryptography, key, signature, over);
  }

  /** Adds the approved third-party signatures, and returns their number. */
  async #addApproved(bytes: Uint8Array): Promise<number> {
    const { cryptography, pace } = this.#parts;
    const tests = new Map<string, (signature: Signature) => boolean>();
    for (const [name, part] of this.merged) {
      const test = await pace.finish(approvalsOf(cryptography, part));
      if (test) tests.set(name, test);
    }
    if (tests.size === 0) return 0;
    let approved = 0;
    for await (const [under, signature] of this.#signaturesIn(bytes, () => {})) {
      if (this.#isOwn(signature) || !tests.get(under.name)?.(signature)) continue;
      approved += 1;
      // Nothing proves which form names the right issuer, so a later form never replaces an earlier one.
      const name = nameOfApproved(cryptography, signature);
      if (!this.merged.get(under.name)?.signatures.has(name))
        this.#add(under, [name, encodeSignature({ ...signature, embedded: null })]);
    }
    return approved;
  }
}

export async function isSignedBy(
  cryptography: Cryptography,
  key: PublicKey,
  signature: Signature,
  over: Uint8Array,
): Promise<boolean> {
  const claim = unlessMalformed(() => claimOf(cryptography, key, signature, over));
  return claim !== null && cryptography.verify(claim);
}

function backSignatureOf({ type, embedded }: Signature, subkey: PublicKey): Signature | null {
  const back =
    type === TYPE.binding && embedded ? unlessMalformed(() => asMadeBy(readSignature(embedded), subkey)) : null;
  return back?.type === TYPE.backBinding ? back : null;
}

function hashedName({ tag, body }: Packet): Uint8Array {
  if (tag === TAG.key) return EMPTY_BYTES;
  return concatBytes([Uint8Array.of(tag === TAG.userId ? 0xb4 : 0xd1), bigEndian(body.length, 4), body]);
}

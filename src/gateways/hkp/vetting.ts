import { InputError } from "../../kernel/assert.ts";
import { concatBytes, EMPTY_BYTES } from "../../kernel/bytes.ts";
import { bigEndian } from "../../kernel/cursor.ts";
import type { Cryptography } from "../../world/cryptography.ts";
import { secretSent } from "./armor.ts";
import {
  addTo,
  approvalsOf,
  type Certificate,
  isBetterForm,
  nameOfApproved,
  nameOfOwn,
  nameOfPart,
  union,
} from "./certificate.ts";
import { keyIdOf, type PublicKey, readKey } from "./keys.ts";
import { malformed, type Packet, packetsOf, TAG } from "./packets.ts";
import {
  asMadeBy,
  CERTIFICATIONS,
  claimOf,
  encodeSignature,
  readSignature,
  type Signature,
  TYPE,
} from "./signatures.ts";

// A certificate takes only what its own key has signed or approved. So nobody else can make it larger.

/** The signatures that are checked for one certificate of an upload. Forms of a known signature, and others' signatures, need no check. */
export const CHECKS_MAX = 2_000;
const PACKET_BYTES_MAX = 8 * 2 ** 10;
/** For photos and signatures. */
const LARGE_PACKET_BYTES_MAX = 64 * 2 ** 10;
/** Other requests are answered after so many packets. */
const PACKETS_AT_ONCE = 250;

const TYPES_UNDER: Readonly<Record<number, readonly number[]>> = {
  [TAG.key]: [TYPE.direct, TYPE.keyRevocation],
  [TAG.userId]: [...CERTIFICATIONS, TYPE.nameRevocation, TYPE.approval],
  [TAG.photo]: [...CERTIFICATIONS, TYPE.nameRevocation, TYPE.approval],
  [TAG.subkey]: [TYPE.binding, TYPE.subkeyRevocation],
};

export interface VettingParts {
  readonly cryptography: Cryptography;
  readonly pause: () => Promise<void>;
}

/** Cuts an upload into its certificates. A signature before the first key is a revocation, which stands alone. Throws InputError. */
export async function certificatesIn(bytes: Uint8Array, pause: VettingParts["pause"]): Promise<Packet[][]> {
  const all: Packet[][] = [];
  let count = 0;
  for (const packet of packetsOf(bytes)) {
    if (++count % (10 * PACKETS_AT_ONCE) === 0) await pause();
    if (packet.tag === TAG.secretKey || packet.tag === TAG.secretSubkey) throw secretSent();
    const last = all.at(-1);
    if (packet.tag !== TAG.key && last?.[0]?.tag === TAG.key) last.push(packet);
    else if (packet.tag === TAG.key || packet.tag === TAG.signature) all.push([packet]);
    else throw malformed(`a certificate begins with a public key, and this begins with a packet of type ${packet.tag}`);
  }
  if (all.length === 0) throw malformed("there is no certificate in the upload");
  return all;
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

interface Under {
  readonly name: string;
  readonly packet: Packet;
}

/** Finds what one certificate of an upload adds to the stored one. */
export class Vetting {
  readonly added: Certificate = new Map();
  /** How many packets were left out, by the reason. */
  readonly leftOut = new Map<string, number>();
  readonly #parts: VettingParts;
  readonly #key: PublicKey;
  /** The stored certificate with all that was added so far. */
  readonly whole: Certificate;
  #checks = 0;

  constructor(parts: VettingParts, key: PublicKey, stored: Certificate) {
    this.#parts = parts;
    this.#key = key;
    this.whole = union(stored);
  }

  /** @param packets begin with the primary key. Throws InputError if there are too many signatures to check */
  async take(packets: readonly Packet[]): Promise<void> {
    const ofOthers: [Under, Signature][] = [];
    let under: Under | null = null;
    for (const [i, packet] of packets.entries()) {
      if (i % PACKETS_AT_ONCE === PACKETS_AT_ONCE - 1) await this.#parts.pause();
      const isLarge = packet.tag === TAG.photo || packet.tag === TAG.signature;
      const fits = packet.body.length <= (isLarge ? LARGE_PACKET_BYTES_MAX : PACKET_BYTES_MAX);
      if (packet.tag in TYPES_UNDER)
        under = fits ? { name: nameOfPart(this.#parts.cryptography, packet), packet } : null;
      if (!fits) this.#leaveOut("too large");
      else if (packet.tag === TAG.signature && under) {
        const signature = unlessMalformed(() => readSignature(packet.body));
        if (!signature) this.#leaveOut("unreadable signatures");
        else if ((signature.issuer ?? this.#keyId) === this.#keyId) await this.#takeOwn(under, signature);
        else ofOthers.push([under, signature]);
      }
    }
    await this.#takeApproved(ofOthers);
  }

  get #keyId(): string {
    return keyIdOf(this.#key.fingerprint);
  }

  #leaveOut(why: string): void {
    this.leftOut.set(why, (this.leftOut.get(why) ?? 0) + 1);
  }

  #add({ name, packet }: Under, signature: [string, Uint8Array]): void {
    if (addTo(this.whole, name, packet, signature)) addTo(this.added, name, packet, signature);
  }

  async #takeOwn(under: Under, sent: Signature): Promise<void> {
    const { cryptography } = this.#parts;
    const { tag, body } = under.packet;
    const subkey = tag === TAG.subkey ? unlessMalformed(() => readKey(cryptography, body)) : null;
    const tidy = unlessMalformed(() => asMadeBy(sent, this.#key));
    if (!tidy || !TYPES_UNDER[tag]?.includes(sent.type) || (tag === TAG.subkey && !subkey))
      return this.#leaveOut("wrong signatures");
    const name = nameOfOwn(cryptography, sent);
    const known = this.whole.get(under.name)?.signatures.get(name);
    const back = subkey && backSignatureOf(sent, subkey);
    const formWith = (embedded: Signature | null): Uint8Array =>
      encodeSignature({ ...tidy, embedded: embedded && encodeSignature({ ...embedded, embedded: null }) });
    if (!isBetterForm(formWith(back), known)) return;
    const over = concatBytes([this.#key.hashed, subkey?.hashed ?? hashedName(under.packet)]);
    if (!(await this.#holds(this.#key, tidy, over))) return this.#leaveOut("wrong signatures");
    const isBacked = subkey && back && (await this.#holds(subkey, back, over));
    this.#add(under, [name, formWith(isBacked ? back : null)]);
  }

  async #holds(key: PublicKey, signature: Signature, over: Uint8Array): Promise<boolean> {
    if (++this.#checks > CHECKS_MAX)
      throw new InputError(
        "too-large",
        `a certificate brings at most ${CHECKS_MAX} new signatures of its own key at once`,
      );
    return isSignedBy(this.#parts.cryptography, key, signature, over);
  }

  async #takeApproved(ofOthers: readonly (readonly [Under, Signature])[]): Promise<void> {
    const { cryptography, pause } = this.#parts;
    const tests = new Map([...this.whole].map(([name, part]) => [name, approvalsOf(cryptography, part)]));
    for (const [i, [under, signature]] of ofOthers.entries()) {
      if (i % PACKETS_AT_ONCE === PACKETS_AT_ONCE - 1) await pause();
      if (!tests.get(under.name)?.(signature)) {
        this.#leaveOut("signatures of others that the key has not approved");
        continue;
      }
      // Nothing proves which form names the right issuer, so a later form replaces none.
      const name = nameOfApproved(cryptography, signature);
      if (!this.whole.get(under.name)?.signatures.has(name))
        this.#add(under, [name, encodeSignature({ ...signature, embedded: null })]);
    }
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

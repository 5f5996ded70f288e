import { compareBytes, concatBytes, toHex } from "../../kernel/bytes.ts";
import { type HashName, hashOf } from "../../runtime/env/cryptography.ts";
import type { Hashing } from "./keys.ts";
import { encodePacket, type Packet, TAG } from "./packets.ts";
import { hashForApproval, REVOCATIONS, readSignature, type Signature, TYPE } from "./signatures.ts";
import { type Steps, slicesOf } from "./throttle.ts";

// A certificate is a set of named packets, and two certificates merge by union.

/** The parts by their names. */
export type Certificate = Map<string, Part>;

/** The primary key, a user ID, a photo or a subkey. */
export interface Part {
  readonly packet: Packet;
  /** The bodies of its signatures, by their names. */
  readonly signatures: Map<string, Uint8Array>;
}

export const PRIMARY = "key";
export const CERTIFICATE_BYTES_MAX: number = 2 ** 20;

const NAME_BYTES = 16;
const nameFrom = (hash: Uint8Array): string => toHex(hash.subarray(0, NAME_BYTES));

export function nameOfPart(hashing: Hashing, { tag, body }: Packet): string {
  return tag === TAG.key ? PRIMARY : nameFrom(hashOf(hashing, "sha256", Uint8Array.of(tag), body));
}

/** Names a self-signature. The name omits the signature's numbers, because anybody can derive a second ECDSA signature from a first. */
export function nameOfOwn(hashing: Hashing, { signed }: Signature): string {
  return `own-${nameFrom(hashOf(hashing, "sha256", signed))}`;
}

export function nameOfApproved(hashing: Hashing, signature: Signature): string {
  return `approved-${nameFrom(hashForApproval(hashing, signature, "sha256"))}`;
}

const isOwn = (name: string): boolean => name.startsWith("own-");

/** Orders two encodings of one signature identically on all nodes. One with an embedded signature wins: a subkey can't sign without it. */
export function isBetterForm(form: Uint8Array, other: Uint8Array | undefined): boolean {
  if (other === undefined) return true;
  const [has, had] = [readSignature(form).embedded !== null, readSignature(other).embedded !== null];
  return has === had ? compareBytes(form, other) < 0 : has;
}

/** Adds a part, or a signature on a part. Returns false if the certificate already had it in the same or a better form. */
export function addTo(
  certificate: Certificate,
  name: string,
  packet: Packet,
  signature?: [string, Uint8Array],
): boolean {
  const isNew = !certificate.has(name);
  const part = certificate.get(name) ?? { packet, signatures: new Map() };
  certificate.set(name, part);
  if (!signature || !isBetterForm(signature[1], part.signatures.get(signature[0]))) return isNew;
  part.signatures.set(...signature);
  return true;
}

export function union(...all: readonly Certificate[]): Certificate {
  const joined: Certificate = new Map();
  for (const [name, { packet, signatures }] of all.flatMap((certificate) => [...certificate])) {
    addTo(joined, name, packet);
    for (const signature of signatures) addTo(joined, name, packet, signature);
  }
  return joined;
}

export function sizeOf(certificate: Certificate): number {
  let bytes = 0;
  for (const { packet, signatures } of certificate.values())
    bytes += [packet.body, ...signatures.values()].reduce((sum, body) => sum + body.length, 0);
  return bytes;
}

/** The signatures that the certificate's own key made, the newest last. */
export function* ownSignatures({ signatures }: Part): Steps<Signature[]> {
  const own = [...signatures].filter(([name]) => isOwn(name));
  return (yield* inOrder(own)).map(({ signature }) => signature);
}

interface Listed {
  readonly name: string;
  readonly body: Uint8Array;
  readonly signature: Signature;
}

function* inOrder(signatures: Iterable<readonly [string, Uint8Array]>): Steps<Listed[]> {
  const all: Listed[] = [];
  for (const [name, body] of signatures) {
    yield body.length;
    all.push({ name, body, signature: readSignature(body) });
  }
  return all.sort((a, b) => a.signature.madeSeconds - b.signature.madeSeconds || compareBytes(a.body, b.body));
}

/** Returns a predicate that tests whether a third-party signature is approved; null if none is. Only the newest approvals count, so the
 *  owner can withdraw an approval. */
export function* approvalsOf(hashing: Hashing, part: Part): Steps<((signature: Signature) => boolean) | null> {
  const approvals = (yield* ownSignatures(part)).filter(({ type }) => type === TYPE.approval);
  // One list for each kind of hash, so that a test costs the same with any number of approvals.
  const lists = new Map<HashName, Set<string>>();
  for (const { madeSeconds, hash, approved } of approvals) {
    if (!hash || madeSeconds !== approvals.at(-1)?.madeSeconds) continue;
    yield approved.length;
    const listed = lists.get(hash) ?? new Set();
    for (const digest of slicesOf(approved, hashOf(hashing, hash).length)) listed.add(toHex(digest));
    lists.set(hash, listed);
  }
  if (lists.size === 0) return null;
  return (signature) =>
    [...lists].some(([hash, listed]) => listed.has(toHex(hashForApproval(hashing, signature, hash))));
}

const ORDER: readonly number[] = [TAG.key, TAG.userId, TAG.photo, TAG.subkey];

export function partsInOrder(certificate: Certificate): Part[] {
  const rank = ({ packet }: Part): number => ORDER.indexOf(packet.tag);
  return [...certificate.values()].sort((a, b) => rank(a) - rank(b) || compareBytes(a.packet.body, b.packet.body));
}

/** Encodes the certificate in a canonical order, which is the same on all nodes. */
export function* encodeCertificate(hashing: Hashing, certificate: Certificate): Steps<Uint8Array> {
  const parts: { readonly packet: Packet; readonly shown: Listed[] }[] = [];
  for (const part of partsInOrder(certificate)) {
    const hasOthers = ![...part.signatures.keys()].every(isOwn);
    const isApproved = hasOthers ? yield* approvalsOf(hashing, part) : null;
    const shown: Listed[] = [];
    for (const entry of yield* inOrder(part.signatures)) {
      if (!isOwn(entry.name)) yield entry.body.length;
      if (isOwn(entry.name) || isApproved?.(entry.signature)) shown.push(entry);
    }
    parts.push({ packet: part.packet, shown });
  }
  const leftOut = signaturesToOmit(
    parts.map(({ shown }) => shown),
    sizeOf(certificate) - CERTIFICATE_BYTES_MAX,
  );
  const packets = parts.flatMap(({ packet, shown }) => [
    packet,
    ...shown.filter((entry) => !leftOut.has(entry)).map(({ body }) => ({ tag: TAG.signature, body })),
  ]);
  const encoded: Uint8Array[] = [];
  for (const packet of packets) {
    yield packet.body.length;
    encoded.push(encodePacket(packet));
  }
  return concatBytes(encoded);
}

/** Chooses the signatures to omit from an oversized certificate: both sides of a network partition may have filled it, and a merge never
 *  fails. The oldest signatures go first. Revocations and the newest self-signature of each part are always kept. */
function signaturesToOmit(ofParts: readonly (readonly Listed[])[], excessBytes: number): ReadonlySet<Listed> {
  const leftOut = new Set<Listed>();
  if (excessBytes <= 0) return leftOut;
  const removable = ofParts.flatMap((all) => {
    const newest = all.findLast(({ name, signature }) => isOwn(name) && signature.type !== TYPE.approval);
    return all.filter((entry) => entry !== newest && !REVOCATIONS.includes(entry.signature.type));
  });
  let leftBytes = excessBytes;
  for (const entry of removable.sort((a, b) => a.signature.madeSeconds - b.signature.madeSeconds)) {
    if (leftBytes <= 0) break;
    leftOut.add(entry);
    leftBytes -= entry.body.length;
  }
  return leftOut;
}

import { present } from "../../kernel/assert.ts";
import { type Certificate, ownSignatures, type Part, PRIMARY, partsInOrder } from "./certificate.ts";
import { type Hashing, readKey } from "./keys.ts";
import { TAG } from "./packets.ts";
import { nameIn } from "./search.ts";
import { type Signature, TYPE } from "./signatures.ts";

/** The answer to `op=index`, in the form that programs read. */
export function listingOf(hashing: Hashing, certificates: readonly Certificate[], nowSeconds: number): string {
  const lines = certificates.flatMap((certificate) => linesOf(hashing, certificate, nowSeconds));
  return `info:1:${certificates.length}\n${lines.join("\n")}\n`;
}

function linesOf(hashing: Hashing, certificate: Certificate, nowSeconds: number): string[] {
  const primary = present(certificate.get(PRIMARY), "a certificate that is shown has its key");
  const { fingerprint, algorithm, signing, madeSeconds } = readKey(hashing, primary.packet.body);
  const names = partsInOrder(certificate)
    .filter(({ packet }) => packet.tag === TAG.userId)
    .map((part) => ({ name: nameIn(part.packet), newest: newestOf(part) }));
  const direct = ownSignatures(primary);
  const bindings = [
    ...direct.filter(({ type }) => type === TYPE.direct),
    ...names.flatMap(({ newest }) => newest ?? []),
  ];
  // A direct signature of version 4 usually names a revoker, and says nothing about the key's life.
  const [newest] = bindings
    .filter(({ type, keyLifeSeconds }) => type !== TYPE.nameRevocation && (type !== TYPE.direct || keyLifeSeconds > 0))
    .sort((a, b) => b.madeSeconds - a.madeSeconds);
  const endSeconds = newest?.keyLifeSeconds ? madeSeconds + newest.keyLifeSeconds : null;
  const isRevoked = direct.some(({ type }) => type === TYPE.keyRevocation);
  const flags = `${isRevoked ? "r" : ""}${endSeconds !== null && endSeconds <= nowSeconds ? "e" : ""}`;
  return [
    ["pub", fingerprint.toUpperCase(), algorithm, signing?.bits, madeSeconds, endSeconds, flags].join(":"),
    ...names.map(({ name, newest: own }) =>
      ["uid", escaped(name), own?.madeSeconds, "", own?.type === TYPE.nameRevocation ? "r" : ""].join(":"),
    ),
  ];
}

function newestOf(part: Part): Signature | undefined {
  return ownSignatures(part).findLast(({ type }) => type !== TYPE.approval);
}

function escaped(name: string): string {
  return name.replaceAll(/[^ -~]|[:%]/gu, (character) => encodeURIComponent(character));
}

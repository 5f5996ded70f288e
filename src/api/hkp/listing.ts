import { present } from "../../core/kernel/assert.ts";
import { type Certificate, ownSignatures, PRIMARY, partsInOrder } from "./certificate.ts";
import { type Hashing, readKey } from "./keys.ts";
import { TAG } from "./packets.ts";
import { nameIn } from "./search.ts";
import { type Signature, TYPE } from "./signatures.ts";
import type { Steps } from "./throttle.ts";

/** The answer to `op=index`, in the form that programs read. */
export function* listingOf(hashing: Hashing, certificates: readonly Certificate[], nowSeconds: number): Steps<string> {
  let text = `info:1:${certificates.length}\n`;
  for (const certificate of certificates) text += `${(yield* linesOf(hashing, certificate, nowSeconds)).join("\n")}\n`;
  return text;
}

function* linesOf(hashing: Hashing, certificate: Certificate, nowSeconds: number): Steps<string[]> {
  const primary = present(certificate.get(PRIMARY), "a certificate that is shown has its key");
  const { fingerprint, algorithm, signing, madeSeconds } = readKey(hashing, primary.packet.body);
  const names: { readonly name: string; readonly newest: Signature | undefined }[] = [];
  for (const part of partsInOrder(certificate)) {
    if (part.packet.tag !== TAG.userId) continue;
    yield part.packet.body.length;
    const newest = (yield* ownSignatures(part)).findLast(({ type }) => type !== TYPE.approval);
    names.push({ name: escaped(nameIn(part.packet)), newest });
  }
  const direct = yield* ownSignatures(primary);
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
      ["uid", name, own?.madeSeconds, "", own?.type === TYPE.nameRevocation ? "r" : ""].join(":"),
    ),
  ];
}

function escaped(name: string): string {
  return name.replaceAll(/[^ -~]|[:%]/gu, (character) => encodeURIComponent(character));
}

import { InputError } from "../../kernel/assert.ts";
import { toBinaryString } from "../../kernel/binary-string.ts";
import { fromUtf8, utf8Length } from "../../kernel/bytes.ts";
import { type Certificate, partsInOrder } from "./certificate.ts";
import { type Hashing, keyIdOf, readKey } from "./keys.ts";
import { type Packet, TAG } from "./packets.ts";
import type { Steps } from "./throttle.ts";

// Parses search queries, and derives the index terms under which a certificate is found.

export type Search =
  | { readonly by: "fingerprint" | "id" | "address"; readonly text: string }
  | { readonly by: "words"; readonly words: readonly string[] };

/** One atomic batch writes a certificate and its terms. */
export const TERMS_MAX = 200;
const ADDRESS_BYTES_MAX = 254;
const WORD_BYTES_MAX = 64;

/** Throws InputError. */
export function searchOf(input: string): Search {
  const text = input.trim().toLowerCase();
  const digits = /^(?:0x)?([0-9a-f]+)$/.exec(text)?.[1] ?? "";
  if (digits.length === 40 || digits.length === 64) return { by: "fingerprint", text: digits };
  if (digits.length === 16) return { by: "id", text: digits };
  if (digits !== "" && text.startsWith("0x"))
    throw new InputError(
      "bad-parameter",
      "search for a fingerprint, or an id of 16 digits: anybody can forge a shorter id",
    );
  return identityOf(text);
}

export function identityOf(text: string): Search {
  const address = addressIn(text);
  if (address !== null) return { by: "address", text: address };
  const words = [...new Set(wordsIn(text))];
  if (words.length === 0)
    throw new InputError("bad-parameter", "search for a fingerprint, an address, or words of a name");
  return { by: "words", words };
}

/** Old user IDs are in Latin-1. */
export function nameIn({ body }: Packet): string {
  try {
    return fromUtf8(body);
  } catch {
    return toBinaryString(body);
  }
}

/** The address at the end of `Ann <ann@example.org>`, or a text that is an address. Null if there is none. */
export function addressIn(name: string): string | null {
  const text = name.trim();
  const inner = text.endsWith(">") ? text.slice(text.lastIndexOf("<") + 1, -1) : text;
  const isAddress = utf8Length(inner) <= ADDRESS_BYTES_MAX && /^[^\s<>@]+@[^\s<>@]+$/.test(inner);
  return isAddress ? inner.toLowerCase() : null;
}

function wordsIn(text: string): string[] {
  const words =
    text
      .normalize("NFC")
      .toLowerCase()
      .match(/[\p{L}\p{M}\p{N}]{2,}/gu) ?? [];
  return words.filter((word) => utf8Length(word) <= WORD_BYTES_MAX);
}

const isKey = ({ tag }: Packet): boolean => tag === TAG.key || tag === TAG.subkey;

/** The most important terms come first: ids, then addresses, then words.
 *  @param known terms that are left out */
export function* termsOf(
  hashing: Hashing,
  certificate: Certificate,
  known: ReadonlySet<string> = new Set(),
  limit = Number.POSITIVE_INFINITY,
): Steps<Set<string>> {
  const packets = partsInOrder(certificate).map(({ packet }) => packet);
  const names = packets.filter(({ tag }) => tag === TAG.userId);
  const terms = new Set<string>();
  const add = (term: string): void => {
    if (terms.size < limit && !known.has(term)) terms.add(term);
  };
  for (const { body } of packets.filter(isKey)) {
    yield body.length;
    add(`id/${keyIdOf(readKey(hashing, body).fingerprint)}`);
  }
  for (const name of names) {
    yield name.body.length;
    const address = addressIn(nameIn(name));
    if (address !== null) add(`mail/${address}`);
  }
  for (const name of names) {
    yield name.body.length;
    for (const word of wordsIn(nameIn(name))) add(`word/${word}`);
  }
  return terms;
}

/** The index term under which all hits are listed. Of several words, the longest is probably the rarest. */
export function termOf(search: Search): string {
  if (search.by === "words") return `word/${search.words.reduce((a, b) => (b.length > a.length ? b : a))}`;
  return search.by === "address" ? `mail/${search.text}` : `id/${keyIdOf(search.text)}`;
}

export function* matches(hashing: Hashing, certificate: Certificate, search: Search): Steps<boolean> {
  const isByKey = search.by === "fingerprint" || search.by === "id";
  for (const { packet } of certificate.values()) {
    if (isByKey ? !isKey(packet) : packet.tag !== TAG.userId) continue;
    yield packet.body.length;
    if (isMatch(hashing, packet, search)) return true;
  }
  return false;
}

function isMatch(hashing: Hashing, packet: Packet, search: Search): boolean {
  if (search.by === "words") {
    const words = new Set(wordsIn(nameIn(packet)));
    return search.words.every((word) => words.has(word));
  }
  if (search.by === "address") return addressIn(nameIn(packet)) === search.text;
  const { fingerprint } = readKey(hashing, packet.body);
  return (search.by === "id" ? keyIdOf(fingerprint) : fingerprint) === search.text;
}
